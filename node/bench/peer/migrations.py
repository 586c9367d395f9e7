"""Runs schema changes and batches on PostgreSQL and then on nodedb, beside two light writers and a reader.

PostgreSQL's CPU time is that of the statement's backend, without parallel workers. nodedb's is that of all nodes, less
what the light clients' requests cost before the load. The column "later" is what the nodes spend after the answer.
The exit status is 1 if a request fails, a result differs, or an online statement holds up a client for a second.
"""
import argparse
import contextlib
import itertools
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path

import psycopg
from nodes import DIRECT, Cluster, Postgres, progress

DJANGO = Path(__file__).parents[2] / "harness/e2e/clients/applications/live.py"
PAUSE = 0.05  # seconds between two requests of a light client
OWN_ROWS = 100  # The light writers update so many rows, and insert more. All those have negative keys.
SCHEMA = (
    "CREATE TABLE parents (id int PRIMARY KEY)",
    "INSERT INTO parents SELECT generate_series(0, 999)",
    "CREATE TABLE t (id int PRIMARY KEY, n int, code int, parent int, body text)",
    f"INSERT INTO t SELECT -g, 0, -g, g, 'light' FROM generate_series(1, {OWN_ROWS}) g",
)
CHECKSUM = """SELECT count(*), sum(id), sum(n::bigint * (id % 97)), sum(code), sum(parent), sum(length(body))
    FROM t WHERE id > 0"""


@dataclass
class Statement:
    text: str
    probes: list[str]  # Their outcomes must be those of PostgreSQL. They are rolled back.
    online: bool = True
    requires: str = "load"


def statements(rows: int) -> dict[str, Statement]:
    updated, deleted = min(100_000, rows // 2), min(10_000, rows // 10)
    middle, validated = rows // 2, "SELECT convalidated FROM pg_constraint WHERE conname = "
    return {
        "load": Statement("COPY t FROM STDIN", [f"SELECT * FROM t WHERE id = {rows}"], online=rows <= 100_000),
        "default": Statement("ALTER TABLE t ADD flag boolean DEFAULT false", ["SELECT flag FROM t WHERE id = 1"]),
        "unique": Statement("CREATE UNIQUE INDEX CONCURRENTLY ON t (code)", [
            f"INSERT INTO t (id, code) VALUES (0, {code})" for code in (code_of(1), code_of(middle), -OWN_ROWS - 1)]),
        "bigint": Statement("ALTER TABLE t ALTER n TYPE bigint", [
            "UPDATE t SET n = n + 5000000000 WHERE id = 1 RETURNING n"], online=False),
        "check": Statement("ALTER TABLE t ADD CONSTRAINT positive CHECK (n >= 0) NOT VALID", [
            "UPDATE t SET n = -1 WHERE id = 1"]),
        "validate-check": Statement(
            "ALTER TABLE t VALIDATE CONSTRAINT positive", [validated + "'positive'"], requires="check"),
        "delete": Statement(f"DELETE FROM t WHERE id > {rows - deleted}", [f"SELECT n FROM t WHERE id = {rows}"]),
        "update": Statement(f"UPDATE t SET n = n + 1 WHERE id BETWEEN 1 AND {updated}", [
            f"SELECT n FROM t WHERE id = {updated}"]),
        "index": Statement("CREATE INDEX CONCURRENTLY ON t (parent)", [
            "SELECT count(*), sum(id) FROM t WHERE parent = 777"]),
        "key": Statement("ALTER TABLE t ADD CONSTRAINT link FOREIGN KEY (parent) REFERENCES parents NOT VALID", [
            "UPDATE t SET parent = -1 WHERE id = 1"]),
        "validate-key": Statement("ALTER TABLE t VALIDATE CONSTRAINT link", [
            validated + "'link'", "DELETE FROM parents WHERE id = 777"], requires="key"),
    }


def code_of(key: int) -> int:
    """Returns distinct values in another order than that of the keys."""
    return key * 950_706_376 % (2**31 - 1)


def connect(host: str, database: str = "bench") -> Postgres:
    return psycopg.connect(host=host, port=5432, user="postgres", dbname=database, autocommit=True)


def describe(error: psycopg.Error) -> str:
    return f"{error.sqlstate} {str(error).splitlines()[0]}"


@contextlib.contextmanager
def postgresql(programs: Path, host: str) -> Iterator[None]:
    with tempfile.TemporaryDirectory(prefix="nodedb-peer-postgres-") as home:
        user = "nobody" if os.getuid() == 0 else None  # PostgreSQL refuses to run as root.
        if user:
            shutil.chown(home, user)

        def run(program: str, *arguments: str) -> None:
            command = [str(programs / program), "-D", f"{home}/data", *arguments]
            subprocess.run(command, user=user, cwd=home, check=True, stdout=subprocess.DEVNULL)

        run("initdb", "-U", "postgres", "--auth=trust", "--locale=C.UTF-8", "--no-sync")
        options = f"-h {host} -p 5432 -k {home} -c max_parallel_workers=0 -c autovacuum=off"
        run("pg_ctl", "start", "-l", "log", "-o", options)
        try:
            yield
        finally:
            run("pg_ctl", "stop", "-m", "immediate")


@dataclass
class Client:
    """A light client. Its request gets a new number each time."""

    db: Postgres
    request: Callable[[Postgres, int], object]
    sent: int = 0
    succeeded: int = 0

    def run(self, stop: threading.Event, failures: list[str]) -> float:
        """Returns the longest time that a request took."""
        longest = 0.0
        while True:
            self.sent += 1
            begun = time.monotonic()
            try:
                self.request(self.db, self.sent)
                self.succeeded += 1
            except psycopg.Error as error:
                failures.append(f"{self.request.__name__}: {describe(error)}")
            longest = max(longest, time.monotonic() - begun)
            if stop.wait(PAUSE):
                return longest


def updater(db: Postgres, i: int) -> None:
    db.execute("UPDATE t SET n = n + 1 WHERE id = %s", [-1 - i % OWN_ROWS])


def inserter(db: Postgres, i: int) -> None:
    with db.transaction():
        db.execute("INSERT INTO t VALUES (%s, 0, %s, %s, 'light')", [-OWN_ROWS - i, -OWN_ROWS - i, i % OWN_ROWS])


def reader(db: Postgres, i: int) -> None:
    db.execute("SELECT body FROM t WHERE id = %s", [code_of(i) % 100_000])


@dataclass
class Result:
    cpu: float = 0
    later: float = 0
    seconds: float = 0
    writer: float = 0  # the longest request
    reader: float = 0
    failures: list[str] = field(default_factory=list)
    outcomes: list[object] = field(default_factory=list)


class Server:
    """A new database with its clients. Without a cluster it is on PostgreSQL."""

    def __init__(self, hosts: list[str], cluster: Cluster | None = None) -> None:
        with connect(hosts[0], "postgres") as db:
            db.execute("CREATE DATABASE bench")
        self.cluster, self.db, self.request_cpu = cluster, connect(hosts[0]), 0.0
        for text in SCHEMA:
            self.db.execute(text)
        self.clients = [Client(connect(host), request)
                        for host, request in zip(itertools.cycle(hosts), (updater, inserter, reader))]
        if cluster:
            with self.traffic(Result()):
                self.request_cpu = min(self.cpu_per_request() for _ in range(3))

    def requests(self) -> int:
        return sum(client.sent for client in self.clients)

    def cpu(self) -> float:
        if self.cluster:
            return sum(self.cluster.cpu_seconds()) - self.request_cpu * self.requests()
        return int(Path(f"/proc/{self.db.info.backend_pid}/schedstat").read_text().split()[0]) / 1e9

    def cpu_per_request(self) -> float:
        cpu, requests = self.cpu(), self.requests()
        time.sleep(0.7)
        return (self.cpu() - cpu) / max(1, self.requests() - requests)

    @contextlib.contextmanager
    def traffic(self, result: Result) -> Iterator[None]:
        stop = threading.Event()
        with ThreadPoolExecutor() as pool:
            waits = [pool.submit(client.run, stop, result.failures) for client in self.clients]
            try:
                yield
            finally:
                stop.set()
        *writers, result.reader = (wait.result() for wait in waits)
        result.writer = max(writers)

    def execute(self, text: str, data: list[bytes]) -> int:
        cursor = self.db.cursor()
        if not text.startswith("COPY"):
            return cursor.execute(text).rowcount
        with cursor.copy(text) as copy:
            for part in data:
                copy.write(part)
        return cursor.rowcount

    def settle(self, seconds: float) -> float:
        """Waits until the server uses less than a quarter of a core, and returns its CPU time until then."""
        first, end = self.cpu(), time.monotonic() + seconds
        while time.monotonic() < end:
            before = self.cpu()
            time.sleep(0.3)
            if self.cpu() - before < 0.3 / 4:
                break
        return max(0, self.cpu() - first)

    def probe(self, text: str) -> object:
        try:
            with self.db.transaction(force_rollback=True):
                cursor = self.db.execute(text)
                return cursor.fetchall() if cursor.description else cursor.rowcount
        except psycopg.IntegrityError as error:
            return error.sqlstate
        except psycopg.Error as error:
            return describe(error)

    def measure(self, statement: Statement, data: list[bytes], settle: float = 0) -> Result:
        result = Result()
        with self.traffic(result):
            cpu, begun = self.cpu(), time.monotonic()
            try:
                result.outcomes.append(self.execute(statement.text, data))
            except psycopg.Error as error:
                result.failures.append(f"the statement: {describe(error)}")
            result.cpu, result.seconds = max(0, self.cpu() - cpu), time.monotonic() - begun
            result.later = self.settle(settle)
        result.outcomes += map(self.probe, statement.probes)
        return result

    def contents(self) -> list[object]:
        """Returns a checksum of the loaded rows, and by how much the light writers' rows differ from their answers."""
        updates, inserts, _ = (client.succeeded for client in self.clients)
        light = f"SELECT sum(n) - {updates}, count(*) - {OWN_ROWS + inserts} FROM t WHERE id < 0"
        return [self.db.execute(text).fetchone() for text in (CHECKSUM, light)]


@contextlib.contextmanager
def profiling(hosts: list[str], prefix: Path) -> Iterator[None]:
    """Takes short CPU profiles one after the other. go tool pprof adds up the files that it is given."""
    stop = threading.Event()

    def take(host: str) -> None:
        for i in itertools.takewhile(lambda _: not stop.is_set(), itertools.count()):
            with DIRECT.open(f"http://{host}:8181/v1/profile/cpu?seconds=2", timeout=60) as profile:
                Path(f"{prefix}.{host}.{i}.pprof").write_bytes(profile.read())

    prefix.parent.mkdir(parents=True, exist_ok=True)
    for old in prefix.parent.glob(f"{prefix.name}.*.pprof"):
        old.unlink()
    with ThreadPoolExecutor() as pool:
        taken = pool.map(take, hosts)
        try:
            yield
        finally:
            stop.set()
        list(taken)


def report(name: str, online: bool, got: Result, want: Result) -> bool:
    """Prints a line of the table and its problems, and returns whether there are none."""
    print(f"| {name} | {got.cpu:.2f}; {want.cpu:.3f} | {got.cpu / max(want.cpu, 0.001):.0f} | {got.later:.1f} "
          f"| {got.seconds:.2f}; {want.seconds:.2f} | {got.writer:.2f}; {want.writer:.2f} "
          f"| {got.reader:.2f}; {want.reader:.2f} | {len(got.failures)}; {len(want.failures)} |")
    failures = Counter(got.failures + [f"on PostgreSQL, {failure}" for failure in want.failures])
    problems = [f"{count} times {failure}" for failure, count in failures.most_common(4)]
    if got.outcomes != want.outcomes:
        problems.append(f"the outcomes are {got.outcomes}, but PostgreSQL has {want.outcomes}")
    if online and max(got.writer, got.reader) >= 1:
        problems.append("a client waited for a second or more")
    for problem in problems:
        progress(f"FAIL {name}: {problem}")
    return not problems


def compare(args: argparse.Namespace, cluster: Cluster, peer_host: str) -> bool:
    known = statements(args.rows)
    chosen = {"load", *(args.statements or known), *(known[name].requires for name in args.statements)}
    keys = range(1, args.rows + 1)
    data = ["".join(f"{k}\t{k % 100}\t{code_of(k)}\t{k % 1000}\tthe text of row {k}\n" for k in keys[i:i + 2000])
            .encode() for i in range(0, args.rows, 2000)]
    peer, server, passed = Server([peer_host]), Server(cluster.hosts, cluster), True
    print(f"Rows: {args.rows:,}. Nodes: {args.nodes}. Times are in seconds, and a pair is nodedb; PostgreSQL. "
          f"A light request costs {server.request_cpu * 1000:.1f} ms of CPU.\n")
    print("| statement | CPU | ratio | later | wall time | longest write | longest read | failures |")
    print("|---" * 8 + "|")
    for name, statement in known.items():
        if name in chosen:
            want = peer.measure(statement, data)
            with profiling(cluster.hosts, args.profiles / name) if args.profiles else contextlib.nullcontext():
                got = server.measure(statement, data, args.settle)
            passed &= report(name, statement.online, got, want)
    ours, theirs = server.contents(), peer.contents()
    print("\nThe checksums are equal." if ours == theirs else f"\nFAIL: the checksums are {ours}, not {theirs}.")
    print(f"The first node's peak memory was {cluster.peak_mib()} MiB.")
    return passed and ours == theirs


def django(args: argparse.Namespace, cluster: Cluster, peer_host: str) -> bool:
    command = [sys.executable, "-B", "-u", str(DJANGO), *cluster.hosts, f"--postgres={peer_host}", f"--rows={args.rows}"]
    environment = os.environ | {"PGPORT": "5432", "PATH": f"{args.postgres}:{os.environ['PATH']}"}
    with profiling(cluster.hosts, args.profiles / "django") if args.profiles else contextlib.nullcontext():
        return subprocess.call(command, env=environment) == 0


def main() -> None:
    names = list(statements(0))
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=os.path.abspath)
    parser.add_argument("statements", nargs="*", help=f"of {', '.join(names)}; by default all")
    parser.add_argument("--django", action="store_true", help="migrate a Django application instead")
    parser.add_argument("--rows", type=int, default=200_000)
    parser.add_argument("--nodes", type=int, choices=(1, 3), default=1)
    parser.add_argument("--profiles", type=Path, help="a folder for CPU profiles, named STATEMENT.*.pprof")
    parser.add_argument("--settle", type=float, default=10, help="the longest wait for work after an answer, in seconds")
    parser.add_argument("--net", default="127.0.28.", help="the nodes are at 1 to 3 of it, and PostgreSQL is at 9")
    parser.add_argument("--flags", default="", help="for nodedb start")
    parser.add_argument("--postgres", type=Path, default=max(Path("/usr/lib/postgresql").glob("*/bin"), default=None),
                        help="the folder of PostgreSQL's programs")
    args = parser.parse_intermixed_args()
    if unknown := set(args.statements) - set(names):
        parser.error(f"unknown statements: {', '.join(unknown)}")
    if not args.postgres:
        parser.error("PostgreSQL was not found: install it, or give --postgres")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))  # so that the servers are stopped

    folder, net = Path(tempfile.mkdtemp(prefix="nodedb-peer-migrations-")), args.net.rstrip(".") + "."
    cluster = Cluster(args.binary, folder, net, args.nodes, args.flags.split())
    with postgresql(args.postgres, net + "9"), cluster:
        try:
            passed = (django if args.django else compare)(args, cluster, net + "9")
        finally:
            for process, host in zip(cluster.processes, cluster.hosts, strict=True):
                process.kill()  # A clean stop would flush data that nobody reads.
                process.wait()
                shutil.rmtree(folder / host)
    if not passed:
        sys.exit(f"FAILED. The nodes' logs are in {folder}.")
    shutil.rmtree(folder)


if __name__ == "__main__":
    main()
