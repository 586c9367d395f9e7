"""Starts nodes, fills them from DuckDB, and compares their answers with DuckDB's. Used by the scripts beside it."""
import contextlib
import json
import math
import os
import subprocess
import sys
import time
import urllib.request
from collections import defaultdict
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from decimal import Decimal
from functools import partial
from pathlib import Path
from typing import Any, Self

import duckdb
import psycopg

Row = Sequence[Any]
Duck = duckdb.DuckDBPyConnection
Postgres = psycopg.Connection[tuple[Any, ...]]

DIRECT = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def run(*command: object) -> str:
    done = subprocess.run([str(c) for c in command], capture_output=True, text=True, check=False)
    assert done.returncode == 0, (command, done.stdout, done.stderr)
    return done.stdout


def progress(message: str) -> None:
    print(time.strftime("%H:%M:%S"), message, file=sys.stderr)


def until(check: Callable[[], object], what: str, seconds: float = 120) -> None:
    end = time.time() + seconds
    while time.time() < end:
        with contextlib.suppress(psycopg.Error, AssertionError):
            if check():
                return
        time.sleep(0.1)
    sys.exit(f"gave up waiting for {what}")


def cpu_seconds(pid: int) -> float:
    """The CPU time of a process so far. Linux only."""
    user, system = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[11:13]
    return (int(user) + int(system)) / os.sysconf("SC_CLK_TCK")


def open_duck(path: object = ":memory:") -> Duck:
    """Returns DuckDB with PostgreSQL's integer division and order of NULLs."""
    db = duckdb.connect(str(path), config={"autoinstall_known_extensions": False})
    db.execute("SET integer_division = true")
    db.execute("SET default_null_order = 'nulls_last_on_asc_first_on_desc'")
    db.execute("SET enable_progress_bar = false")
    return db


@dataclass
class Cluster:
    """Nodes on loopback addresses. They run inside a with block, and keep their data and logs in folder."""

    binary: str
    folder: Path
    net: str
    size: int = 1
    flags: Sequence[str] = ()
    environment: dict[str, str] = field(default_factory=dict)
    processes: list[subprocess.Popen[bytes]] = field(default_factory=list)

    @property
    def hosts(self) -> list[str]:
        return [f"{self.net}{i + 1}" for i in range(self.size)]

    def __enter__(self) -> Self:
        try:
            self.start()
        except BaseException:
            self.stop()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def start(self) -> None:
        self.folder.mkdir(parents=True, exist_ok=True)
        join = ["--join", ",".join(self.hosts)] if self.size > 1 else []
        for host in self.hosts:
            command = [self.binary, "start", "--listen", host, "--data", str(self.folder / host), "--postgres-port", "5432"]
            with open(self.folder / f"{host}.log", "a") as log:
                self.processes.append(subprocess.Popen(
                    [*command, *join, *self.flags], stdout=log, stderr=subprocess.STDOUT, env=os.environ | self.environment))
        for host in self.hosts:
            until(partial(self.all_up, host), f"the nodes to start; their logs are in {self.folder}")

    def all_up(self, host: str) -> bool:
        nodes = json.loads(run(self.binary, "status", host, "--json"))["nodes"]
        psycopg.connect(host=host).close()
        return [n["state"] for n in nodes] == ["up"] * self.size

    def stop(self) -> None:
        for process in self.processes:
            process.terminate()
        while self.processes:
            self.processes.pop().wait()

    def connect(self, keyspace: str | None = None) -> Postgres:
        return psycopg.connect(host=self.hosts[0], dbname=keyspace, autocommit=True)

    def load(self, db: Duck, keyspace: str, keys: dict[str, str], copies: int = 1) -> None:
        """Copies all of DuckDB's tables. A table that keys doesn't name has its first column as its primary key."""
        replication = {"class": "SimpleStrategy", "replication_factor": copies}
        rows = self.folder / "rows.parquet"
        with self.connect() as c:
            c.execute(f"CREATE KEYSPACE {keyspace} WITH replication = {replication}")
            for (table,) in db.sql("SHOW TABLES").fetchall():
                columns = [(name, kind.split("(")[0].replace("INTEGER", "int"))
                           for name, kind, *_ in db.sql(f"DESCRIBE {table}").fetchall()]
                definitions = ", ".join(map(" ".join, columns))
                c.execute(f"CREATE TABLE {keyspace}.{table} ({definitions}, PRIMARY KEY ({keys.get(table, columns[0][0])}))")
                db.execute(f"COPY {table} TO '{rows}'")
                run(self.binary, "load", rows, "--table", f"{keyspace}.{table}", self.hosts[0])
                rows.unlink()

    def cpu_seconds(self) -> list[float]:
        """The CPU time of each node so far. Linux only."""
        return [cpu_seconds(p.pid) for p in self.processes]

    def metrics(self) -> defaultdict[str, float]:
        """The sums of the nodes' metrics, by their names and labels without the prefix nodedb_."""
        sums = defaultdict[str, float](float)
        for host in self.hosts:
            with DIRECT.open(f"http://{host}:8181/metrics", timeout=60) as page:
                for line in page.read().decode().splitlines():
                    if line.startswith("nodedb_"):
                        name, _, value = line.removeprefix("nodedb_").rpartition(" ")
                        sums[name] += float(value)
        return sums

    def peak_mib(self) -> int:
        """The highest resident memory of the first node so far. Linux only."""
        return int(Path(f"/proc/{self.processes[0].pid}/status").read_text().partition("VmHWM:")[2].split()[0]) >> 10


def same_value(a: Any, b: Any) -> bool:
    """DuckDB divides and averages decimals as floats, so only its floats are compared with a tolerance."""
    if isinstance(b, float) and isinstance(a, (int, float, Decimal)):
        return math.isclose(a, b, rel_tol=1e-9, abs_tol=1e-12)
    if isinstance(a, datetime) and isinstance(b, datetime) and b.tzinfo is None:  # CQL's timestamps have a zone
        a = a.astimezone(UTC).replace(tzinfo=None) if a.tzinfo else a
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
