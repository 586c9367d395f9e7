"""Writes the same rows in each way, and prints a line for each. Every result's sums are checked.

A cell has the seconds, then the CPU seconds of the servers and the client. Those of the servers include the compactions
that follow at once. PostgreSQL's are those of the statement's backend.
"""
import argparse
import contextlib
import os
import shutil
import signal
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from migrations import connect, postgresql
from nodes import Cluster, Postgres, open_duck, run

NET, SOURCE_NET, POSTGRES = "127.0.27.", "127.0.26.", "127.0.27.9"
COLUMNS = "(id bigint PRIMARY KEY, code int, price double precision, at timestamp, body text)"
SUMS = "SELECT count(*), sum(code::bigint), sum(length(body)) FROM t"
CASES = ("load", "load-three", "load-ten-times", "import", "beside", "random", "ascending")


@dataclass
class Cost:
    seconds: float
    server: float
    client: float = 0
    note: str = ""

    def __str__(self) -> str:
        return f"{self.seconds:.1f}; {self.server:.1f}" + (f" + {self.client:.1f}" if self.client else "") + self.note


@dataclass
class Rows:
    path: Path
    sums: object

    @staticmethod
    def write(path: Path, count: int, random: bool) -> Rows:
        """Writes about 87 bytes a row. The codes are distinct."""
        key = "(i::hugeint * 6364136223846793005 % 2305843009213693951)::bigint" if random else "i"
        with open_duck() as db:
            db.execute(f"""CREATE VIEW t AS SELECT {key} AS id, (i * 950706376 % 2147483647)::int AS code,
                i % 100000 / 100.0 AS price, timestamp '2026-01-01' + to_seconds(i * 7919 % 31536000) AS "at",
                'text ' || md5(i::text)[:24] AS body FROM range(1, {count + 1}) r(i)""")
            db.execute(f"COPY t TO '{path}'")
            return Rows(path, db.execute(SUMS).fetchone())

    def check(self, db: Postgres) -> None:
        if (got := db.execute(SUMS).fetchone()) != self.sums:
            sys.exit(f"the sums are {got}, but the file has {self.sums}")

    def copy(self, db: Postgres) -> None:
        with self.path.open("rb") as file, db.cursor().copy("COPY t FROM STDIN (FORMAT csv, HEADER)") as copy:
            while part := file.read(1 << 17):
                copy.write(part)


def measure(cpu: Callable[[], float], work: Callable[[], float | None]) -> Cost:
    """The work returns the CPU time of its client. Afterwards this waits until the servers use under a fifth of a core."""
    before, begun = cpu(), time.monotonic()
    client = work()
    seconds, last = time.monotonic() - begun, before - 1
    while (now := cpu()) - last > 0.1:
        last = now
        time.sleep(0.5)
    return Cost(seconds, now - before, client or 0)


@contextlib.contextmanager
def nodes(binary: str, folder: Path, size: int = 1, net: str = NET) -> Iterator[Cluster]:
    with Cluster(binary, folder / net, net, size) as cluster:
        yield cluster
        for process in cluster.processes:
            process.kill()  # A clean stop would flush data that nobody reads.
    shutil.rmtree(folder / net)


def command(cluster: Cluster, *arguments: object) -> Cost:
    """Measures a command of nodedb. The note has the peak memory of the first node and of the command."""
    peak = 0

    def work() -> float:
        nonlocal peak
        process = subprocess.Popen([cluster.binary, *map(str, arguments), cluster.hosts[0]], stdout=subprocess.DEVNULL)
        while not (ended := os.wait4(process.pid, os.WNOHANG))[0]:  # Its usage would count this script's memory too.
            status = Path(f"/proc/{process.pid}/status").read_text().partition("VmHWM:")[2].split()
            peak = int(status[0]) >> 10 if status else peak
            time.sleep(0.02)
        _, failed, usage = ended
        if failed:
            sys.exit(f"nodedb {arguments[0]} has failed")
        return usage.ru_utime + usage.ru_stime

    cost = measure(lambda: sum(cluster.cpu_seconds()), work)
    cost.note = f" ({cluster.peak_mib():,} + {peak} MiB)"
    return cost


def create_plain(cluster: Cluster) -> None:
    replication = {"class": "SimpleStrategy", "replication_factor": cluster.size}
    run(cluster.binary, "shell", cluster.hosts[0], "-e", f"CREATE KEYSPACE k WITH replication = {replication}; "
        f"CREATE TABLE k.t {COLUMNS.replace(' precision', '')}")


def load(binary: str, folder: Path, rows: Rows, size: int = 1) -> Cost:
    with nodes(binary, folder, size) as cluster:
        create_plain(cluster)
        cost = command(cluster, "load", rows.path, "--table", "k.t")
        rows.check(cluster.connect("k"))
        return cost


def import_rows(binary: str, folder: Path, rows: Rows) -> Cost:
    """The source is another node on this machine. Its CPU time is not counted."""
    with nodes(binary, folder, net=SOURCE_NET) as source, nodes(binary, folder) as cluster:
        create_plain(source)
        command(source, "load", rows.path, "--table", "k.t")
        cost = command(cluster, "import", source.hosts[0])
        rows.check(cluster.connect("k"))
        return cost


def latencies(request: Callable[[int], object], work: Callable[[], object]) -> list[float]:
    """Returns the milliseconds of the requests that are sent during some work, with pauses of 5 ms."""
    stop = threading.Event()

    def send() -> list[float]:
        times: list[float] = []
        while not stop.wait(0.005):
            begun = time.monotonic()
            request(len(times))
            times.append(1000 * (time.monotonic() - begun))
        return times

    with ThreadPoolExecutor() as pool:
        sending = pool.submit(send)
        try:
            work()
        finally:
            stop.set()
        return sending.result()


def beside(binary: str, folder: Path, rows: Rows) -> str:
    """Reads and writes single rows of another table, alone and beside a load. Then reads the table of a COPY."""
    with nodes(binary, folder) as cluster:
        create_plain(cluster)
        db = cluster.connect("k")
        db.execute("CREATE TABLE small (k int PRIMARY KEY, v int)")

        def request(i: int) -> None:
            db.execute("INSERT INTO small VALUES (%s, 1)" if i % 2 else "SELECT v FROM small WHERE k = %s", [i % 100])

        alone = latencies(request, lambda: time.sleep(5))
        loaded = latencies(request, lambda: run(binary, "load", rows.path, "--table", "k.t", cluster.hosts[0]))
        writer, reader = database(cluster.hosts[0]), connect(cluster.hosts[0])
        reads = latencies(lambda i: reader.execute("SELECT body FROM t WHERE id = %s", [i]), lambda: rows.copy(writer))
    p99 = [statistics.quantiles(times, n=100)[98] for times in (alone, loaded)]
    return f"{p99[0]:.1f}; {p99[1]:.1f}; {max(reads):,.0f}"


def database(host: str) -> Postgres:
    with connect(host, "postgres") as db:
        db.execute("DROP DATABASE IF EXISTS bench")
        db.execute("CREATE DATABASE bench")
    db = connect(host)
    db.execute(f"CREATE TABLE t {COLUMNS}")
    return db


STATEMENTS = {"a change of type": "ALTER TABLE t ALTER code TYPE bigint", "a unique index": "CREATE UNIQUE INDEX ON t (code)"}


def statements(db: Postgres, cpu: Callable[[], float], rows: Rows) -> list[Cost]:
    def execute(text: str) -> Cost:
        def work() -> None:
            db.execute(text)
        return measure(cpu, work)

    costs = [measure(cpu, lambda: rows.copy(db)), *map(execute, STATEMENTS.values())]
    rows.check(db)
    return costs


def on_nodedb(binary: str, folder: Path, rows: Rows) -> list[Cost]:
    with nodes(binary, folder) as cluster:
        return statements(database(cluster.hosts[0]), lambda: sum(cluster.cpu_seconds()), rows)


def on_postgres(programs: Path, rows: Rows) -> list[Cost]:
    with postgresql(programs, POSTGRES), database(POSTGRES) as db:
        db.execute("SET max_parallel_maintenance_workers = 0")
        schedstat = Path(f"/proc/{db.info.backend_pid}/schedstat")
        return statements(db, lambda: int(schedstat.read_text().split()[0]) / 1e9, rows)


def on_duckdb(folder: Path, rows: Rows) -> Cost:
    with open_duck(folder / "duck.db") as db:
        db.execute("CREATE OR REPLACE TABLE t " + COLUMNS.replace(" at ", ' "at" '))

        def work() -> None:
            db.execute(f"COPY t FROM '{rows.path}'; CHECKPOINT")
        return measure(time.process_time, work)


def line(*cells: object) -> None:
    print("| " + " | ".join(map(str, cells)) + " |")


def run_case(case: str, args: argparse.Namespace, folder: Path) -> None:
    binaries = [binary for binary in (args.before, args.binary) if binary]
    count = 10 * args.rows if case == "load-ten-times" else args.rows
    rows = Rows.write(folder / "rows.csv", count, random=case != "ascending")
    if case.startswith("load"):
        line(case, *(load(binary, folder, rows, 3 if case == "load-three" else 1) for binary in binaries), "", "")
    elif case == "import":
        line(case, *(import_rows(binary, folder, rows) for binary in binaries), "", "")
    elif case == "beside":
        line("ms: p99 alone; beside a load; longest read beside COPY", *(beside(b, folder, rows) for b in binaries), "", "")
    else:
        columns = [*(on_nodedb(binary, folder, rows) for binary in binaries), on_postgres(args.postgres, rows)]
        for i, name in enumerate(("COPY", *STATEMENTS)):
            line(f"{name}, {case} keys", *(costs[i] for costs in columns), "" if i else on_duckdb(folder, rows))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=os.path.abspath)
    parser.add_argument("cases", nargs="*", help=f"of {', '.join(CASES)}; by default all")
    parser.add_argument("--before", type=os.path.abspath, help="an earlier binary")
    parser.add_argument("--rows", type=int, default=2_000_000)
    parser.add_argument("--postgres", type=Path, default=max(Path("/usr/lib/postgresql").glob("*/bin"), default=None),
                        help="the folder of PostgreSQL's programs")
    args = parser.parse_intermixed_args()
    if unknown := set(args.cases) - set(CASES):
        parser.error(f"unknown cases: {', '.join(unknown)}")
    if not args.postgres:
        parser.error("PostgreSQL was not found: install it, or give --postgres")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))  # so that the servers are stopped
    header = ["", *(["before"] if args.before else []), "now", "PostgreSQL", "DuckDB"]
    line(*header)
    print("|---" + "|--:" * (len(header) - 1) + "|")
    with tempfile.TemporaryDirectory(prefix="nodedb-peer-bulk-") as folder:
        for case in args.cases or CASES:
            run_case(case, args, Path(folder))


if __name__ == "__main__":
    main()
