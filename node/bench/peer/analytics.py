"""Times analytical SQL beside DuckDB. The script analytics beside it runs this.

A wrong answer ends the run with an error. A missed target does not.
"""
import argparse
import contextlib
import glob
import itertools
import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from statistics import geometric_mean, median

import clickbench
import duckdb
import duckdb_extension_tpch
import psycopg
from nodes import Cluster, Duck, Postgres, difference, open_duck, run

Times = dict[str, float]  # milliseconds, by query

TPCH_KEYS = {"lineitem": "l_orderkey, l_linenumber", "partsupp": "ps_partkey, ps_suppkey"}
# Neither side's partition key is the join key.
LARGE_JOIN = """SELECT count(*), sum(a.l_quantity) FROM lineitem a JOIN lineitem b
                ON a.l_partkey = b.l_partkey AND a.l_shipdate = b.l_receiptdate"""


@dataclass
class Data:
    """A data set in DuckDB, with its queries."""

    name: str
    db: Duck
    keys: dict[str, str]
    queries: dict[str, str]


class Benchmark:
    """Each public method is a part, and adds its figures to the summary."""

    def __init__(self, args: argparse.Namespace, folder: Path) -> None:
        self.args, self.folder = args, folder
        self.summary: list[str] = []
        self.cases: dict[str, dict[str, Times]] = {}  # for --json: nodedb's times and those they are compared with

    def first(self) -> None:
        """The first query after a load of TPC-H, beside DuckDB's warm time for it."""
        data = self._tpch(self.args.scale)
        name, sql = next(iter(data.queries.items()))
        with self._load(data, 1) as cluster, cluster.connect("bench") as c:
            ours = timed(c, sql)
        duck = median(timed(data.db, sql) for _ in range(self.args.rounds))
        self._compare("first", "first query after a load", "10x", ("nodedb", {name: ours}), ("DuckDB", {name: duck}))

    def warm(self) -> None:
        """TPC-H on one node."""
        data = self._tpch(self.args.scale)
        with self._cluster(data) as cluster:
            title = f"TPC-H scale {self.args.scale:g}, one node, warm"
            self._beside_duckdb("warm", title, "2x; no query over 5x", data, cluster)
            self._report("peak resident memory in that run", f"{cluster.peak_mib()} MiB", "")

    def restart(self) -> None:
        """Each query of TPC-H as the first after a restart."""
        data, first, warm = self._tpch(self.args.scale), {}, {}
        with self._cluster(data) as cluster:
            check(cluster, data)
            for name, sql in data.queries.items():
                cluster.stop()
                cluster.start()
                with cluster.connect("bench") as c:
                    first[name] = timed(c, sql)
                    warm[name] = median(timed(c, sql) for _ in range(self.args.rounds))
        self._compare("restart", "first query after a restart", "2x", ("first", first), ("warm", warm))

    def cluster(self) -> None:
        """TPC-H at a tenth of the scale on three nodes with three replicas, at ONE and LOCAL_QUORUM."""
        data = self._tpch(self.args.scale / 10)
        with self._cluster(data, nodes=3) as cluster, cluster.connect("bench") as one, cluster.connect("bench") as quorum:
            one.execute("SET consistency = one")
            check(cluster, data, "one")
            check(cluster, data)
            at_one, at_quorum, duck = self._rounds(cluster, data, one, quorum, data.db)
        title = f"TPC-H scale {self.args.scale / 10:g}, three nodes"
        self._compare("one", f"{title}, ONE", "3x", ("ONE", at_one), ("DuckDB", duck))
        self._compare("quorum", f"{title}, LOCAL_QUORUM", "1.5x", ("LOCAL_QUORUM", at_quorum), ("DuckDB", duck))

    def transactional(self) -> None:
        """TPC-H at a tenth of the scale on transactional tables and on plain ones, on one node and on three."""
        data = self._tpch(self.args.scale / 10)
        for nodes in 1, 3:
            folder = self.folder / f"transactional-on-{nodes}"
            shutil.rmtree(folder, ignore_errors=True)
            with Cluster(self.args.binary, folder, self.args.net, nodes) as cluster:
                cluster.load(data.db, "plain", data.keys, nodes)
                cluster.load(data.db, "bench", data.keys, nodes)
                with cluster.connect("bench") as ours, cluster.connect("plain") as plain:
                    for table in data.keys:
                        ours.execute(f"ALTER TABLE {table} WITH transactional_mode = 'mixed_reads'")
                    while not all_transactional(ours, list(data.keys)):
                        time.sleep(1)
                    check(cluster, data)
                    self._rounds(cluster, data, plain)
                    with_snapshots, without = self._rounds(cluster, data, ours, plain)
            title = f"TPC-H scale {self.args.scale / 10:g} on transactional tables, {nodes} of {nodes} replicas"
            self._compare(f"transactional-{nodes}", title, "1.3x", ("transactional", with_snapshots), ("plain", without))

    def shuffle(self) -> None:
        """Each node's share of the work, in a join of two large tables on columns that are not their partition keys."""
        data = self._tpch(self.args.scale / 10)
        data.queries = {"join": LARGE_JOIN}
        with self._cluster(data, nodes=3) as cluster, cluster.connect("bench") as c:
            check(cluster, data)
            before = cluster.cpu_seconds()
            seconds = sum(timed(c, LARGE_JOIN) for _ in range(10)) / 1000
            used = [b - a for a, b in zip(before, cluster.cpu_seconds(), strict=True)]
        shares = ", ".join(f"{u / sum(used):.0%}" for u in used)
        figure = f"{seconds * 100:.0f} ms on {sum(used) / seconds:.1f} of {os.cpu_count()} cores; shares of the nodes {shares}"
        self._report("a large join on three nodes", figure, "all cores of all nodes")

    def busy(self) -> None:
        """TPC-H at a tenth of the scale beside a steady rate of reads or inserts."""
        data = self._tpch(self.args.scale / 10)
        with self._cluster(data) as cluster, cluster.connect("bench") as c:
            check(cluster, data)
            for workload in self.args.workloads:
                for rate in self.args.rates:
                    self._beside_requests(cluster, c, data, workload, rate)

    def clickbench(self) -> None:
        """ClickBench's queries on generated rows, on one node."""
        rows = self.args.hits
        db = self._duck(f"hits-{rows}", lambda db: clickbench.generate(db, rows))
        data = Data(f"hits-{rows}", db, {"hits": clickbench.KEY}, self._chosen(clickbench.QUERIES))
        with self._cluster(data) as cluster:
            self._beside_duckdb("clickbench", f"ClickBench, {rows:,} rows", "3x", data, cluster)

    def large(self) -> None:
        """TPC-H at one and at three times the scale, with GOMEMLIMIT=1GiB."""
        times, peak = [], 0
        for scale in self.args.scale, 3 * self.args.scale:
            data = self._tpch(scale)
            with self._cluster(data, environment={"GOMEMLIMIT": "1GiB"}) as cluster, cluster.connect("bench") as c:
                check(cluster, data)
                times.append((f"scale {scale:g}", self._rounds(cluster, data, c)[0]))
                peak = cluster.peak_mib()
        self._compare("large", "three times the data in 1 GiB", "4x", times[1], times[0])
        self._report("peak resident memory in that run", f"{peak} MiB", "")

    def _chosen(self, queries: dict[str, str]) -> dict[str, str]:
        return {name: queries[name] for name in self.args.queries or queries}

    def _duck(self, name: str, generate: Callable[[Duck], object]) -> Duck:
        db = open_duck((self.args.generated or self.folder) / f"{name}.duckdb")
        db.load_extension(glob.glob(duckdb_extension_tpch.__path__[0] + "/extensions/*/tpch.duckdb_extension")[0])
        if not db.sql("SHOW TABLES").fetchall():
            progress(f"generating {name}")
            generate(db)
            db.execute("CHECKPOINT")
        return db

    def _tpch(self, scale: float) -> Data:
        db = self._duck(f"tpch-{scale:g}", lambda db: db.execute(f"CALL dbgen(sf = {scale})"))
        queries = {f"Q{n}": sql.strip("; \n") for n, sql in db.sql("FROM tpch_queries()").fetchall()}
        return Data(f"tpch-{scale:g}", db, TPCH_KEYS, self._chosen(queries))

    @contextlib.contextmanager
    def _cluster(self, data: Data, nodes: int = 1, environment: dict[str, str] | None = None) -> Iterator[Cluster]:
        """Runs nodes that each have all of the data. They are loaded once, and restarted before they are measured."""
        args, folder = self.args, self.folder / f"{data.name}-on-{nodes}"
        if not (folder / "loaded").exists():
            with self._load(data, nodes):
                pass
        with Cluster(args.binary, folder, args.net, nodes, args.flags.split(), environment or {}) as cluster:
            yield cluster

    @contextlib.contextmanager
    def _load(self, data: Data, nodes: int) -> Iterator[Cluster]:
        """Loads new nodes, and yields them as the load left them. Then it compacts and stops them."""
        folder = self.folder / f"{data.name}-on-{nodes}"
        progress(f"loading {folder.name}")
        shutil.rmtree(folder, ignore_errors=True)
        with Cluster(self.args.binary, folder, self.args.net, nodes) as cluster:
            cluster.load(data.db, "bench", data.keys, nodes)
            yield cluster
            for host in cluster.hosts:
                run(self.args.binary, "compact", "--host", host)
        (folder / "loaded").touch()

    def _rounds(self, cluster: Cluster, data: Data, *systems: Postgres | Duck) -> list[Times]:
        """Each system's median times. The systems take turns, so that noise affects them alike."""
        progress(f"timing {len(data.queries)} queries")
        with self._profile(cluster):
            rounds = [{name: [timed(c, sql) for c in systems] for name, sql in data.queries.items()}
                      for _ in range(self.args.rounds)]
        return [{name: median(r[name][i] for r in rounds) for name in data.queries} for i in range(len(systems))]

    @contextlib.contextmanager
    def _profile(self, cluster: Cluster) -> Iterator[None]:
        before, perf = sum(cluster.cpu_seconds()), None
        if self.args.profile:
            pids = ",".join(str(p.pid) for p in cluster.processes)
            perf = subprocess.Popen(["perf", "record", "-q", "-g", "-e", "cpu-clock", "-o", self.args.profile, "-p", pids])
        try:
            yield
        finally:
            if perf:
                perf.terminate()
                perf.wait()
        progress(f"the nodes used {(sum(cluster.cpu_seconds()) - before) / self.args.rounds:.2f} s of CPU a round")

    def _beside_duckdb(self, case: str, title: str, target: str, data: Data, cluster: Cluster) -> None:
        check(cluster, data)
        with cluster.connect("bench") as c:
            ours, duck = self._rounds(cluster, data, c, data.db)
        self._compare(case, title, target, ("nodedb", ours), ("DuckDB", duck))

    def _beside_requests(self, cluster: Cluster, c: Postgres, data: Data, workload: str, rate: int) -> None:
        """Takes turns between queries alone, requests alone, and both."""
        def p99() -> float:
            report = run(cluster.binary, "bench", cluster.hosts[0], "--only", workload, "--rows", 1000, "--rate", rate,
                         "--seconds", 4, "--warm", 0.5, "--json")
            return float(json.loads(report)["results"][0]["latency"]["p99_us"])

        slowdowns, pairs = [], []
        for _ in range(self.args.rounds):
            idle, alone = {name: timed(c, sql) for name, sql in data.queries.items()}, p99()
            with ThreadPoolExecutor() as pool:
                beside = pool.submit(p99)
                for name, sql in itertools.cycle(data.queries.items()):
                    slowdowns.append(timed(c, sql) / idle[name])
                    if beside.done():
                        break
            pairs.append((alone, beside.result()))
        figure = (f"queries {geometric_mean(slowdowns):.1f}x idle; p99 {median(b / a for a, b in pairs):.1f}x "
                  f"({median(b for _, b in pairs):.0f} against {median(a for a, _ in pairs):.0f} µs)")
        self._report(f"beside {rate} {workload}s a second", figure, "2x; p99 1.5x")

    def _compare(self, case: str, title: str, target: str, ours: tuple[str, Times], base: tuple[str, Times]) -> None:
        (label, times), (base_label, base_times) = ours, base
        self.cases[case] = {"nodedb": times, "base": base_times}
        ratios = {name: times[name] / base_times[name] for name in times}
        print(f"\n{title}\n| ms | {label} | {base_label} | ratio |\n|---|--:|--:|--:|")
        for name, ratio in ratios.items():
            print(f"| {name} | {times[name]:.1f} | {base_times[name]:.1f} | {ratio:.1f} |")
        worst = max(ratios, key=ratios.__getitem__)
        self._report(title, f"{geometric_mean(ratios.values()):.2f}x {base_label}; worst {worst}, {ratios[worst]:.1f}x", target)

    def _report(self, title: str, figure: str, target: str) -> None:
        progress(f"{title}: {figure}")
        self.summary.append(f"| {title} | {figure} | {target} |")


def progress(message: str) -> None:
    print(time.strftime("%H:%M:%S"), message, file=sys.stderr)


def timed(c: Postgres | Duck, sql: str) -> float:
    begun = time.perf_counter()
    c.execute(sql).fetchall()
    return 1000 * (time.perf_counter() - begun)


def check(cluster: Cluster, data: Data, consistency: str = "local_quorum") -> None:
    """Compares every answer with DuckDB's, which also warms both systems up."""
    progress(f"checking {len(data.queries)} answers")
    with cluster.connect("bench") as c:
        c.execute(f"SET consistency = {consistency}")
        for name, sql in data.queries.items():
            if problem := difference(list(c.execute(sql).fetchall()), list(data.db.execute(sql).fetchall())):
                sys.exit(f"{name} on {data.name} is wrong: {problem}")


def all_transactional(c: Postgres, tables: list[str]) -> bool:
    """Whether some tables have finished their switch, before which SERIALIZABLE refuses them."""
    try:
        c.execute("BEGIN ISOLATION LEVEL SERIALIZABLE READ ONLY")
        for table in tables:
            c.execute(f"SELECT 1 FROM {table} LIMIT 1")
        return True
    except psycopg.errors.FeatureNotSupported:
        return False
    finally:
        c.execute("ROLLBACK")


def main() -> None:
    parts = {name: part for name, part in vars(Benchmark).items() if not name.startswith("_")}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter,
                                     epilog="\n".join(f"{name:12}{part.__doc__}" for name, part in parts.items()))
    parser.add_argument("binary", type=os.path.realpath)
    parser.add_argument("parts", nargs="*", default=list(parts), help="without any: all")
    parser.add_argument("--scale", type=float, default=1, help="TPC-H's scale factor")
    parser.add_argument("--hits", type=int, default=10_000_000, help="ClickBench's number of rows")
    parser.add_argument("--queries", type=lambda s: s.split(","), help="only these, such as Q5,Q9")
    parser.add_argument("--rounds", type=int, default=3, help="runs of each query; the median counts")
    parser.add_argument("--rates", type=lambda s: [int(n) for n in s.split(",")], default=[200, 5000],
                        help="requests a second, for busy")
    parser.add_argument("--workloads", type=lambda s: s.split(","), default=["read", "insert"], help="of nodedb bench, for busy")
    parser.add_argument("--keep", type=Path, help="a folder that keeps the loaded data for the next run")
    parser.add_argument("--generated", type=Path, help="a folder that keeps only DuckDB's data for the next run")
    parser.add_argument("--json", type=Path, help="a file for the times of all queries")
    parser.add_argument("--profile", help="a file for Linux perf's profile of the nodes while queries are timed")
    parser.add_argument("--net", default="127.0.24.", help="the nodes' addresses without their last number")
    parser.add_argument("--flags", default="", help="further flags of the nodes")
    args = parser.parse_args()
    if unknown := set(args.parts) - set(parts):
        parser.error(f"unknown part {unknown.pop()}: choose from {', '.join(parts)}")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))  # so that the nodes are stopped
    with tempfile.TemporaryDirectory() as temporary:
        benchmark = Benchmark(args, args.keep or Path(temporary))
        for folder in benchmark.folder, args.generated or benchmark.folder:
            folder.mkdir(parents=True, exist_ok=True)
        for name in args.parts:
            parts[name](benchmark)
    if args.json:
        args.json.write_text(json.dumps(
            {"duckdb": duckdb.__version__, "scale": args.scale, "hits": args.hits, "cases": benchmark.cases}))
    print("\n| condition | result (geometric means) | target |\n|---|---|---|", *benchmark.summary, sep="\n")


if __name__ == "__main__":
    main()
