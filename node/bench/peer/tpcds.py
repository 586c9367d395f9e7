"""Compares nodedb's answers to the queries of TPC-DS with DuckDB's. The script tpcds beside it runs this."""
import argparse
import glob
import os
import sys
import tempfile
import time
from pathlib import Path

import duckdb_extension_tpcds
import psycopg
from nodes import Cluster, Duck, difference, open_duck

# The primary keys of the other tables are their first columns.
KEYS = {
    "store_sales": "ss_ticket_number, ss_item_sk",
    "store_returns": "sr_ticket_number, sr_item_sk",
    "catalog_sales": "cs_order_number, cs_item_sk",
    "catalog_returns": "cr_order_number, cr_item_sk",
    "web_sales": "ws_order_number, ws_item_sk",
    "web_returns": "wr_order_number, wr_item_sk",
    "inventory": "(inv_item_sk, inv_warehouse_sk), inv_date_sk",
}


def generate(scale: float) -> Duck:
    db = open_duck()
    db.load_extension(glob.glob(duckdb_extension_tpcds.__path__[0] + "/extensions/*/tpcds.duckdb_extension")[0])
    db.execute(f"CALL dsdgen(sf = {scale})")
    return db


def compare(db: Duck, cluster: Cluster, numbers: list[int]) -> bool:
    equal, empty, total = 0, [], 0.0
    queries = dict(db.sql("FROM tpcds_queries()").fetchall())
    with cluster.connect("tpcds") as c:
        for n in numbers:
            want = db.execute(queries[n]).fetchall()
            begun = time.perf_counter()
            try:
                problem = difference(list(c.execute(queries[n]).fetchall()), list(want))
            except psycopg.Error as e:
                problem = str(e)
            seconds = time.perf_counter() - begun
            print(f"query {n}: {len(want)} rows, {seconds:.2f} s: {problem or 'equal'}")
            equal, total = equal + (not problem), total + seconds
            if all(value is None for row in want for value in row):
                empty.append(n)
    print(f"{equal} of {len(numbers)} equal DuckDB's, in {total:.0f} s; {len(empty)} are empty or all NULL: {empty}")
    return equal == len(numbers)


def main() -> bool:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=os.path.realpath)
    parser.add_argument("--scale", type=float, default=0.3)
    parser.add_argument("--nodes", type=int, default=1)
    parser.add_argument("--net", default="127.0.23.", help="the nodes' addresses without their last number")
    parser.add_argument("--flags", default="", help="further flags of the nodes")
    parser.add_argument("--queries", type=lambda s: [int(n) for n in s.split(",")], default=list(range(1, 100)))
    args = parser.parse_args()
    db = generate(args.scale)
    with tempfile.TemporaryDirectory() as work, Cluster(args.binary, Path(work), args.net, args.nodes, args.flags.split()) as cluster:
        cluster.load(db, "tpcds", KEYS)
        return compare(db, cluster, args.queries)


if __name__ == "__main__":
    sys.exit(0 if main() else 1)
