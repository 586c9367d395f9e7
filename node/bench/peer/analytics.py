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
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from statistics import geometric_mean, median

import analytics_live as live
import clickbench
import duckdb
import duckdb_extension_tpch
import psycopg
from nodes import Cluster, Duck, Postgres, difference, open_duck, progress, run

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

    def live(self) -> None:
        """TPC-H beside random changes of its tables: on one node, and at a tenth of the scale on three."""
        args, columns = self.args, {}
        for nodes in args.nodes:
            scale = args.scale if nodes == 1 else args.scale / 10
            loaded, title = self._tpch(scale), f"scale factor {scale:g}, {nodes} node{'s' * (nodes > 1)}"
            with self._copy(loaded, nodes) as cluster, self._copy_duck(loaded) as data:
                check(cluster, data)
                load = live.Load(data.db, args.write_rate, args.write_seconds)
                columns[title] = load.queries(cluster, list(data.queries.values()), args.rounds, partial(self._profile, cluster))
                check(cluster, data)
            self._report(f"CPU seconds of TPC-H beside writes, {title}", columns[title][live.NET], "1.5x" if nodes == 1 else "2x")
        live.print_table("TPC-H", columns)

    def writes(self) -> None:
        """The CPU time of those changes at a tenth of the scale, on a node that ran TPC-H and on one that didn't."""
        data = self._tpch(self.args.scale / 10)
        with self._copy(data) as scanned, self._copy(data, second=True) as unscanned:
            check(scanned, data)
            ours, base = live.Load(data.db, self.args.write_rate, self.args.write_seconds).writes(scanned, unscanned)
        figure = (f"{ours.cpu_per_write / base.cpu_per_write:.2f}x unscanned ({ours.cpu_per_write * 1e6:.0f} against "
                  f"{base.cpu_per_write * 1e6:.0f} µs); the background job adds {ours.merging / ours.writes * 1e6:.0f} µs")
        self._report("CPU time of a write to a scanned table", figure, "1.1x")

    def rereads(self) -> None:
        """The rows that are read again after changes to a narrow table. These counts need no idle machine."""
        columns = {}
        for rows in self.args.narrow:
            loaded = self._narrow(rows)
            with self._copy(loaded) as cluster, self._copy_duck(loaded) as data:
                columns[f"{rows:,} rows"] = live.count_rereads(cluster, data.db, partial(check, cluster, data))
        live.print_table("rows read / storage's entries / its iterator steps, for each distinct row changed", columns)

    def pair(self) -> None:
        """The first scan and quiet TPC-H, in turns with the binary of --base."""
        if not self.args.base:
            progress("skipping pair, which requires --base")
            return
        data = self._tpch(self.args.scale)
        queries, first = list(data.queries.values()), []
        for left in reversed(range(self.args.rounds)):
            with self._copy(data) as ours, self._copy(data, binary=self.args.base, second=True) as base:
                first.append(live.in_turns(ours, base, queries[:1], left))
                if not left:
                    check(ours, data)
                    check(base, data)
                    quiet = [live.in_turns(ours, base, queries, turn) for turn in range(live.QUIET_ROUNDS)]
                    self._report("a quiet round of TPC-H", live.describe_pairs(quiet), "1x")
        self._report("the first scan", live.describe_pairs(first), "")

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

    def _duck_file(self, name: str) -> Path:
        return (self.args.generated or self.folder) / f"{name}.duckdb"

    def _duck(self, name: str, generate: Callable[[Duck], object]) -> Duck:
        db = open_duck(self._duck_file(name))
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

    def _narrow(self, rows: int) -> Data:
        db = self._duck(f"narrow-{rows}", lambda db: db.execute(live.NARROW_ROWS.format(rows)))
        return Data(f"narrow-{rows}", db, {"narrow": "p, c"}, {"groups": live.NARROW_QUERY})

    @contextlib.contextmanager
    def _cluster(self, data: Data, nodes: int = 1, environment: dict[str, str] | None = None) -> Iterator[Cluster]:
        """Runs nodes that each have all of the data. They are loaded once, and restarted before they are measured."""
        args, folder = self.args, self._loaded(data, nodes)
        with Cluster(args.binary, folder, args.net, nodes, args.flags.split(), environment or {}) as cluster:
            yield cluster

    @contextlib.contextmanager
    def _copy(self, data: Data, nodes: int = 1, binary: str = "", second: bool = False) -> Iterator[Cluster]:
        """Runs a copy of the loaded nodes, without their columnar cache. A second copy's addresses begin at 11."""
        def link_or_copy(source: str, target: str) -> None:
            if source.endswith(".sst"):  # SSTables never change.
                os.link(source, target)
            else:
                shutil.copy2(source, target)

        args, loaded = self.args, self._loaded(data, nodes)
        with tempfile.TemporaryDirectory(dir=self.folder) as folder:
            cluster = Cluster(binary or args.binary, Path(folder), args.net + "1" * second, nodes, args.flags.split())
            for source, host in zip(sorted(filter(Path.is_dir, loaded.iterdir())), cluster.hosts, strict=True):
                shutil.copytree(source, Path(folder, host), ignore=shutil.ignore_patterns("columns"), copy_function=link_or_copy)
            with cluster:
                yield cluster

    @contextlib.contextmanager
    def _copy_duck(self, data: Data) -> Iterator[Data]:
        with (tempfile.TemporaryDirectory(dir=self.folder) as folder,
              open_duck(shutil.copy(self._duck_file(data.name), folder)) as db):
            yield replace(data, db=db)

    def _loaded(self, data: Data, nodes: int) -> Path:
        """Returns the folder of stopped nodes that have the data. Loading it takes the first addresses."""
        folder = self.folder / f"{data.name}-on-{nodes}"
        if not (folder / "loaded").exists():
            with self._load(data, nodes):
                pass
        return folder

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
        before = sum(cluster.cpu_seconds())
        with self._profile(cluster):
            rounds = [{name: [timed(c, sql) for c in systems] for name, sql in data.queries.items()}
                      for _ in range(self.args.rounds)]
        progress(f"the nodes used {(sum(cluster.cpu_seconds()) - before) / self.args.rounds:.2f} s of CPU a round")
        return [{name: median(r[name][i] for r in rounds) for name in data.queries} for i in range(len(systems))]

    @contextlib.contextmanager
    def _profile(self, cluster: Cluster) -> Iterator[None]:
        perf = None
        if self.args.profile:
            pids = ",".join(str(p.pid) for p in cluster.processes)
            perf = subprocess.Popen(["perf", "record", "-q", "-g", "-e", "cpu-clock", "-o", self.args.profile, "-p", pids])
        try:
            yield
        finally:
            if perf:
                perf.terminate()
                perf.wait()

    def _beside_duckdb(self, case: str, title: str, target: str, data: Data, cluster: Cluster) -> None:
        check(cluster, data)
        with cluster.connect("bench") as c:
            ours, duck = self._rounds(cluster, data, c, data.db)
        self._compare(case, title, target, ("nodedb", ours), ("DuckDB", duck))

    def _beside_requests(self, cluster: Cluster, c: Postgres, data: Data, workload: str, rate: int) -> None:
        """Takes turns between queries alone, requests alone, and both."""
        def p99() -> float:
            report = run(cluster.binary, "bench", cluster.hosts[0], "--only", workload, "--rows", 1000, "--rate", rate,
                         "--seconds", 4, "--warmup", 0.5, "--json")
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


def integers(text: str) -> list[int]:
    return [int(n) for n in text.split(",")]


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
    parser.add_argument("--rates", type=integers, default=[200, 5000], help="requests a second, for busy")
    parser.add_argument("--workloads", type=lambda s: s.split(","), default=["read", "insert"], help="of nodedb bench, for busy")
    parser.add_argument("--write-rate", type=int, default=2000, help="changes a second, for live and writes")
    parser.add_argument("--write-seconds", type=float, default=60, help="before each round of live, and in all for writes")
    parser.add_argument("--nodes", type=integers, default=[1, 3], help="sizes of the cluster, for live")
    parser.add_argument("--narrow", type=integers, default=[1_000_000, 10_000_000], help="numbers of rows, for rereads")
    parser.add_argument("--base", type=os.path.realpath, help="another binary, for pair; it must open the loaded data")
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
