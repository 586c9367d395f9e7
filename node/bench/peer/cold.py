"""Measures a node whose data is ten times its memory. ../DESIGN.md, "peer/cold", has the method and its limits.

Scenarios:
  reads                 read calls on data files, and their bytes, for a point read, a slice and an index lookup
  backup, join, repair  the latency of paced requests with slow reads: alone, then beside the job (nodedb only)
"""
import argparse
import os
import random
import re
import signal
import statistics
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, ExitStack, contextmanager
from pathlib import Path
from typing import Any

from cassandra.cluster import EXEC_PROFILE_DEFAULT, Cluster, ExecutionProfile
from cassandra.concurrent import execute_concurrent_with_args
from cassandra.policies import WhiteListRoundRobinPolicy
from cassandra.query import tuple_factory
from isolation_systems import (
    KEYSPACE,
    LOAD_SECONDS,
    ROW_BYTES,
    TABLE,
    Cassandra,
    Job,
    Nodedb,
    Process,
    System,
    running,
    scratch,
)
from nodes import until

SLICE_ROWS, BATCH_ROWS = 10, 100
WARM_REQUESTS_PER_MIB = 40
COUNTED_REQUESTS = 1000
SCENARIOS = "reads", "backup", "join", "repair"
CONDITIONS = {"point": "p = ? AND c = ?", "slice": f"p = ? AND c >= ? LIMIT {SLICE_ROWS}", "index": "tag = ?"}
INSERT = f"INSERT INTO {TABLE} (p, c, tag, v) VALUES (?, ?, ?, ?);"
DATA_FILE = r"(?:\.sst|\.blob|\w+\.db)"
# A node would otherwise begin to repair and sweep soon after its start, during the measurements.
QUIET = "--anti-entropy-grace 24h --anti-entropy-target 8760h --purge off"
NOISE = random.Random(0).randbytes(32 << 20)


def row(n: int, width: int) -> tuple[int, int, int, bytes]:
    """Returns row n, for partitions of width rows. Tags are unique and scattered, so a block does not compress."""
    tag = n * 2654435761 % (1 << 32)
    start = tag * (len(NOISE) - ROW_BYTES) >> 32
    return n // width, n % width, tag, NOISE[start:start + ROW_BYTES]


def process_figure(pid: int, file: str, name: str) -> int:
    return int(Path(f"/proc/{pid}/{file}").read_text().partition(f"{name}:")[2].split()[0])


class Client:
    """Sends requests for uniformly random rows, and exits on a wrong answer."""

    def __init__(self, system: System, session: Any) -> None:
        self.system, self.session, self.random = system, session, random.Random(0)
        self.statements = {kind: session.prepare(f"SELECT p, c, tag, v FROM {TABLE} WHERE {condition}")
                           for kind, condition in CONDITIONS.items()} | {"write": session.prepare(INSERT)}

    def request(self, kind: str) -> None:
        n, width = self.random.randrange(self.system.rows), self.system.args.partition_rows
        if kind == "slice":
            n += self.random.randint(0, width - SLICE_ROWS) - n % width
        first = row(n, width)
        values, count = {"point": (first[:2], 1), "slice": (first[:2], SLICE_ROWS), "index": (first[2:3], 1),
                         "write": (first, 0)}[kind]
        if list(self.session.execute(self.statements[kind], values)) != [row(n + i, width) for i in range(count)]:
            sys.exit(f"wrong answer to the {kind} request for row {n}")

    def warm(self, kind: str) -> None:
        with ThreadPoolExecutor(32) as pool:
            list(pool.map(self.request, [kind] * WARM_REQUESTS_PER_MIB * self.system.args.memory))


class Cold(System):
    """Replaces the data of isolation.py with one indexed table."""

    table_options = ""
    loading = True  # The memory is limited only after the load.

    @contextmanager
    def connect(self) -> Iterator[Any]:
        """The timeouts are long, so that reads can be counted on a busy machine."""
        profile = ExecutionProfile(WhiteListRoundRobinPolicy([self.host]), request_timeout=LOAD_SECONDS,
                                   row_factory=tuple_factory)
        with Cluster([self.host], protocol_version=4, execution_profiles={EXEC_PROFILE_DEFAULT: profile},
                     schema_metadata_enabled=False, token_metadata_enabled=False, idle_heartbeat_interval=0,
                     connect_timeout=LOAD_SECONDS, control_connection_timeout=LOAD_SECONDS) as cluster:
            yield cluster.connect()

    def fill(self) -> None:
        replication = {"class": "SimpleStrategy", "replication_factor": 2}
        with self.connect() as session:
            session.execute(f"CREATE KEYSPACE {KEYSPACE} WITH replication = {replication}")
            session.execute(f"CREATE TABLE {TABLE} (p int, c int, tag bigint, v blob, PRIMARY KEY (p, c))"
                            + self.table_options)
            session.execute(f"CREATE INDEX ON {TABLE} (tag) USING 'sai'")
            batch = session.prepare(f"BEGIN UNLOGGED BATCH {INSERT * BATCH_ROWS} APPLY BATCH")
            # The driver keeps each request until its result is taken, so it gets the batches in portions.
            starts, portion = range(0, self.rows, BATCH_ROWS), 500
            for i in range(0, len(starts), portion):
                values = ([v for n in range(s, s + BATCH_ROWS) for v in row(n, self.args.partition_rows)]
                          for s in starts[i:i + portion])
                execute_concurrent_with_args(session, batch, values, concurrency=8)

    def warm(self) -> None:
        """Does nothing, because each measurement warms the node with its own requests."""


class ColdNodedb(Cold, Nodedb):
    slow = False

    def node(self, host: str, folder: Path, *prefix: str) -> AbstractContextManager[Process]:
        if not self.loading:
            prefix = "env", f"GOMEMLIMIT={self.args.memory}MiB", *prefix
        if self.slow and folder == self.work:  # A joining node has another folder, and is not delayed.
            prefix = ("strace", "-Dfqq", "--seccomp-bpf", "-o", os.devnull, "-e", "trace=pread64,sendfile",
                      "-e", f"inject=pread64,sendfile:delay_enter={self.args.delay}ms", *prefix)
        return super().node(host, folder, *prefix)

    def prepare(self) -> None:
        """Also runs the kept nodes with limited memory until they stop reading, because a restart may compact."""
        settled = self.kept / "settled"
        if settled.exists():
            return
        super().prepare()
        self.loading = False
        for count in 1, 2:
            with ExitStack() as stack:
                nodes = [stack.enter_context(self.node(host, self.kept / str(count)))
                         for host in [self.host, self.second][:count]]
                self.await_up(nodes)
                before = -1e9
                while (read := sum(process_figure(node.pid, "io", "rchar") for node in nodes)) > before + 1e6:
                    before = read
                    time.sleep(12)  # An idle node begins to compact within this time.
                for node in nodes:
                    node.terminate()
                for node in nodes:
                    node.wait()
        settled.touch()


class ColdCassandra(Cold, Cassandra):
    table_options = " WITH compaction = {'class': 'UnifiedCompactionStrategy'}"

    def script(self, *arguments: object) -> list[object]:
        memory = max(self.args.memory, 2048 if self.loading else 256)  # The JVM needs a minimum to start.
        settings = ["disk_access_mode: standard", "storage_compatibility_mode: NONE", "sstable: {selected_format: bti}",
                    "column_index_size: 4KiB", "file_cache_enabled: true", f"file_cache_size: {memory // 4}MiB",
                    "batch_size_warn_threshold: 1MiB", "batch_size_fail_threshold: 1MiB",
                    f"unlogged_batch_across_partitions_warn_threshold: {BATCH_ROWS}"]
        settings += [f"{name}_timeout: {LOAD_SECONDS}s"
                     for name in ("request", "read_request", "write_request", "range_request", "native_transport")]
        *environment, program = super().script()
        return [*environment, f"HEAP={memory * 3 // 4}M", f"START_SECONDS={LOAD_SECONDS}",
                "SETTINGS=" + "\n".join(settings), program, *arguments]


@contextmanager
def counted(system: System, name: str, divisor: int) -> Iterator[None]:
    """Prints the node's read calls on data files during the block, and their bytes, divided by the divisor."""
    calls: Counter[str] = Counter()
    total, log = 0, system.kept / "logs" / f"strace {name}"
    with scratch(system.remote / "trace") as folder:
        with system.spawn(log.name, "strace", "-ff", "-y", "-s0", "-o", folder / "thread", "-p", system.pid,
                          "-e", "trace=read,readv,pread64,preadv,preadv2") as tracer:
            until(lambda: running(tracer) and "attached" in log.read_text(), "strace to attach")
            began = time.monotonic()
            yield
            seconds = time.monotonic() - began
            tracer.terminate()
            tracer.wait()
        for trace in folder.iterdir():
            for kind, count in re.findall(rf"({DATA_FILE})>.* = (\d+)$", trace.read_text(), re.MULTILINE):
                calls[kind] += 1
                total += int(count)
    files = ", ".join(f"{kind} {count / divisor:.2f}" for kind, count in calls.most_common())
    print(f"{name:14} {calls.total() / divisor:6.2f} reads {total / divisor / 1024:7.1f} KiB | {seconds:.1f} s | {files}")


def reads(system: System) -> None:
    with system.nodes(1), system.connect() as session:
        client = Client(system, session)
        for kind in CONDITIONS:
            if kind == "slice" and system.args.partition_rows < SLICE_ROWS:
                continue
            client.warm(kind)
            with counted(system, kind, COUNTED_REQUESTS):
                for _ in range(COUNTED_REQUESTS):
                    client.request(kind)
        with counted(system, "an idle second", 3):
            time.sleep(3)
        memory = process_figure(system.pid, "status", "RssAnon") >> 10
        files = {f: f.stat().st_size for f in system.work.rglob("*") if re.search(f"{DATA_FILE}$", f.name)}
        maps = Path(f"/proc/{system.pid}/maps").read_text()
        mapped = {f: count for f, count in files.items() if str(f) in maps}
        print(f"{sum(files.values()) >> 20} MiB in {len(files)} data files; {memory} MiB of anonymous memory")
        if mapped:
            kinds = ", ".join(sorted({f.name.rpartition("-")[2] for f in mapped}))
            print(f"NOT COUNTED: reads of {sum(mapped.values()) / 2**20:.1f} MiB of memory-mapped files: {kinds}")


def window(client: Client, name: str, job: Job | None, alone: dict[str, float]) -> dict[str, float]:
    """Paces four point reads to one write until the time or the job ends. Prints a line, and returns each p99."""
    def timed(kind: str, due: float) -> None:
        try:
            client.request(kind)
        finally:
            latencies[kind].append((time.monotonic() - due) * 1000)

    def watch() -> None:
        time.sleep(1)
        while time.monotonic() < began + args.seconds and (not job or job.running()):
            time.sleep(1)

    latencies: dict[str, list[float]] = {"point": [], "write": []}
    args, sent = client.system.args, []
    progress, began = job.progress() if job else 0, time.monotonic()
    with ThreadPoolExecutor(256) as pool:
        watcher = pool.submit(watch)
        for i in range(args.seconds * args.rate):
            due = began + i / args.rate
            time.sleep(max(0, due - time.monotonic()))
            sent.append(pool.submit(timed, "point" if i % 5 else "write", due))
            if watcher.done():
                break
    watcher.result()
    seconds = time.monotonic() - began
    failures = [error for request in sent if (error := request.exception())]
    for error in failures:
        if isinstance(error, SystemExit):
            raise error
    p99 = {kind: statistics.quantiles(ms, n=100, method="inclusive")[-1] for kind, ms in latencies.items()}
    parts = [f"{kind} p50 {statistics.median(ms):5.1f} p99 {p99[kind]:6.1f} ms"
             + (f" x{p99[kind] / alone[kind]:.2f}" if alone else "") for kind, ms in latencies.items()]
    if job:
        parts.append(f"{(job.progress() - progress) / seconds / 1e6:.1f} MB/s" + ("" if job.running() else ", ended"))
    if failures:
        parts.append(f"{len(failures)} FAILED, the first with {failures[0]!r}")
    print(f"{name:14} {seconds:4.1f} s", *parts, sep=" | ")
    return p99


def latency(system: ColdNodedb) -> None:
    system.slow = True
    os.sched_setaffinity(0, {1})
    for count, jobs in (1, [system.backup, system.join]), (2, [system.repair]):
        if chosen := [start for start in jobs if start.__name__ in system.args.scenarios]:
            with system.nodes(count), system.connect() as session:
                client = Client(system, session)
                client.warm("point")
                alone = window(client, f"alone, {count} up", None, {})
                for start in chosen:
                    with start() as job:
                        window(client, start.__name__, job, alone)


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser("cold", description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    add = parser.add_argument
    add("binary", help="nodedb's path, or the word cassandra")
    add("scenarios", nargs="*", help="default: all")
    add("--memory", type=int, default=512, help="MiB for a node; the data is ten times that (default: %(default)s)")
    add("--partition-rows", type=int, choices=(1, 20, 100), default=20,
        help="rows in a partition; with 1, nodedb uses blob files, and there is no slice (default: %(default)s)")
    add("--delay", type=int, default=5, help="milliseconds for a slow read (default: %(default)s)")
    add("--seconds", type=int, default=20, help="length of a window (default: %(default)s)")
    add("--rate", type=int, default=250, help="requests per second (default: %(default)s)")
    add("--flags", default="", help="for nodedb start, such as --flags='--cache-size 128MiB'")
    add("--keep", type=lambda p: Path(p).resolve(), default=Path(tempfile.gettempdir(), "nodedb-peer-cold"),
        help="folder for the prepared data and the logs (default: %(default)s)")
    add("--remote", default="/dev/shm", help="another disk, for backups and joining nodes (default: %(default)s)")
    add("--addresses", default="127.0.68", help="first three numbers of the addresses (default: %(default)s)")
    args = parser.parse_intermixed_args()
    known = SCENARIOS[:1] if args.binary == "cassandra" else SCENARIOS
    if unknown := set(args.scenarios) - set(known):
        parser.error(f"unknown scenario {min(unknown)}: expected one of {', '.join(known)}")
    args.scenarios, args.gb = args.scenarios or known, (10 * args.memory << 20) / 1e9
    args.keep /= f"partitions-of-{args.partition_rows}"
    args.flags = f"{QUIET} {args.flags}"
    return args


def main() -> None:
    args, began = arguments(), time.monotonic()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with tempfile.TemporaryDirectory(dir=args.remote) as remote, ExitStack() as stack:
        system = (ColdCassandra if args.binary == "cassandra" else ColdNodedb)(args, Path(remote), stack)
        print(f"The data and the logs are in {system.kept}.", file=sys.stderr)
        system.prepare()
        system.loading = False
        print(f"{system.name}: {system.rows:,} rows, ready after {time.monotonic() - began:.0f} s")
        if "reads" in args.scenarios:
            reads(system)
        if isinstance(system, ColdNodedb):
            latency(system)


if __name__ == "__main__":
    main()
