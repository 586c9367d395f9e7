"""Compares nodedb's answers to the queries of TPC-DS with DuckDB's. The script tpcds beside it runs this."""
import argparse
import contextlib
import glob
import json
import math
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from decimal import Decimal
from typing import Any

import duckdb
import duckdb_extension_tpcds
import psycopg

Row = Sequence[Any]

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


def run(*command: object) -> str:
    done = subprocess.run([str(c) for c in command], capture_output=True, text=True, check=False)
    assert done.returncode == 0, (command, done.stdout, done.stderr)
    return done.stdout


def until(check: Callable[[], object]) -> None:
    end = time.time() + 120
    while time.time() < end:
        with contextlib.suppress(psycopg.Error, AssertionError):
            if check():
                return
        time.sleep(0.2)
    sys.exit("the nodes did not start")


def generate(scale: float) -> duckdb.DuckDBPyConnection:
    """Returns DuckDB with the data, and with PostgreSQL's integer division and order of NULLs."""
    db = duckdb.connect(config={"autoinstall_known_extensions": False})
    db.load_extension(glob.glob(duckdb_extension_tpcds.__path__[0] + "/extensions/*/tpcds.duckdb_extension")[0])
    db.execute(f"CALL dsdgen(sf = {scale})")
    db.execute("SET integer_division = true")
    db.execute("SET default_null_order = 'nulls_last_on_asc_first_on_desc'")
    return db


def start(args: argparse.Namespace, stack: contextlib.ExitStack) -> str:
    """Starts the nodes, and returns the address of the first."""
    hosts = [f"{args.net}{i + 1}" for i in range(args.nodes)]
    join = ["--join", ",".join(hosts)] if args.nodes > 1 else []
    for host in hosts:
        command = [args.binary, "start", "--listen", host, "--data", f"data-{host}", "--postgres-port", "5432"]
        with open(f"{host}.log", "w") as log:
            node = subprocess.Popen(command + join + args.flags.split(), stdout=log, stderr=subprocess.STDOUT)
        stack.callback(node.wait)
        stack.callback(node.kill)

    def all_up() -> bool:
        nodes = json.loads(run(args.binary, "status", hosts[0], "--json"))["nodes"]
        psycopg.connect(host=hosts[0]).close()
        return [n["state"] for n in nodes] == ["up"] * args.nodes
    until(all_up)
    return hosts[0]


def load(db: duckdb.DuckDBPyConnection, binary: str, host: str) -> None:
    with psycopg.connect(host=host, autocommit=True) as c:
        c.execute("CREATE KEYSPACE tpcds WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}")
        for (table,) in db.sql("SHOW TABLES").fetchall():
            columns = [(name, kind.split("(")[0].replace("INTEGER", "int"))
                       for name, kind, *_ in db.sql(f"DESCRIBE {table}").fetchall()]
            definitions = ", ".join(map(" ".join, columns))
            c.execute(f"CREATE TABLE tpcds.{table} ({definitions}, PRIMARY KEY ({KEYS.get(table, columns[0][0])}))")
            db.execute(f"COPY {table} TO 'rows.parquet'")
            run(binary, "load", "rows.parquet", "--table", f"tpcds.{table}", host)


def same_value(a: Any, b: Any) -> bool:
    """DuckDB divides and averages decimals as floats, so only its floats are compared with a tolerance."""
    if isinstance(b, float) and isinstance(a, (int, float, Decimal)):
        return math.isclose(a, b, rel_tol=1e-9, abs_tol=1e-12)
    return bool(a == b)


def same_row(a: Row, b: Row) -> bool:
    return len(a) == len(b) and all(map(same_value, a, b))


def difference(got: list[Row], want: list[Row]) -> str:
    """Describes the first difference, order included. It is empty if there is none."""
    if len(got) != len(want):
        return f"{len(got)} rows, but DuckDB has {len(want)}"
    for i, (a, b) in enumerate(zip(got, want, strict=True)):
        if not same_row(a, b):
            return f"row {i + 1} is {a}, but DuckDB has {b}"
    return ""


def compare(db: duckdb.DuckDBPyConnection, host: str, numbers: list[int]) -> bool:
    equal, empty, total = 0, [], 0.0
    queries = dict(db.sql("FROM tpcds_queries()").fetchall())
    with psycopg.connect(host=host, dbname="tpcds", autocommit=True) as c:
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
    with tempfile.TemporaryDirectory() as work, contextlib.ExitStack() as stack:
        os.chdir(work)
        db, host = generate(args.scale), start(args, stack)
        load(db, args.binary, host)
        return compare(db, host, args.queries)


if __name__ == "__main__":
    sys.exit(0 if main() else 1)
