"""The servers of the benchmarks of time series. Each listens on loopback only, with its telemetry off."""
import contextlib
import http.client
import json
import os
import shutil
import subprocess
import sys
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, Self
from urllib.parse import urlencode


def cpu_seconds(pid: int) -> float:
    """User and system time of all threads of a process, by Linux's clock for it."""
    return time.clock_gettime((~pid << 3) | 2)


def size_of(files: Sequence[Path]) -> int:
    return sum(min(s.st_size, s.st_blocks * 512) for s in (f.stat() for f in files if f.is_file()))


def until(check: Callable[[], object], what: str, seconds: float = 120) -> None:
    end = time.time() + seconds
    while time.time() < end:
        with contextlib.suppress(OSError, AssertionError, http.client.HTTPException):
            if check():
                return
        time.sleep(0.1)
    sys.exit(f"gave up waiting for {what}")


class Server(ABC):
    """A running system. It runs inside a with block, which removes its folder at the end."""

    name: str
    port: int

    def __init__(self, folder: Path, net: str) -> None:
        self.folder, self.net, self.host = folder / self.name, net, f"{net}1"
        self.idle_share = 0.0
        self.processes: list[subprocess.Popen[bytes]] = []
        self.connection: http.client.HTTPConnection | None = None

    def __enter__(self) -> Self:
        self.folder.mkdir(parents=True)
        try:
            self.start()
        except BaseException:
            self.stop()
            raise
        return self

    def __exit__(self, failure: object, *_: object) -> None:
        self.stop()
        if failure:
            print(*(log.read_text()[-2000:] for log in self.folder.glob("*.log")), file=sys.stderr)
        shutil.rmtree(self.folder)

    def stop(self) -> None:
        for process in self.processes:
            process.terminate()
        while self.processes:
            self.processes.pop().wait()

    def spawn(self, *command: object) -> None:
        with open(self.folder / f"{len(self.processes)}.log", "w") as log:
            self.processes.append(subprocess.Popen([str(c) for c in command], stdout=log, stderr=subprocess.STDOUT))

    def request(self, path: str, body: bytes | None = None, kind: str = "text/plain", encoding: str = "identity") -> bytes:
        connection, self.connection = self.connection or http.client.HTTPConnection(self.host, self.port, timeout=300), None
        connection.request("GET" if body is None else "POST", path, body, {"Content-Type": kind, "Content-Encoding": encoding})
        response = connection.getresponse()
        text = response.read()
        assert response.status < 300, (self.name, path, response.status, text[:500])
        self.connection = connection
        return text

    def cpu(self) -> float:
        return sum(cpu_seconds(p.pid) for p in self.processes)

    def peak_mib(self) -> int:
        return int(Path(f"/proc/{self.processes[0].pid}/status").read_text().partition("VmHWM:")[2].split()[0]) >> 10

    def busy(self) -> float:
        """CPU seconds beyond what the system takes when it is idle. Only differences have a meaning."""
        return self.cpu() - self.idle_share * time.monotonic()

    def wait_until_idle(self) -> float:
        """Waits for a second with under 5% of a core for each process, and returns the share of a core in it."""
        for _ in range(120):
            before, clock = self.cpu(), time.monotonic()
            time.sleep(1)
            if (share := (self.cpu() - before) / (time.monotonic() - clock)) < 0.05 * max(1, len(self.processes)):
                return share
        sys.exit(f"{self.name} is still busy two minutes after its last write")

    @abstractmethod
    def start(self) -> None:
        """Does all that is not measured."""

    @abstractmethod
    def settle(self) -> None:
        """Brings the written points into their final form."""

    @abstractmethod
    def stored_bytes(self) -> int: ...


class NodedbServer(Server):
    name, port = "nodedb", 8181

    def __init__(self, folder: Path, net: str, binary: str, flags: Sequence[str], size: int = 1) -> None:
        super().__init__(folder, net)
        self.binary, self.flags = binary, flags
        self.hosts = [f"{net}{i + 1}" for i in range(size)]

    def start(self) -> None:
        join = ["--join", ",".join(self.hosts)] if len(self.hosts) > 1 else []
        for host in self.hosts:  # a short grace period lets the write times go within the run, as they would after a day
            self.spawn(self.binary, "start", "--listen", host, "--data", self.folder / host, "--purge-interval", "2s", *join, *self.flags)
        until(lambda: [n["state"] for n in json.loads(self.request("/v1/ring"))["nodes"]] == ["up"] * len(self.hosts), "nodedb to start")

    def sql(self, text: str) -> bytes:
        return self.request("/v1/query", json.dumps({"cql": text, "language": "sql", "page_size": 10_000}).encode(), "application/json")

    def run(self, *arguments: object) -> str:
        return subprocess.run([self.binary, *map(str, arguments)], check=True, stdout=subprocess.PIPE, text=True).stdout

    def settle(self) -> None:
        for verb in "flush", "compact":
            for host in self.hosts:
                self.run("nodetool", "-h", host, verb)

    def drop_write_times(self, table: str, column: str) -> bool:
        """Lets a table age as if gc_grace_seconds had passed. Reports whether that happened in time."""
        def write_time() -> Any:
            return json.loads(self.sql(f"SELECT writetime({column}) FROM {table} LIMIT 1"))["rows"]

        before, end = write_time(), time.time() + 40
        self.sql(f"ALTER TABLE {table} WITH gc_grace_seconds = 0")
        while write_time() == before and time.time() < end:
            time.sleep(0.5)
        time.sleep(5)  # the sweep follows the horizon
        self.wait_until_idle()
        self.settle()
        return bool(write_time() != before)

    def stored_bytes(self) -> int:
        self.wait_until_idle()  # replaced files are deleted in the background
        return size_of([f for f in (self.folder / self.host).rglob("*") if f.suffix in (".sst", ".blob") and "snapshots" not in f.parts])


class VictoriaServer(Server):
    name, port = "VictoriaMetrics", 8428

    def start(self) -> None:
        self.spawn("victoria-metrics", f"-httpListenAddr={self.host}:{self.port}", f"-storageDataPath={self.folder}/data",
                   "-retentionPeriod=100y", "-search.disableCache", "-memory.allowedBytes=1GB")
        until(lambda: self.request("/health"), "VictoriaMetrics to start")

    def settle(self) -> None:
        self.request("/internal/force_flush")
        self.wait_until_idle()
        self.request("/internal/force_merge")

    def stored_bytes(self) -> int:
        return size_of([f for f in (self.folder / "data").rglob("*") if "cache" not in f.parts])


class QuestDBServer(Server):
    name, port = "QuestDB", 9000
    pools = "shared", "shared.network", "shared.query", "shared.write", "wal.apply", "mat.view.refresh", "export", "view.compiler"

    def start(self) -> None:
        settings = [f"http.net.bind.to={self.host}:{self.port}", "http.min.enabled=false", "pg.enabled=false",
                    "line.tcp.enabled=false", "line.udp.enabled=false", "telemetry.enabled=false", f"cairo.sql.copy.root={self.folder}"]
        for pool in self.pools:  # workers sleep instead of spinning, so that waiting is not counted as work
            settings += [f"{pool}.worker.{s}" for s in ("yield.threshold=1", "nap.threshold=2", "sleep.threshold=30")]
        (self.folder / "conf").mkdir()
        (self.folder / "conf/server.conf").write_text("\n".join(settings) + "\n")
        (self.folder / "conf/log.conf").write_text("writers=stdout\nw.stdout.class=io.questdb.log.LogConsoleWriter\nw.stdout.level=ERROR\n")
        self.spawn("java", "-Xmx1g", "-XX:+UseParallelGC", "-p", os.environ["QUESTDB_JAR"], "-m", "io.questdb/io.questdb.ServerMain",
                   "-d", self.folder)
        until(lambda: self.sql("SELECT 1"), "QuestDB to start")

    def sql(self, text: str) -> bytes:
        return self.request("/exec?" + urlencode({"query": text}))

    def wait_for(self, table: str, rows: int) -> None:
        until(lambda: json.loads(self.sql(f"SELECT count() FROM {table}"))["dataset"] == [[rows]], "QuestDB to apply its log")
