"""What the script sql beside it runs."""
import contextlib
import glob
import json
import math
import os
import random
import re
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
import zipfile
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any

import duckdb
import duckdb_extension_tpch
import psycopg
import trino

Process = subprocess.Popen[bytes]
Duck = duckdb.DuckDBPyConnection
Postgres = psycopg.Connection[tuple[Any, ...]]

NET, TOOLS, BINARY = "127.0.22.", Path(os.environ["TOOLS"]), os.path.realpath(sys.argv[1])
BEFORE = os.environ.get("BEFORE") and os.path.realpath(os.environ["BEFORE"])
FLIGHTS = Path(__file__).parents[3] / "testdata/nycflights13"
SEVEN = {
    "count": "SELECT count(*) FROM flights f",
    "averages": "SELECT carrier, count(*), avg(dep_delay), avg(arr_delay) FROM flights GROUP BY carrier ORDER BY 1",
    "join": "SELECT a.name, count(*), avg(p.seats) FROM flights f JOIN airlines a ON a.carrier = f.carrier JOIN planes p ON p.tailnum = f.tailnum GROUP BY a.name ORDER BY 1",
    "window": "SELECT * FROM (SELECT origin, dest, count(*) AS n, rank() OVER (PARTITION BY origin ORDER BY count(*) DESC) AS place FROM flights GROUP BY origin, dest) r"
              " WHERE place <= 10 ORDER BY origin, place, dest",
    "percentiles": "SELECT carrier, percentile_cont(0.99) WITHIN GROUP (ORDER BY arr_delay) FROM flights GROUP BY carrier ORDER BY 1",
    "pairs": "SELECT count(*) FROM (SELECT DISTINCT carrier, tailnum FROM flights) d",
    "months": "SELECT extract(month FROM day), sum(distance), sum(air_time) FROM flights GROUP BY 1 ORDER BY 1",
}
NYC_KEYS = {"flights": "(origin, day), sched_dep_time, carrier, flight", "airlines": "carrier", "planes": "tailnum"}
TPCH_KEYS = {"region": "r_regionkey", "nation": "n_nationkey", "supplier": "s_suppkey", "customer": "c_custkey", "orders": "o_orderkey", "lineitem": "l_orderkey, l_linenumber"}


def run(*command: object) -> str:
    done = subprocess.run([str(c) for c in command], capture_output=True, text=True, check=False)
    assert done.returncode == 0, (command, done.stdout, done.stderr)
    return done.stdout


def until[T](f: Callable[[], T]) -> T:
    end = time.time() + 60
    while time.time() < end:
        with contextlib.suppress(psycopg.Error, trino.exceptions.Error, AssertionError):
            return f()
        time.sleep(0.1)
    return f()


def spawn(*command: object) -> Process:
    with open("log", "a") as log:
        p = subprocess.Popen([str(c) for c in command], stdout=log, stderr=subprocess.STDOUT)
    stack.callback(kill, p)
    return p


def kill(p: Process) -> None:
    p.kill()
    p.wait()


def duck(scale: float) -> Duck:
    """TPC-H at a scale, and so many flights that 0.1 has all."""
    db = duckdb.connect(config={"threads": os.cpu_count() or 1})
    db.load_extension(glob.glob(duckdb_extension_tpch.__path__[0] + "/extensions/*/tpch.duckdb_extension")[0])
    db.execute(f"CALL dbgen(sf = {scale})")
    for table in "airlines", "planes":
        db.execute(f"CREATE TABLE {table} AS FROM read_csv('{FLIGHTS}/{table}.csv', nullstr = 'NA')")
    db.execute(f"""CREATE TABLE flights AS SELECT make_date(year, month, day) AS day, * EXCLUDE (year, month, day, time_hour)
                   FROM read_csv('{FLIGHTS}/flights.csv.zst', nullstr = 'NA') LIMIT {round(3367760 * scale)}""")
    return db


def columns(db: Duck, table: str) -> list[tuple[str, str]]:
    return [c[:2] for c in db.sql(f"DESCRIBE {table}").fetchall()]


def node(i: int, *flags: object) -> Process:
    return spawn(BINARY, "start", "--listen", f"{NET}{i}", "--data", i, "--postgres-port", 5432, *flags)


def connect(i: int, keyspace: str | None = None) -> Postgres:
    c = until(lambda: psycopg.connect(host=f"{NET}{i}", dbname=keyspace, autocommit=True))
    c.execute("SET consistency = one")
    return c


def load(db: Duck, i: int, keyspace: str, keys: dict[str, str], copies: int = 1) -> Postgres:
    c = connect(i)
    c.execute(f"CREATE KEYSPACE {keyspace} WITH replication = {{'class': 'SimpleStrategy', 'replication_factor': {copies}}}")
    for table, key in keys.items():
        kinds = ", ".join(f"{name} {kind.split('(')[0].replace('INTEGER', 'int')}" for name, kind in columns(db, table))
        c.execute(f"CREATE TABLE {keyspace}.{table} ({kinds}, PRIMARY KEY ({key}))")
        db.execute(f"COPY {table} TO 'rows.csv'")
        run(BINARY, "load", "rows.csv", "--table", f"{keyspace}.{table}", f"{NET}{i}")
    run(BINARY, "compact", "--host", f"{NET}{i}")
    return connect(i, keyspace)


def hold(got: Sequence[Sequence[object]], db: Duck, sql: str) -> None:
    def same(a: Any, b: Any) -> bool:
        return str(a) == str(b) or math.isclose(float(a), float(b), rel_tol=1e-9)
    assert all(same(a, b) for rows in zip(got, db.execute(sql).fetchall(), strict=True) for a, b in zip(*rows, strict=True)), (sql, got)


def timed(c: Postgres | Duck | trino.dbapi.Cursor, sql: str, runs: int = 9) -> float:
    """The median, in ms."""
    times = []
    for _ in range(runs):
        begun = time.perf_counter()
        c.execute(sql).fetchall()
        times.append(1000 * (time.perf_counter() - begun))
    return statistics.median(times)


def maven(artifact: str) -> Path:
    _, name, version, kind = artifact.split(":")
    path = TOOLS / f"{name}-{version}.{kind}"
    if not path.exists():
        run("mvn", "-q", "-B", "dependency:copy", f"-Dartifact={artifact}", f"-DoutputDirectory={TOOLS}")
    return path


def by_trino() -> dict[str, float]:
    shutil.unpack_archive(maven("io.trino:trino-server-core:476:tar.gz"))
    zipfile.ZipFile(maven("io.trino:trino-memory:476:zip")).extractall("plugin")
    os.makedirs("etc/catalog")
    Path("etc/catalog/memory.properties").write_text("connector.name=memory\nmemory.max-data-per-node=2GB\n")
    Path("etc/config").write_text(f"node.environment=peer\nnode.bind-ip={NET}9\nnode.internal-address={NET}9\ndiscovery.uri=http://{NET}9:8080\nquery.max-length=100000000\n")
    server = spawn(os.environ["JAVA_HOME"] + "/bin/java", "-Xmx6G", "-XX:+UseG1GC", "-Djdk.attach.allowAttachSelf=true", "-Dconfig=etc/config", "-cp", "trino-server-core-476/lib/*",
                   "io.trino.server.TrinoServer")
    c = trino.dbapi.Connection(host=f"{NET}9", port=8080, user="peer", catalog="memory", schema="default").cursor()
    until(lambda: c.execute(f"CREATE TABLE ready{time.time_ns()} AS SELECT 1 AS n").fetchall())
    for table in NYC_KEYS | TPCH_KEYS:
        asked = [(name, kind) for name, kind in columns(full, table) if re.search(rf"\b{name}\b", " ".join(queries.values()))]
        c.execute(f"CREATE TABLE {table} ({', '.join(map(' '.join, asked))})").fetchall()
        casts = ", ".join(f"CAST(nullif(f[{i + 1}], 'None') AS {kind})" for i, (_, kind) in enumerate(asked))
        rows = full.execute(f"SELECT {', '.join(name for name, _ in asked)} FROM {table}")
        while part := rows.fetchmany(100_000):
            text = ";".join("|".join(map(str, r)) for r in part).replace("'", "''")
            c.execute(f"INSERT INTO {table} SELECT {casts} FROM (SELECT split(r, '|') AS f FROM UNNEST(split('{text}', ';')) AS t (r))").fetchall()
    own = queries | {"percentiles": "SELECT carrier, approx_percentile(arr_delay, 0.99) FROM flights GROUP BY carrier ORDER BY 1"}  # it has no exact one
    hold(c.execute(own["Q3"]).fetchall(), full, own["Q3"])
    rounds = [{name: timed(c, sql, 3) for name, sql in own.items()} for _ in range(6)]
    kill(server)
    return {name: min(r[name] for r in rounds) for name in own}


def fast() -> None:
    peer = by_trino() if "trino" in parts else {}
    print("| ms | first | nodedb | DuckDB | times | Trino |")
    first = {name: timed(one, sql, 1) for name, sql in queries.items()}
    # In rounds: a compaction or a noisy neighbour lasts longer than all runs of one query.
    rounds = [{name: (timed(one, sql, 3), timed(full, sql, 3)) for name, sql in queries.items()} for _ in range(9)]
    for name, sql in queries.items():
        hold(one.execute(sql).fetchall(), full, sql)
        ours, limit = (statistics.median(times) for times in zip(*(r[name] for r in rounds)))
        print(f"| {name} | {first[name]:.0f} | {ours:.1f} | {limit:.1f} | {ours / limit:.1f} | {peer.get(name, math.nan):.0f} |")


def doors() -> None:
    Path("Ask.java").write_text("""class Ask { public static void main(String[] a) throws Exception {
        var r = java.sql.DriverManager.getConnection(a[0]).prepareStatement(a[1]).executeQuery();
        for (int n = r.getMetaData().getColumnCount(); r.next(); ) for (int i = 1; i <= n; i++) System.out.print(r.getObject(i) + (i < n ? "|" : "\\n")); } }""")
    run("javac", "Ask.java")
    for client in ["psql", "-XAt", "-h", f"{NET}1", "big", "-c"], ["java", "-cp", f".:{maven('org.postgresql:postgresql:42.7.4:jar')}", "Ask", f"jdbc:postgresql://{NET}1/big"]:
        for sql in SEVEN.values():
            hold([line.split("|") for line in run(*client, sql).splitlines()], full, sql)
        print(f"{client[0]}: {len(SEVEN)} right answers")


def shares() -> None:
    """5,000 requests a second, alone and beside the twelve queries in a loop."""
    def p99(workload: str) -> float:
        report = json.loads(run(BINARY, "bench", f"{NET}1", "--only", workload, "--rows", 10000, "--rate", 5000, "--seconds", 3, "--warmup", 0.5, "--json"))
        return float(report["results"][0]["latency"]["p99_us"]) / 1000
    for sql in queries.values():
        timed(one, sql, 1)
    for workload in "read", "insert":
        pairs, asked = [], 0
        for _ in range(7):
            alone, beside = p99(workload), pool.submit(p99, workload)
            while not beside.done():
                timed(one, list(queries.values())[(asked := asked + 1) % len(queries)], 1)
            pairs.append((alone, beside.result()))
        print(f"{workload}: p99 {statistics.median(b / a for a, b in pairs):.2f} times beside {asked} queries; ms: {pairs}")


def plain() -> None:
    """Plain CQL on this binary and on the one that BEFORE names, in turns, each with SQL as it comes and no query."""
    def cost(i: int, workload: str) -> tuple[float, float]:
        r = json.loads(run(BINARY, "bench", f"{NET}{i}", "--pid", servers[i].pid, "--only", workload, "--rows", 10000, "--seconds", 1, "--warmup", 0.2, "--json"))["results"][0]
        return r["ops_per_second"], r["server_cpu_us_per_op"]
    servers = {i: spawn(binary, "start", "--listen", f"{NET}{i}", "--data", i) for i, binary in ((5, BEFORE), (6, BINARY))}
    for workload in "read", "insert":
        for i in 5, 6:
            until(partial(cost, i, workload))
        pairs = [{i: cost(i, workload) for i in ((5, 6), (6, 5))[turn % 2]} for turn in range(15)]
        for at, name in enumerate(["operations a second", "the server's time for one"]):
            low, median, high = statistics.quantiles(p[6][at] / p[5][at] for p in pairs)
            print(f"{workload}: {name} {median:.3f} times what it was (quartiles of {len(pairs)} pairs: {low:.3f}, {high:.3f})")
    for server in servers.values():
        kill(server)


def scales() -> None:
    tenth = load(duck(0.01), 1, "tenth", NYC_KEYS | TPCH_KEYS)
    print("ten times the rows take so many times as long:", {name: round(timed(one, sql) / timed(tenth, sql), 1) for name, sql in queries.items()})
    kill(alone)
    capped, c = node(1, "--sql-memory", "192MiB", "--sql-columnar-cache-size", "64MiB"), connect(1, "big")
    for sql in queries.values():
        hold(c.execute(sql).fetchall(), full, sql)
    print(f"in 256 MiB, blocks included: {len(queries)} right answers")
    kill(capped)


def survives() -> None:
    """The asked node stays; one of the two others dies after a query was sent and before its answer is there."""
    def all_up() -> None:
        assert [n["state"] for n in json.loads(run(BINARY, "status", f"{NET}2", "--json"))["nodes"]] == ["up"] * 3

    def ask(sql: str) -> list[tuple[Any, ...]]:
        return c.execute(sql).fetchall()
    join, db = ["--join", f"{NET}2,{NET}3,{NET}4", "--sql-columnar-cache-size", 1], duck(0.03)
    nodes = {i: node(i, *join) for i in (2, 3, 4)}
    until(all_up)
    c, hits = load(db, 2, "three", NYC_KEYS, 3), 0
    while hits < 50:
        sql, victim = list(SEVEN.values())[hits % 7], 3 + hits % 2
        c.execute("SET consistency = all")
        until(lambda: c.execute("SELECT count(*) FROM airlines").fetchall())
        c.execute(f"SET consistency = {random.choice(['one', 'quorum'])}")
        takes, answer = timed(c, sql, 1), pool.submit(ask, sql)
        time.sleep(takes / 1000 * random.uniform(0.1, 0.6))
        nodes[victim].kill()
        hits += not answer.done()
        hold(answer.result(), db, sql)
        nodes[victim].wait()
        nodes[victim] = node(victim, *join)
    print(f"{hits} right answers, each with a kill -9 while it ran")


ALL = ["plain", "fast", "trino", "doors", "shares", "scales", "survives"]
parts = sys.argv[2:] or ALL[0 if BEFORE else 1:]
if set(parts) - set(ALL) or "plain" in parts and not BEFORE:
    sys.exit(f"the parts are {', '.join(ALL)}; plain needs BEFORE, the path of an earlier binary")
with tempfile.TemporaryDirectory() as work, contextlib.ExitStack() as stack, ThreadPoolExecutor() as pool:
    os.chdir(work)
    if "plain" in parts:
        plain()
    if set(parts) - {"plain", "survives"}:
        full, alone = duck(0.1), node(1)
        queries = SEVEN | {f"Q{n}": sql.strip("; \n") for n, sql in full.sql("FROM tpch_queries() WHERE query_nr IN (1, 3, 5, 6, 18)").fetchall()}
        one = load(full, 1, "big", NYC_KEYS | TPCH_KEYS)
    for part in fast, doors, shares, scales, survives:
        if part.__name__ in parts or part is fast and "trino" in parts:
            part()
