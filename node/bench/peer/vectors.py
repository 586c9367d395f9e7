"""Measures vector search in nodedb, hnswlib and pgvector. The script vectors beside it runs this.

Each system loads the same vectors, builds its index, and answers the same queries for the 10 nearest by cosine, one at
a time. The queries are not in the table. nodedb runs with its defaults. The peers build with m=16 and their default
ef_construction, and search with the smallest ef that reaches the target recall. CPU is that of the server alone.
"""
import argparse
import contextlib
import importlib.util
import json
import os
import shutil
import signal
import socket
import struct
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import Protocol

import numpy as np
import psycopg
from numpy.typing import NDArray

Vectors = NDArray[np.float32]
Ids = NDArray[np.int64]

NEIGHBOURS = 10
TARGET = 0.95
EFFORTS = [10, 14, 20, 28, 40, 50, 64, 80, 100, 128, 160, 200, 256, 320, 400, 512, 640, 800, 1000]
CHUNK = 20_000


def normalize(vectors: Vectors) -> Vectors:
    vectors /= np.linalg.norm(vectors, axis=1, keepdims=True)
    return vectors


def generate(rows: int, dimensions: int = 384, factors: int = 48) -> Vectors:
    """Returns vectors on a curved manifold, without clusters.

    Gaussian factors of falling weight pass through a random layer of ReLUs and a random projection. A common offset
    and noise in all dimensions are added. A graph needs a larger ef here than for sentence embeddings, so check a
    result with --embeddings as well.
    """
    rng = np.random.default_rng(1)

    def gaussian(*shape: int) -> Vectors:
        return rng.standard_normal(shape, dtype=np.float32)
    weights = np.arange(1, factors + 1, dtype=np.float32) ** -0.2
    first = gaussian(factors, 512) * (weights / np.linalg.norm(weights))[:, None]
    second, offset = gaussian(512, dimensions), normalize(gaussian(1, dimensions))
    out = np.empty((rows, dimensions), np.float32)
    for at in range(0, rows, CHUNK):
        n = min(CHUNK, rows - at)
        part = normalize(np.maximum(gaussian(n, factors) @ first - 1, 0) @ second + offset)
        noise = rng.random((n, dimensions), dtype=np.float32) - 0.5
        out[at:at + n] = normalize(part + noise * (1 / dimensions ** 0.5))
    return out


def true_neighbours(vectors: Vectors, queries: Vectors) -> Ids:
    ids, scores = [], []
    for at in range(0, len(vectors), CHUNK):
        part = queries @ vectors[at:at + CHUNK].T
        best = np.argpartition(part, -min(NEIGHBOURS, part.shape[1]))[:, -NEIGHBOURS:]
        ids.append(best + at)
        scores.append(np.take_along_axis(part, best, 1))
    return np.take_along_axis(np.hstack(ids), np.argsort(np.hstack(scores))[:, -NEIGHBOURS:], 1)


def cpu_of(pid: int) -> float:
    with open(f"/proc/{pid}/stat") as f:
        fields = f.read().rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def until(check: Callable[[], object], seconds: float, what: str) -> None:
    end = time.time() + seconds
    while time.time() < end:
        with contextlib.suppress(ConnectionRefusedError):
            if check():
                return
        time.sleep(0.5)
    sys.exit(f"gave up waiting for {what}")


class System(Protocol):
    efforts: list[int]

    def cpu(self) -> float: ...
    def build(self, vectors: Vectors) -> None: ...
    def replace(self, ids: Ids, vectors: Vectors) -> None: ...
    def search(self, queries: Vectors, effort: int) -> list[list[int]]: ...


class Cql:
    """As much of CQL's protocol as this needs. A driver would take minutes to encode a million vectors."""

    def __init__(self, host: str) -> None:
        self.socket = socket.create_connection((host, 9042))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.input = self.socket.makefile("rb")
        self.call(1, b"\0\1\0\x0bCQL_VERSION\0\x053.0.0")

    @staticmethod
    def frame(opcode: int, body: bytes, stream: int = 0) -> bytes:
        return struct.pack(">BBhBi", 4, 0, stream, opcode, len(body)) + body

    def receive(self) -> bytes:
        _, flags, _, opcode, size = struct.unpack(">BBhBi", self.input.read(9))
        body = self.input.read(size)
        assert opcode != 0 and flags == 0, body
        return body

    def call(self, opcode: int, body: bytes) -> bytes:
        self.socket.sendall(self.frame(opcode, body))
        return self.receive()

    def query(self, text: str) -> bytes:
        return self.call(7, struct.pack(">i", len(text)) + text.encode() + b"\0\1\0")

    def prepare(self, text: str) -> bytes:
        """Returns how an EXECUTE at ONE begins, with values and without metadata."""
        body = self.call(9, struct.pack(">i", len(text)) + text.encode())
        return body[4:6 + int.from_bytes(body[4:6], "big")] + b"\0\1\3" + struct.pack(">h", text.count("?"))


def value(vector: Vectors) -> bytes:
    return struct.pack(">i", vector.nbytes) + vector.astype(">f4").tobytes()


class Nodedb:
    def __init__(self, args: argparse.Namespace, stack: contextlib.ExitStack) -> None:
        self.efforts = [0]
        self.args, self.stack = args, stack
        self.start()

    def start(self) -> None:
        command = [self.args.binary, "start", "--listen", self.args.host, "--data", "nodedb", *self.args.flags.split()]
        with open("nodedb.log", "a") as log:
            self.node = subprocess.Popen(command, stdout=log, stderr=subprocess.STDOUT)
        self.stack.callback(self.node.wait)
        self.stack.callback(self.node.kill)
        until(self.connect, 120, "the node")

    def connect(self) -> bool:
        self.cql = Cql(self.args.host)
        return True

    def restart(self) -> None:
        self.node.kill()
        self.node.wait()
        self.start()

    def cpu(self) -> float:
        return cpu_of(self.node.pid)

    def settle(self) -> None:
        """Waits for the compactions, whose CPU belongs to the writes."""
        def idle() -> bool:
            before = self.cpu()
            time.sleep(2)
            return self.cpu() - before < 0.05
        until(idle, 600, "an idle node")

    def build(self, vectors: Vectors) -> None:
        self.cql.query("CREATE KEYSPACE b WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}")
        self.cql.query(f"CREATE TABLE b.t (id bigint PRIMARY KEY, v vector<float, {vectors.shape[1]}>)")
        self.replace(np.arange(len(vectors)), vectors)
        print(f"nodedb: loading alone took {self.cpu():.0f} s of CPU")
        self.cql.query("CREATE INDEX ON b.t (v) USING 'sai' WITH OPTIONS = {'exact_rows': '0'}")
        built = "SELECT built FROM system_views.index_builds WHERE keyspace_name = 'b'"
        until(lambda: self.cql.query(built).endswith(b"\0\0\0\1\1"), 3600, "the index")
        self.settle()

    def replace(self, ids: Ids, vectors: Vectors) -> None:
        insert, window = self.cql.prepare("INSERT INTO b.t (id, v) VALUES (?, ?)"), 256
        for at in range(0, len(ids), window):
            rows = list(zip(ids[at:at + window].tolist(), vectors[at:at + window], strict=True))
            self.cql.socket.sendall(b"".join(
                Cql.frame(10, insert + struct.pack(">iq", 8, i) + value(v), n) for n, (i, v) in enumerate(rows)))
            for _ in rows:
                self.cql.receive()
        self.settle()

    def search(self, queries: Vectors, effort: int) -> list[list[int]]:
        select = self.cql.prepare(f"SELECT id FROM b.t ORDER BY v ANN OF ? LIMIT {NEIGHBOURS}")
        return [[i for _, i in struct.iter_unpack(">iq", self.cql.call(10, select + value(q))[16:])] for q in queries]


def kept_path(args: argparse.Namespace, name: str) -> str:
    """Returns where a peer's index stays between runs, or "" if it doesn't."""
    source = os.path.basename(args.embeddings or "generated")
    return os.path.join(args.keep, f"{name}-{source}-{args.queries}-{args.rows}") if args.keep else ""


class Hnswlib:
    def __init__(self, args: argparse.Namespace, stack: contextlib.ExitStack) -> None:
        self.efforts = EFFORTS
        self.kept = kept_path(args, "hnswlib")

    def cpu(self) -> float:
        return time.process_time()

    def build(self, vectors: Vectors) -> None:
        import hnswlib

        self.index = hnswlib.Index("cosine", vectors.shape[1])
        if self.kept and os.path.exists(self.kept):
            self.index.load_index(self.kept)
            return
        self.index.init_index(len(vectors))
        self.index.add_items(vectors)
        if self.kept:
            self.index.save_index(self.kept + ".part")
            os.rename(self.kept + ".part", self.kept)

    def replace(self, ids: Ids, vectors: Vectors) -> None:
        self.index.add_items(vectors, ids)

    def search(self, queries: Vectors, effort: int) -> list[list[int]]:
        self.index.set_ef(effort)
        found: list[list[int]] = self.index.knn_query(queries, NEIGHBOURS, num_threads=1)[0].tolist()
        return found


class Pgvector:
    """Runs on a Unix socket only, with the whole index in shared buffers, and with one process for all work."""

    def __init__(self, args: argparse.Namespace, stack: contextlib.ExitStack) -> None:
        self.efforts = EFFORTS
        home = kept_path(args, "pgvector") or stack.enter_context(tempfile.TemporaryDirectory())
        os.makedirs(home, exist_ok=True)
        user = "nobody" if os.getuid() == 0 else None  # PostgreSQL refuses to run as root
        if user:
            shutil.chown(home, user)

        def run(program: str, *arguments: str) -> None:
            command = [os.path.join(args.postgres, program), "-D", f"{home}/data", *arguments]
            subprocess.run(command, user=user, cwd=home, check=True, stdout=subprocess.DEVNULL)
        if not os.path.exists(f"{home}/data"):
            run("initdb", "-U", "bench", "--no-sync")
        megabytes = 128 + args.rows // 200
        run("pg_ctl", "start", "-l", "log", "-o", f"-c listen_addresses= -k {home} -c shared_buffers={megabytes}MB"
            f" -c maintenance_work_mem={megabytes}MB -c max_parallel_maintenance_workers=0 -c autovacuum=off")
        stack.callback(run, "pg_ctl", "stop", "-m", "fast", "-t", "600")
        self.db = stack.enter_context(psycopg.connect(host=home, user="bench", dbname="postgres", autocommit=True))

    def cpu(self) -> float:
        return cpu_of(self.db.info.backend_pid)

    @staticmethod
    def binary(vector: Vectors) -> bytes:
        return struct.pack(">hh", len(vector), 0) + vector.astype(">f4").tobytes()

    def copy(self, table: str, ids: Ids, vectors: Vectors) -> None:
        self.db.execute(f"CREATE UNLOGGED TABLE {table} (id bigint PRIMARY KEY, v vector({vectors.shape[1]}))")
        with self.db.cursor().copy(f"COPY {table} FROM STDIN (FORMAT binary)") as copy:
            copy.set_types(["int8", "bytea"])
            for i, vector in zip(ids.tolist(), vectors, strict=True):
                copy.write_row((i, self.binary(vector)))

    def build(self, vectors: Vectors) -> None:
        if self.db.execute("SELECT to_regclass('nearest')").fetchone() == (None,):
            self.db.execute("CREATE EXTENSION IF NOT EXISTS vector")
            self.db.execute("DROP TABLE IF EXISTS t")
            self.copy("t", np.arange(len(vectors)), vectors)
            self.db.execute("CREATE INDEX nearest ON t USING hnsw (v vector_cosine_ops)")
        self.db.execute("SET enable_seqscan = off")

    def replace(self, ids: Ids, vectors: Vectors) -> None:
        self.copy("fresh", ids, vectors)
        self.db.execute("UPDATE t SET v = fresh.v FROM fresh WHERE t.id = fresh.id")

    def search(self, queries: Vectors, effort: int) -> list[list[int]]:
        self.db.execute(f"SET hnsw.ef_search = {effort}")
        self.db.pgconn.prepare(b"", f"SELECT id FROM t ORDER BY v <=> $1 LIMIT {NEIGHBOURS}".encode())
        results = (self.db.pgconn.exec_prepared(b"", [self.binary(q)], [1]) for q in queries)
        return [[int(r.get_value(i, 0) or -1) for i in range(r.ntuples)] for r in results]


SYSTEMS: dict[str, Callable[[argparse.Namespace, contextlib.ExitStack], System]] = {
    "nodedb": Nodedb, "hnswlib": Hnswlib, "pgvector": Pgvector}


def measure(name: str, system: System, queries: Vectors, truth: Ids) -> dict[str, float]:
    """Prints and returns the recall and the CPU a query. The pass that finds the recall also warms the caches."""
    for effort in system.efforts:
        before = system.cpu()
        found = system.search(queries, effort)
        first = system.cpu() - before
        recall = sum(len(set(a) & set(b)) for a, b in zip(found, truth.tolist(), strict=True)) / truth.size
        if recall >= TARGET:
            break
    before, count = system.cpu(), 0
    while system.cpu() - before < 2:
        count += len(system.search(queries, effort))
    each = 1000 * (system.cpu() - before) / count
    print(f"{name}: recall {recall:.3f}, {each:.2f} ms of CPU a query ({1000 * first / len(queries):.2f} in the first"
          f" pass)" + (f", ef {effort}" if effort else ""))
    return {"recall": recall, "query_ms": each}


def timed(what: str, system: System, work: Callable[..., None], *arguments: object) -> float:
    """Prints and returns the CPU seconds that the work takes."""
    before = system.cpu()
    work(*arguments)
    seconds = system.cpu() - before
    print(f"{what} took {seconds:.0f} s of CPU")
    return seconds


def installed(name: str, args: argparse.Namespace) -> bool:
    if name == "pgvector":
        return bool(args.postgres) and Path(args.postgres, "initdb").exists()
    return name != "hnswlib" or bool(importlib.util.find_spec("hnswlib"))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=os.path.abspath)
    parser.add_argument("--rows", type=int, default=1_000_000)
    parser.add_argument("--queries", type=int, default=500)
    parser.add_argument("--replace", type=float, default=0.5, help="the share of the rows that get new vectors")
    parser.add_argument("--only", default=",".join(SYSTEMS))
    parser.add_argument("--embeddings", help="a .npy file with vectors in random order, instead of generated ones")
    parser.add_argument("--host", default="127.0.0.1")
    parser.add_argument("--flags", default="", help="for nodedb start")
    parser.add_argument("--keep", type=os.path.abspath, help="a directory that keeps the peers' indexes for later runs;"
                        " their rows are then not replaced")
    parser.add_argument("--postgres", type=os.path.abspath)
    parser.add_argument("--json", type=Path, help="a file for the figures before the replacement")
    args = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))  # so that the servers are stopped

    replaced = int(args.rows * args.replace)
    needed = args.queries + args.rows + replaced
    data = normalize(np.load(args.embeddings)[:needed].astype(np.float32)) if args.embeddings else generate(needed)
    if len(data) < needed:
        sys.exit(f"{args.embeddings} has {len(data)} vectors, but the queries, rows and replacements need {needed}")
    queries, vectors, fresh = np.split(data, [args.queries, args.queries + args.rows])
    truth = true_neighbours(vectors, queries)
    # The first rows are replaced, so those that remain and the new ones are adjacent.
    later = true_neighbours(data[args.queries + replaced:], queries) + replaced if replaced else truth
    print(f"{args.rows} vectors of {data.shape[1]} dimensions")
    missing = [name for name in args.only.split(",") if not installed(name, args)]
    systems = {}
    for name in args.only.split(","):
        if name in missing:
            print(f"{name}: not installed, so not measured")
            continue
        with contextlib.ExitStack() as stack:
            stack.enter_context(contextlib.chdir(stack.enter_context(tempfile.TemporaryDirectory())))
            system = SYSTEMS[name](args, stack)
            seconds = timed(f"{name}: loading and building", system, system.build, vectors)
            systems[name] = measure(name, system, queries, truth) | {"build_seconds": seconds}
            if replaced and (isinstance(system, Nodedb) or not args.keep):
                timed(f"{name}: replacing {replaced} rows", system, system.replace, np.arange(replaced), fresh)
                measure(f"{name}, after the replacement", system, queries, later % args.rows)
            if isinstance(system, Nodedb):
                system.restart()
                measure(f"{name}, after kill -9", system, queries, later % args.rows)
    if args.json:
        args.json.write_text(json.dumps({"rows": args.rows, "dimensions": data.shape[1], "systems": systems, "missing": missing}))


if __name__ == "__main__":
    main()
