"""Loads and starts nodedb and Cassandra for isolation.py, and starts their jobs.

The keyspace has a replication factor of 2, but the measured node is alone except during repair and a join. So it
holds every row, answers the requests itself, and is the only source of a joining node.
"""
import argparse
import base64
import json
import os
import re
import shutil
import signal
import subprocess
import threading
import time
import urllib.request
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from cassandra.cluster import EXEC_PROFILE_DEFAULT, Cluster, ExecutionProfile
from cassandra.policies import WhiteListRoundRobinPolicy
from nodes import run, until

MEASURED = "taskset", "-c", "0"
OTHER = "taskset", "-c", "1", "chrt", "--idle", "0"  # gets only the time that the client leaves on its core
KEYSPACE = "nodedb_bench"
TABLE = f"{KEYSPACE}.large"
ROW_BYTES = 1000
SMALL_ROWS = 50_000  # of reports.rows, the table that the filtering scans read
FILTERING = "SELECT * FROM reports.rows WHERE v = 0x00 ALLOW FILTERING"
LOAD_SECONDS = 3600
PASSWORD = "only-for-this-benchmark"
Process = subprocess.Popen[bytes]


@dataclass
class Job:
    """Work beside the requests. Its progress is a count of bytes or scans."""

    progress: Callable[[], float]
    running: Callable[[], bool] = lambda: True


def running(process: Process) -> bool:
    if process.poll():
        raise RuntimeError(f"{process.args!r} failed with status {process.returncode}")
    return process.returncode is None


def size(folder: Path) -> int:
    total = 0
    for parent, _, names in os.walk(folder):
        for name in names:
            with suppress(FileNotFoundError):
                total += os.path.getsize(os.path.join(parent, name))
    return total


def clone_file(source: str, target: str) -> None:
    """Links an immutable file and reads it into the page cache, or copies any other file."""
    if source.endswith((".sst", ".blob", "-Data.db", "-Index.db")):
        os.link(source, target)
        with open(source, "rb") as file, open(os.devnull, "wb") as null:
            while os.sendfile(null.fileno(), file.fileno(), None, 1 << 30):
                pass
    else:
        shutil.copy2(source, target)


@contextmanager
def scratch(folder: Path, clone_of: Path | None = None) -> Iterator[Path]:
    shutil.rmtree(folder, ignore_errors=True)
    try:
        folder.mkdir(parents=True)
        if clone_of:
            shutil.copytree(clone_of, folder, copy_function=clone_file, dirs_exist_ok=True)
            os.sync()
        yield folder
    finally:
        shutil.rmtree(folder, ignore_errors=True)


class System(ABC):
    """A database under test. Prepared data stays in kept, and nodes run on a clone of it in work."""

    name: str
    first: int  # the last number of the measured node's address
    warm_seconds: int

    def __init__(self, args: argparse.Namespace, remote: Path, stack: ExitStack) -> None:
        self.args, self.remote, self.stack = args, remote, stack
        self.rows = int(args.gb * 1e9 / ROW_BYTES)
        self.host, self.second = (f"{args.addresses}.{self.first + i}" for i in range(2))
        self.kept: Path = args.keep / f"{self.name}-{args.gb:g}GB-{args.addresses}"
        self.work = self.kept / "work"
        self.pid = self.second_pid = 0
        shutil.rmtree(self.kept / "logs", ignore_errors=True)
        (self.kept / "logs").mkdir(parents=True)

    @contextmanager
    def spawn(self, log: str, *command: object) -> Iterator[Process]:
        """Runs a command, and kills it with its children at the end of the block."""
        with open(self.kept / "logs" / log, "a") as out:
            process = subprocess.Popen(
                [str(c) for c in command], stdin=subprocess.DEVNULL, stdout=out, stderr=out, process_group=0)
        try:
            yield process
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()

    @contextmanager
    def connect(self) -> Iterator[Any]:
        profile = ExecutionProfile(WhiteListRoundRobinPolicy([self.host]), request_timeout=60)
        with Cluster([self.host], protocol_version=4, execution_profiles={EXEC_PROFILE_DEFAULT: profile},
                     schema_metadata_enabled=False, token_metadata_enabled=False) as cluster:
            yield cluster.connect()

    def bench(self, workload: str, flags: str) -> list[str]:
        flags = f"--only {workload} --consistency ONE --warmup 0 --quiet --json {flags}"
        return [self.args.binary, "bench", self.host, *flags.split()]

    def fill(self) -> None:
        run(*self.bench("fill", f"--rows {self.rows} --replication 2"))
        run(*self.bench("read", f"--rows {SMALL_ROWS} --keyspace reports --ops 1"))

    def warm(self) -> None:
        """Runs the requests at full speed. A cold node may fail some, which is ignored."""
        command = self.bench("mixed-large", f"--reuse-data --rows {self.rows} --seconds {self.warm_seconds}")
        subprocess.run(command, stdout=subprocess.DEVNULL, check=False)

    @abstractmethod
    def prepare(self) -> None:
        """Loads the data, unless an earlier run has."""

    @abstractmethod
    def nodes(self, count: int) -> AbstractContextManager[None]:
        """Provides one or two warm nodes, each with all rows."""

    @abstractmethod
    def repair(self) -> AbstractContextManager[Job]: ...

    @abstractmethod
    def backup(self) -> AbstractContextManager[Job]: ...

    @abstractmethod
    def first_scan(self) -> AbstractContextManager[Job]: ...

    @abstractmethod
    def join(self) -> AbstractContextManager[Job]: ...


class Nodedb(System):
    """Every scenario starts new nodes from the prepared data."""

    name, first, warm_seconds = "nodedb", 1, 4

    def metric(self, name: str, host: str = "") -> float:
        with urllib.request.urlopen(f"http://{host or self.host}:8181/metrics", timeout=60) as page:
            return float(re.findall(rf"^nodedb_{name} (\S+)", page.read().decode(), re.MULTILINE)[0])

    def node(self, host: str, folder: Path, *prefix: str) -> AbstractContextManager[Process]:
        join = [] if host == self.host else ["--join", self.host]
        return self.spawn(host, *prefix, self.args.binary, "start", "--listen", host, "--data", folder / host, *join,
                          *self.args.flags.split())

    def await_up(self, nodes: list[Process]) -> None:
        def up() -> bool:
            alive = all(map(running, nodes))
            status = json.loads(run(self.args.binary, "status", self.host, "--json"))
            run(self.args.binary, "shell", self.host, "-e", "SELECT key FROM system.local")
            return alive and [n["state"] for n in status["nodes"]] == ["up"] * len(nodes)
        until(up, "the nodes to start", LOAD_SECONDS)

    def settle(self, host: str) -> None:
        run(self.args.binary, "flush", "--host", host)
        before = 0.0
        while (written := self.metric("storage_written_bytes", host)) > before + 1e6:
            before = written
            time.sleep(4)

    def prepare(self) -> None:
        for count in 1, 2:
            if (self.kept / str(count)).exists():
                continue
            with scratch(self.work, self.kept / "1" if count == 2 else None), ExitStack() as stack:
                hosts, nodes = [self.host, self.second][:count], []
                for host in hosts:
                    nodes.append(stack.enter_context(self.node(host, self.work)))
                    self.await_up(nodes)
                if count == 1:
                    self.fill()
                for host in hosts:
                    self.settle(host)
                for node in nodes:
                    node.terminate()
                for node in nodes:
                    node.wait()
                self.work.rename(self.kept / str(count))

    @contextmanager
    def nodes(self, count: int) -> Iterator[None]:
        with scratch(self.work, self.kept / str(count)), ExitStack() as stack:
            nodes = [stack.enter_context(self.node(host, self.work, *prefix))
                     for host, prefix in [(self.host, MEASURED), (self.second, OTHER)][:count]]
            self.pid, self.second_pid = nodes[0].pid, nodes[-1].pid
            self.await_up(nodes)
            self.warm()
            yield

    @contextmanager
    def roles(self, shares: dict[str, int]) -> Iterator[None]:
        """Provides an empty node that requires logins, with a service level for each role."""
        log = self.kept / "logs" / "roles"
        with scratch(self.work), self.spawn(log.name, *MEASURED, self.args.binary, "start", "--listen", self.host,
                                            "--data", self.work, "--authenticator", "PasswordAuthenticator") as node:
            self.pid = node.pid
            until(lambda: "the password " in log.read_text() and "node is up" in log.read_text(), "the node to start")
            password = re.findall(r"the password (\S+)", log.read_text())[0]
            for role, count in shares.items():
                run(self.args.binary, "shell", self.host, "--user", "admin", "--password", password, "-e",
                    f"CREATE ROLE {role} WITH LOGIN = true AND PASSWORD = '{PASSWORD}'; "
                    f"CREATE SERVICE LEVEL {role} WITH shares = {count}; ATTACH SERVICE LEVEL {role} TO {role}")
            yield

    def answered(self, role: str) -> float:
        """Returns the reads and writes of the keyspace that has a role's name."""
        login = {"Authorization": "Basic " + base64.b64encode(f"{role}:{PASSWORD}".encode()).decode()}
        request = urllib.request.Request(f"http://{self.host}:8181/metrics", headers=login)
        with urllib.request.urlopen(request, timeout=60) as page:
            counters = rf'^nodedb_table_(?:reads|writes)_total{{keyspace="{role}".* (\S+)$'
            return sum(map(float, re.findall(counters, page.read().decode(), re.MULTILINE)))

    def start_load(self, stack: ExitStack, role: str, command: list[str]) -> None:
        """Returns once a role's client has connected and is sending requests."""
        before = self.answered(role)
        client = stack.enter_context(self.spawn("jobs", *command))
        until(lambda: running(client) and self.answered(role) > before + 1000, "the load to begin")

    @contextmanager
    def command(self, progress: Callable[[], float], *arguments: object) -> Iterator[Job]:
        with self.spawn("jobs", *OTHER, self.args.binary, *arguments, "--host", self.host) as process:
            yield Job(progress, lambda: running(process))

    def repair(self) -> AbstractContextManager[Job]:
        """Progress is what the second node reads, because repair's metric counts only whole token ranges.

        That node answers no reads. Its writes and compactions write as much as they read, so they cancel out.
        """
        def compared() -> float:
            io = dict(line.split(": ") for line in Path(f"/proc/{self.second_pid}/io").read_text().splitlines())
            return int(io["rchar"]) - int(io["wchar"])
        return self.command(compared, "repair", TABLE, "--now")

    @contextmanager
    def backup(self) -> Iterator[Job]:
        with (scratch(self.remote / "backup") as target, scratch(self.remote / "temp") as temp,
              self.command(lambda: size(target), "backup", target, "--temp-dir", temp) as job):
            yield job

    def first_scan(self) -> AbstractContextManager[Job]:
        return self.command(lambda: self.metric("sql_columnar_cache_written_bytes_total"),
                            "shell", "--request-timeout", "1h", "-e", f"SELECT sum(length(v)) FROM {TABLE} t")

    @contextmanager
    def join(self) -> Iterator[Job]:
        def sent() -> float:
            return self.metric("stream_sent_bytes_total")
        with scratch(self.remote / "join") as folder, self.node(self.second, folder, *OTHER) as node:
            until(lambda: running(node) and sent(), "streaming to begin")
            yield Job(sent, lambda: self.metric("stream_pending_ranges", self.second) > 0)


class Cassandra(System):
    """One JVM serves all scenarios, because it takes minutes to warm up. Those with two nodes must come last."""

    name, first, warm_seconds = "cassandra", 11, 75

    def script(self, *arguments: object) -> list[object]:
        # This snitch makes a coordinator read its own replica. The compaction throughput is Cassandra's default.
        settings = "endpoint_snitch: RackInferringSnitch\ndynamic_snitch: false\ncompaction_throughput: 64MiB/s"
        return ["env", f"CASSANDRA_DIR={self.work}", f"ADDRESSES={self.args.addresses}", f"FIRST={self.first}",
                f"SETTINGS={settings}", Path(__file__).with_name("cassandra"), *arguments]

    def nodetool(self, *arguments: object, node: int = 1) -> str:
        return run(*self.script("nodetool", node, *arguments))

    def settle(self) -> None:
        self.nodetool("flush")
        until(lambda: re.search(r"pending tasks:? +0", self.nodetool("compactionstats")), "compactions", LOAD_SECONDS)

    @contextmanager
    def first_node(self, *prefix: str) -> Iterator[None]:
        with self.spawn(self.host, *prefix, *self.script("start", 1)) as starter:
            until(lambda: not running(starter), "Cassandra to start", LOAD_SECONDS)
            yield

    @contextmanager
    def second_node(self) -> Iterator[Process]:
        with scratch(self.remote / "join") as folder:
            (self.work / "node2").symlink_to(folder)
            with self.spawn(self.second, *OTHER, *self.script("start", 2)) as starter:
                yield starter
            (self.work / "node2").unlink()

    def prepare(self) -> None:
        if not (self.kept / "1").exists():
            with scratch(self.work), self.first_node():
                self.fill()
                self.settle()
                self.nodetool("drain")
                run(*self.script("stop"))
                self.work.rename(self.kept / "1")

    def warm(self) -> None:
        """Moves the JIT compiler off the measured core, where it would starve under load, and warms scans too."""
        for thread in Path(f"/proc/{self.pid}/task").iterdir():
            with suppress(FileNotFoundError):
                if "Compiler" in (thread / "comm").read_text():
                    os.sched_setaffinity(int(thread.name), {1})
                    os.sched_setscheduler(int(thread.name), os.SCHED_IDLE, os.sched_param(0))
        with self.connect() as session:
            session.execute(f"ALTER TABLE {TABLE} WITH speculative_retry = 'NONE'")
            for _ in range(20):
                session.execute(FILTERING)
                session.execute("SELECT count(*) FROM reports.rows")
        super().warm()

    @contextmanager
    def nodes(self, count: int) -> Iterator[None]:
        if not self.pid:
            self.stack.enter_context(scratch(self.work, self.kept / "1"))
            self.stack.enter_context(self.first_node(*MEASURED))
            self.pid = int(run(*self.script("pids")))
            self.warm()
        if count == 2 and not (self.work / "node2").exists():
            self.nodetool("setstreamthroughput", "--entire-sstable-throughput", 0)
            starter = self.stack.enter_context(self.second_node())
            until(lambda: not running(starter), "the second node to join", LOAD_SECONDS)
            self.nodetool("setstreamthroughput", "--entire-sstable-throughput", 24)  # the default, in MiB/s
        yield

    @contextmanager
    def repair(self) -> Iterator[Job]:
        tasks: dict[object, int] = {}

        def validated() -> float:
            rows = session.execute("SELECT task_id, kind, progress FROM system_views.sstable_tasks")
            tasks.update({row.task_id: row.progress for row in rows if row.kind == "validation"})
            return sum(tasks.values())

        command = self.script("nodetool", 1, "repair", "--full", KEYSPACE)
        with self.connect() as session, self.spawn("jobs", *OTHER, *command) as process:
            until(lambda: running(process) and validated(), "repair to begin")
            yield Job(validated, lambda: validated() > 0 and running(process))
        for node in 1, 2:
            self.nodetool("stop", "VALIDATION", node=node)

    @contextmanager
    def backup(self) -> Iterator[Job]:
        """The copy runs on the measured core, as an agent on the node would."""
        self.nodetool("snapshot", "-t", "backup", KEYSPACE)
        snapshot = next(self.work.glob(f"node1/data/{KEYSPACE}/large-*/snapshots/backup"))
        with (scratch(self.remote / "backup") as target,
              self.spawn("jobs", *MEASURED, "cp", "-r", snapshot, target) as cp):
            yield Job(lambda: size(target), lambda: running(cp))
        self.nodetool("clearsnapshot", "-t", "backup")

    @contextmanager
    def first_scan(self) -> Iterator[Job]:
        """Counts the rows range by range, because a single statement would time out."""
        counts: list[int] = []
        stop, step = threading.Event(), 1 << 56

        def scan() -> None:
            for low in range(-1 << 63, 1 << 63, step):
                if not stop.is_set():
                    where = f"token(id) >= {low} AND token(id) <= {low + step - 1}"
                    counts.append(session.execute(f"SELECT count(*) FROM {TABLE} WHERE {where}").one()[0])

        with self.connect() as session, ThreadPoolExecutor() as pool:
            scanner = pool.submit(scan)
            try:
                yield Job(lambda: sum(counts) * ROW_BYTES, lambda: not scanner.done())
            finally:
                stop.set()
            scanner.result()

    @contextmanager
    def join(self) -> Iterator[Job]:
        def received() -> float:
            return size(self.work / "node2" / "data" / KEYSPACE)
        with self.second_node() as starter:
            until(lambda: running(starter) and received(), "streaming to begin")
            yield Job(received, lambda: running(starter))
        until(lambda: self.second not in self.nodetool("status"), "the cluster to forget the joining node")
