"""What the systems of the series benchmark are sent and asked."""
import json
import os
from abc import abstractmethod
from collections.abc import Callable, Sequence
from datetime import datetime
from pathlib import Path
from typing import Any, Self
from urllib.parse import urlencode

from series_data import START, THRESHOLD, Answer, Data
from series_servers import (
    NodedbServer,
    QuestDBServer,
    Server,
    VictoriaServer,
    cpu_seconds,
    until,
)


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


class System(Server):
    """A running system with the points of one Data, which is set before it starts."""

    data: Data

    def having(self, data: Data) -> Self:
        self.data = data
        return self

    def write(self) -> None:
        for body in self.data.lines:
            self.request("/write?db=bench", body)

    @abstractmethod
    def ask(self, query: str, n: int) -> bytes: ...

    @abstractmethod
    def read(self, query: str, text: bytes) -> Answer: ...


class Nodedb(NodedbServer, System):
    """The table is the one that line protocol creates, with rollups. For a file to load, its key is the host and the time."""

    def __init__(self, folder: Path, net: str, data: Data, binary: str, flags: Sequence[str], size: int = 1,
                 file: Path | None = None) -> None:
        super().__init__(folder, net, binary, flags, size)
        self.data, self.file = data, file

    def start(self) -> None:
        super().start()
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


class Victoria(VictoriaServer, System):
    """Its windows end at their time and leave their start out, so queries ask for the second before a bucket's end."""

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


class QuestDB(QuestDBServer, System):
    """Its table removes duplicates, as the others do. Its columns are not compressed."""

    def start(self) -> None:
        super().start()
        columns = ", ".join(f"{c} LONG" for c in self.data.columns)
        for table in "warm", "cpu":
            self.sql(f"CREATE TABLE {table} (host SYMBOL CAPACITY {max(4096, self.data.hosts)}, {columns}, ts TIMESTAMP) "
                     "TIMESTAMP(ts) PARTITION BY DAY WAL DEDUP UPSERT KEYS(ts, host)")
        rows = 0
        for body in self.data.lines[:100]:  # warms Java's compiler
            self.request("/write", body.replace(b"cpu,", b"warm,"))
            rows += body.count(b"\n")
        self.wait_for("warm", rows)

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
