"""The systems of the series benchmark. Each listens on loopback only, with its telemetry off."""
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
from datetime import datetime
from pathlib import Path
from typing import Any, Self
from urllib.parse import urlencode

from series_data import START, THRESHOLD, Answer, Data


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


def host_number(name: str) -> int:
    return int(name.removeprefix("host_"))


def seconds_of(text: str) -> int:
    return int(datetime.fromisoformat(text).timestamp())


def answer_of(query: str, rows: list[list[Any]], when: Callable[[Any], int]) -> Answer:
    """Reads the rows of the SQL systems, whose queries have the same columns."""
    if query == "one":
        return {(0, when(at)): float(v) for at, v in rows}
    if query == "last":
        return {(host_number(host), i): float(v) for host, *values in rows for i, v in enumerate(values)}
    if query == "hourly":
        return {(host_number(host), when(at)): float(v) for host, at, v in rows}
    return {(host_number(host), 0): float(v) for host, v in rows}


class System(ABC):
    """A running system with one data set. It runs inside a with block, which removes its folder at the end."""

    name: str
    port: int

    def __init__(self, folder: Path, net: str, data: Data) -> None:
        self.folder, self.net, self.host, self.data = folder / self.name, net, f"{net}1", data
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

    def request(self, path: str, body: bytes | None = None, kind: str = "text/plain") -> bytes:
        connection, self.connection = self.connection or http.client.HTTPConnection(self.host, self.port, timeout=300), None
        connection.request("GET" if body is None else "POST", path, body, {"Content-Type": kind})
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

    def write(self) -> None:
        for body in self.data.lines:
            self.request("/write?db=bench", body)

    @abstractmethod
    def start(self) -> None:
        """Does all that is not measured."""

    @abstractmethod
    def settle(self) -> None:
        """Brings the written points into their final form."""

    @abstractmethod
    def stored_bytes(self) -> int: ...

    @abstractmethod
    def ask(self, query: str, n: int) -> bytes: ...

    @abstractmethod
    def read(self, query: str, text: bytes) -> Answer: ...


class Nodedb(System):
    """The table is the one that line protocol creates, with rollups. For a file to load, its key is the host and the time."""

    name, port = "nodedb", 8181

    def __init__(self, folder: Path, net: str, data: Data, binary: str, flags: Sequence[str], size: int = 1,
                 file: Path | None = None) -> None:
        super().__init__(folder, net, data)
        self.binary, self.flags, self.file = binary, flags, file
        self.hosts = [f"{net}{i + 1}" for i in range(size)]

    def start(self) -> None:
        join = ["--join", ",".join(self.hosts)] if len(self.hosts) > 1 else []
        for host in self.hosts:  # a short grace period lets the write times go within the run, as they would after a day
            self.spawn(self.binary, "start", "--listen", host, "--data", self.folder / host, "--purge-interval", "2s", *join, *self.flags)
        until(lambda: [n["state"] for n in json.loads(self.request("/v1/ring"))["nodes"]] == ["up"] * len(self.hosts), "nodedb to start")
        until(lambda: self.request("/query?q=CREATE+DATABASE+bench", b""), "the keyspace")
        columns = ", ".join(f"{c} bigint" for c in self.data.columns)
        key = ("host text, time timestamp, PRIMARY KEY (host, time)" if self.file else
               "tags frozen<map<text, text>>, time timestamp, time_nanos int, PRIMARY KEY (tags, time, time_nanos)")
        self.sql(f"CREATE TABLE bench.cpu ({columns}, {key}) WITH series = {{'rollup': '1h'}}")

    def write(self) -> None:
        if self.file:
            self.run("load", self.file, "--table", "bench.cpu", "--dates", "time=seconds", self.host)
        else:
            super().write()

    def sql(self, text: str) -> bytes:
        return self.request("/v1/query", json.dumps({"cql": text, "language": "sql", "page_size": 10_000}).encode(), "application/json")

    def run(self, *arguments: object) -> str:
        return subprocess.run([self.binary, *map(str, arguments)], check=True, stdout=subprocess.PIPE, text=True).stdout

    def settle(self) -> None:
        for verb in "flush", "compact":
            for host in self.hosts:
                self.run("nodetool", "-h", host, verb)

    def drop_write_times(self) -> bool:
        """Lets the table age as if gc_grace_seconds had passed. Reports whether that happened in time."""
        def write_time() -> Any:
            return json.loads(self.sql("SELECT writetime(f0) FROM bench.cpu LIMIT 1"))["rows"]

        before, end = write_time(), time.time() + 40
        self.sql("ALTER TABLE bench.cpu WITH gc_grace_seconds = 0")
        while write_time() == before and time.time() < end:
            time.sleep(0.5)
        time.sleep(5)  # the sweep follows the horizon
        self.wait_until_idle()
        self.settle()
        return bool(write_time() != before)

    def stored_bytes(self) -> int:
        self.wait_until_idle()  # replaced files are deleted in the background
        return size_of([f for f in (self.folder / self.host).rglob("*") if f.suffix in (".sst", ".blob") and "snapshots" not in f.parts])

    def count_and_sum(self) -> list[int]:
        return list(json.loads(self.sql("SELECT count(*), sum(f0) FROM bench.cpu c"))["rows"][0].values())

    def ask(self, query: str, n: int) -> bytes:
        host, begin = self.data.some_hour(n)
        return self.sql({
            "one": f"SELECT time_bucket('1m', time), max(f0) FROM bench.cpu WHERE tags['host'] = 'host_{host}' "
                   f"AND time >= to_timestamp({begin}) AND time < to_timestamp({begin + 3600}) GROUP BY 1",
            "last": f"SELECT tags['host'], {', '.join(f'last({c}, time) AS {c}' for c in self.data.columns)} FROM bench.cpu GROUP BY tags",
            "hourly": "SELECT tags['host'], time_bucket('1h', time), avg(f0) FROM bench.cpu GROUP BY tags, 2",
            "threshold": f"SELECT tags['host'], count(*) FROM bench.cpu WHERE f0 > {THRESHOLD} GROUP BY tags",
        }[query])

    def read(self, query: str, text: bytes) -> Answer:
        return answer_of(query, [list(row.values()) for row in json.loads(text)["rows"]], seconds_of)


class Victoria(System):
    """Its windows end at their time and leave their start out, so queries ask for the second before a bucket's end."""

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

    def ask(self, query: str, n: int) -> bytes:
        def over(expression: str, begin: int, end: int, step: int) -> str:
            return "/api/v1/query_range?" + urlencode({"query": expression, "start": begin + step - 1, "end": end - 1, "step": step})

        def at_end(expression: str) -> str:
            return "/api/v1/query?" + urlencode({"query": expression, "time": end - 1})

        (host, begin), end = self.data.some_hour(n), self.data.end
        return self.request({
            "one": over(f'max_over_time(cpu_f0{{host="host_{host}"}}[1m])', begin, begin + 3600, 60),
            "last": at_end('{__name__=~"cpu_.*"}'),
            "hourly": over("avg_over_time(cpu_f0[1h])", START, end, 3600),
            "threshold": at_end(f"count_gt_over_time(cpu_f0[{end - START}s], {THRESHOLD}) > 0"),
        }[query])

    def read(self, query: str, text: bytes) -> Answer:
        answer: Answer = {}
        for series in json.loads(text)["data"]["result"]:
            host = host_number(series["metric"]["host"])
            if query == "one":
                answer |= {(0, at - 59): float(v) for at, v in series["values"]}
            elif query == "hourly":
                answer |= {(host, at - 3599): float(v) for at, v in series["values"]}
            else:
                field = int(series["metric"]["__name__"].removeprefix("cpu_f")) if query == "last" else 0
                answer[host, field] = float(series["value"][1])
        return answer


class QuestDB(System):
    """Its table removes duplicates, as the others do. Its columns are not compressed."""

    name, port = "QuestDB", 9000
    pools = "shared", "shared.network", "shared.query", "shared.write", "wal.apply", "mat.view.refresh", "export", "view.compiler"

    def start(self) -> None:
        settings = [f"http.net.bind.to={self.host}:{self.port}", "http.min.enabled=false", "pg.enabled=false",
                    "line.tcp.enabled=false", "line.udp.enabled=false", "telemetry.enabled=false"]
        for pool in self.pools:  # workers sleep instead of spinning, so that waiting is not counted as work
            settings += [f"{pool}.worker.{s}" for s in ("yield.threshold=1", "nap.threshold=2", "sleep.threshold=30")]
        (self.folder / "conf").mkdir()
        (self.folder / "conf/server.conf").write_text("\n".join(settings) + "\n")
        (self.folder / "conf/log.conf").write_text("writers=stdout\nw.stdout.class=io.questdb.log.LogConsoleWriter\nw.stdout.level=ERROR\n")
        self.spawn("java", "-Xmx1g", "-XX:+UseParallelGC", "-p", os.environ["QUESTDB_JAR"], "-m", "io.questdb/io.questdb.ServerMain",
                   "-d", self.folder)
        until(lambda: self.sql("SELECT 1"), "QuestDB to start")
        columns = ", ".join(f"{c} LONG" for c in self.data.columns)
        for table in "warm", "cpu":
            self.sql(f"CREATE TABLE {table} (host SYMBOL CAPACITY {max(4096, self.data.hosts)}, {columns}, ts TIMESTAMP) "
                     "TIMESTAMP(ts) PARTITION BY DAY WAL DEDUP UPSERT KEYS(ts, host)")
        rows = 0
        for body in self.data.lines[:100]:  # warms Java's compiler
            self.request("/write", body.replace(b"cpu,", b"warm,"))
            rows += body.count(b"\n")
        self.wait_for("warm", rows)

    def sql(self, text: str) -> bytes:
        return self.request("/exec?" + urlencode({"query": text}))

    def wait_for(self, table: str, rows: int) -> None:
        until(lambda: json.loads(self.sql(f"SELECT count() FROM {table}"))["dataset"] == [[rows]], "QuestDB to apply its log")

    def settle(self) -> None:
        self.wait_for("cpu", self.data.rows)

    def stored_bytes(self) -> int:
        return self.data.rows * (4 + 8 + 8 * self.data.fields)

    def ask(self, query: str, n: int) -> bytes:
        host, begin = self.data.some_hour(n)
        return self.sql({
            "one": f"SELECT ts, max(f0) FROM cpu WHERE host = 'host_{host}' AND ts >= {begin}000000 AND ts < {begin + 3600}000000 SAMPLE BY 1m",
            "last": f"SELECT host, {', '.join(self.data.columns)} FROM cpu LATEST ON ts PARTITION BY host",
            "hourly": "SELECT host, ts, avg(f0) FROM cpu SAMPLE BY 1h",
            "threshold": f"SELECT host, count() FROM cpu WHERE f0 > {THRESHOLD}",
        }[query])

    def read(self, query: str, text: bytes) -> Answer:
        return answer_of(query, json.loads(text)["dataset"], seconds_of)


class ClickHouse(System):
    """It runs in this process and has no line protocol, so it reads each request from a CSV file."""

    name = "ClickHouse"

    def start(self) -> None:
        from chdb import session

        self.session = session.Session(str(self.folder / "db"))
        self.files = []
        for i, body in enumerate(self.data.csv()):
            self.files.append(self.folder / f"{i}.csv")
            self.files[-1].write_bytes(body)
        columns = ", ".join(f"{c} Int64 CODEC(Delta, ZSTD)" for c in self.data.columns)
        for statement in ("CREATE DATABASE bench", "USE bench", "SET use_query_condition_cache = 0"):
            self.sql(statement)
        self.sql(f"CREATE TABLE cpu (host LowCardinality(String), {columns}, ts DateTime('UTC') CODEC(DoubleDelta, ZSTD)) "
                 "ENGINE MergeTree ORDER BY (host, ts)")

    def stop(self) -> None:
        if hasattr(self, "session"):
            self.session.close()

    def sql(self, text: str) -> bytes:
        return bytes(self.session.query(text, "JSONCompact").bytes())

    def cpu(self) -> float:
        return cpu_seconds(os.getpid())

    def write(self) -> None:
        for file in self.files:
            self.sql(f"INSERT INTO cpu FROM INFILE '{file}' FORMAT CSV")

    def settle(self) -> None:
        self.sql("OPTIMIZE TABLE cpu FINAL")

    def stored_bytes(self) -> int:
        return int(json.loads(self.sql("SELECT sum(bytes_on_disk) FROM system.parts WHERE active AND table = 'cpu'"))["data"][0][0])

    def ask(self, query: str, n: int) -> bytes:
        host, begin = self.data.some_hour(n)
        return self.sql({
            "one": f"SELECT toUnixTimestamp(toStartOfMinute(ts)) m, max(f0) FROM cpu WHERE host = 'host_{host}' "
                   f"AND ts >= {begin} AND ts < {begin + 3600} GROUP BY m",
            "last": f"SELECT host, {', '.join(self.data.columns)} FROM cpu WHERE (host, ts) IN (SELECT host, max(ts) FROM cpu GROUP BY host)",
            "hourly": "SELECT host, toUnixTimestamp(toStartOfHour(ts)) h, avg(f0) FROM cpu GROUP BY host, h",
            "threshold": f"SELECT host, count() FROM cpu WHERE f0 > {THRESHOLD} GROUP BY host",
        }[query])

    def read(self, query: str, text: bytes) -> Answer:
        return answer_of(query, json.loads(text)["data"], int)
