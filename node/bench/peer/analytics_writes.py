"""Makes random changes to tables on nodes, and repeats them in DuckDB. Used by analytics_live.py."""
import contextlib
import itertools
import random
import socket
import struct
import tempfile
import threading
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from datetime import date
from typing import Any, NamedTuple

from nodes import Duck

STARTUP, PREPARE, EXECUTE, ERROR = 1, 9, 10, 0
LOCAL_QUORUM, WITH_VALUES_AND_TIMESTAMP = 6, 0x21
HEADER = struct.Struct(">BBhBi")
IN_FLIGHT = 256
TICK_SECONDS = 0.01
TEMPLATES = 10_000

Write = tuple[str, list[bytes]]  # a statement and its encoded values


class Cql:
    """A client that only writes. A driver in Python would take the CPU from the nodes."""

    def __init__(self, host: str) -> None:
        self.socket = socket.create_connection((host, 9042), timeout=60)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.answers = self.socket.makefile("rb")
        self.prepared: dict[str, bytes] = {}
        self.timestamp = 0
        self._exchange(STARTUP, [b"\x00\x01\x00\x0bCQL_VERSION\x00\x053.0.0"])

    def close(self) -> None:
        self.answers.close()
        self.socket.close()

    def write(self, writes: Sequence[Write]) -> None:
        """Sends each write as a request of its own, and waits for all. Their timestamps keep them in order."""
        for first in range(0, len(writes), IN_FLIGHT):
            self._exchange(EXECUTE, [self._request(*write) for write in writes[first:first + IN_FLIGHT]])

    def _request(self, statement: str, values: list[bytes]) -> bytes:
        if statement not in self.prepared:
            answer = self._exchange(PREPARE, [encode("VARCHAR", statement)])
            self.prepared[statement] = answer[4:6 + int.from_bytes(answer[4:6])]
        self.timestamp = max(self.timestamp + 1, time.time_ns() // 1000)
        options = struct.pack(">HBH", LOCAL_QUORUM, WITH_VALUES_AND_TIMESTAMP, len(values))
        return b"".join([self.prepared[statement], options, *values, self.timestamp.to_bytes(8)])

    def _exchange(self, opcode: int, bodies: list[bytes]) -> bytes:
        """Returns the last answer."""
        self.socket.sendall(b"".join(HEADER.pack(4, 0, i, opcode, len(body)) + body for i, body in enumerate(bodies)))
        answer = b""
        for _ in bodies:
            *_, kind, size = HEADER.unpack(self.answers.read(HEADER.size))
            answer = self.answers.read(size)
            if kind == ERROR:
                raise RuntimeError(f"a write failed: {answer[6:].decode(errors='replace')}")
        return answer


def encode(kind: str, value: Any) -> bytes:
    """Returns a value of one of DuckDB's types as a bind parameter of CQL."""
    if kind == "VARCHAR":
        data = value.encode()
    elif kind == "DATE":
        data = ((value - date(1970, 1, 1)).days + (1 << 31)).to_bytes(4)
    elif kind.startswith("DECIMAL"):
        scale = -value.as_tuple().exponent
        digits = int(value.scaleb(scale))
        data = scale.to_bytes(4) + digits.to_bytes(digits.bit_length() // 8 + 1, signed=True)
    else:
        data = value.to_bytes({"INTEGER": 4, "BIGINT": 8}[kind], signed=True)
    return len(data).to_bytes(4) + bytes(data)


@dataclass
class Table:
    """A table whose primary key has one or two integer columns."""

    name: str
    key: list[str]
    updated: str  # the column that updates set


class Change(NamedTuple):
    kind: str
    key: int  # 32 bits for each column
    template: int


class Changes:
    """The random changes of one table. New values come from templates, which are a sample of its rows."""

    def __init__(self, db: Duck, table: Table) -> None:
        self.db, self.table, self.random = db, table, random.Random(table.name)
        self.log: list[Change] = []
        name, key = table.name, table.key
        self.types = {column: kind for column, kind, *_ in db.sql(f"DESCRIBE {name}").fetchall()}
        self.others = [table.updated, *(c for c in self.types if c not in (*key, table.updated))]
        packed = key[0] if len(key) == 1 else f"({key[0]}::BIGINT << 32) + {key[1]}"
        keys, highest = db.sql(f"SELECT list({packed}), max({key[-1]}) FROM {name}").fetchall()[0]
        self.keys: list[int] = sorted(keys)
        self.unused = itertools.count(highest + 1)
        db.execute(f"""CREATE OR REPLACE TEMP TABLE templates_{name} AS
                       SELECT row_number() OVER () - 1 AS template, {", ".join(self.others)}
                       FROM (FROM {name} ORDER BY hash({packed}) LIMIT {TEMPLATES})""")
        self.templates = [[encode(self.types[c], value) for c, value in zip(self.others, row[1:], strict=True)]
                          for row in db.sql(f"FROM templates_{name} ORDER BY template").fetchall()]
        where, columns = " AND ".join(f"{c} = ?" for c in key), self.others + key
        self.statements = {  # Each has its number of values before the key.
            "insert": (f"INSERT INTO bench.{name} ({', '.join(columns)}) VALUES ({', '.join('?' * len(columns))})",
                       len(self.others)),
            "update": (f"UPDATE bench.{name} SET {table.updated} = ? WHERE {where}", 1),
            "delete": (f"DELETE FROM bench.{name} WHERE {where}", 0)}

    def draw(self, kind: str = "", among: int = 0) -> Write:
        """Returns the next change. By default, it is of any kind, and among all rows."""
        kind = kind or self.random.choice(("insert", "update", "delete"))
        place = self.random.randrange(among or len(self.keys))
        key, template = self.keys[place], self.random.randrange(len(self.templates))
        if kind == "insert":  # With a clustering column, the row joins a random partition.
            key = (key >> 32 << 32) + next(self.unused)
            self.keys.append(key)
        elif kind == "delete":
            self.keys[place] = self.keys[-1]
            self.keys.pop()
        self.log.append(Change(kind, key, template))
        statement, values = self.statements[kind]
        encoded = [encode(self.types[c], part) for c, part in zip(self.table.key, self._parts(key), strict=True)]
        return statement, self.templates[template][:values] + encoded

    def take(self) -> list[Change]:
        """Returns the changes since the last call."""
        log, self.log = self.log, []
        return log

    def replay(self, log: list[Change]) -> None:
        """Applies changes to DuckDB. No key is used again after its deletion, so one statement for each kind will do."""
        name, key, updated = self.table.name, self.table.key, self.table.updated
        with tempfile.NamedTemporaryFile("w") as file:
            print("kind", *key, "template", sep=",", file=file)
            for c in {(c.kind, c.key): c for c in log}.values():
                print(c.kind, *self._parts(c.key), c.template, sep=",", file=file)
            file.flush()
            self.db.execute(f"""CREATE OR REPLACE TEMP TABLE changes AS
                                FROM read_csv('{file.name}') JOIN templates_{name} USING (template)""")
        same = " AND ".join(f"{name}.{c} = changes.{c}" for c in key)
        self.db.execute(f"""
            INSERT INTO {name} BY NAME SELECT * EXCLUDE (kind, template) FROM changes WHERE kind = 'insert';
            UPDATE {name} SET {updated} = changes.{updated} FROM changes WHERE kind = 'update' AND {same};
            DELETE FROM {name} USING changes WHERE kind = 'delete' AND {same}""")

    def _parts(self, key: int) -> tuple[int, ...]:
        return divmod(key, 1 << 32)[-len(self.table.key):]


@dataclass
class Writer:
    """Changes tables in proportion to their sizes. Each host gets every write."""

    hosts: list[str]
    tables: list[Changes]
    rate: int
    done: int = 0

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        stop = threading.Event()
        with contextlib.ExitStack() as stack, ThreadPoolExecutor() as pool:
            clients = [stack.enter_context(contextlib.closing(Cql(host))) for host in self.hosts]
            writing = pool.submit(self._write, clients, stop)
            try:
                yield
            finally:
                stop.set()
            writing.result()

    def _write(self, clients: list[Cql], stop: threading.Event) -> None:
        choice, sizes = random.Random(self.done), [len(t.keys) for t in self.tables]
        begun = time.monotonic() - self.done / self.rate
        while not stop.is_set():
            now = time.monotonic()
            due = min(int((now - begun) * self.rate) - self.done, self.rate)
            writes = [table.draw() for table in choice.choices(self.tables, sizes, k=due)]
            for client in choice.sample(clients, len(clients)):
                client.write(writes)
            self.done += len(writes)
            stop.wait(now + TICK_SECONDS - time.monotonic())
