"""Measures series tables beside VictoriaMetrics, QuestDB and ClickHouse. The script series beside it runs this.

Times are the servers' CPU time, less what they take when idle. That of ingest includes flushes and compactions.
A wrong answer ends the run with an error. A missed target does not.
"""
import argparse
import contextlib
import importlib.util
import json
import math
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from dataclasses import asdict, dataclass, field
from pathlib import Path
from statistics import median

from series_data import HOUR, Data
from series_systems import ClickHouse, Nodedb, QuestDB, System, Victoria

PEERS: dict[str, type[System]] = {"victoria": Victoria, "questdb": QuestDB, "clickhouse": ClickHouse}
# Each query's description, and the target as a multiple of the best peer's time.
QUERIES = {"one": ("one host for an hour", 1.5), "last": ("last points", 1.5), "threshold": ("threshold", 1.5),
           "hourly": ("hourly means over all series", 0.25)}
ROUND_SECONDS = 0.25


@dataclass
class Figures:
    """What one system did with one data set."""

    nanoseconds: float = 0  # a value
    bytes: float = 0  # a value
    young_bytes: float = 0  # of nodedb, while it has the write times
    peak_mib: int = 0  # of nodedb, before the queries
    milliseconds: dict[str, float] = field(default_factory=dict)  # by query


class Benchmark:
    """Each public method is a part, and adds its rows to the summary."""

    def __init__(self, args: argparse.Namespace, folder: Path) -> None:
        self.args, self.folder = args, folder
        self.summary: list[str] = []
        hours = max(1, round(12 * args.scale))
        self.wide_data = Data("ten values a row", 200, 10, hours * HOUR)
        self.single: Figures | None = None
        self.wide_figures: dict[str, Figures] = {}  # by system, for --json

    def wide(self) -> None:
        """Ten values a row: ingest, bytes, and the four queries."""
        ours, peers = self._single(), self._peers(self.wide_data, self.args.queries)
        self.wide_figures = {Nodedb.name: ours} | peers
        self._ingest_rows(self.wide_data, ours, peers, QuestDB.name)
        for query in self.args.queries:
            times = {name: f.milliseconds[query] for name, f in peers.items()}
            what, target = QUERIES[query]
            self._row(f"{what}, ms", ours.milliseconds[query], times, min(times, key=times.__getitem__, default=""), target)

    def narrow(self) -> None:
        """One value a row, 2,000 series: ingest and bytes."""
        data = Data("one value a row", 2000, 1, self.wide_data.steps // 4)
        self._ingest_rows(data, self._ours(data, age=True), self._peers(data, []), Victoria.name)

    def many(self) -> None:
        """One value a row, 200,000 series: ingest and bytes, beside VictoriaMetrics alone."""
        data = Data("200,000 series", 200_000, 1, max(2, round(40 * self.args.scale)))
        self._ingest_rows(data, self._ours(data, age=True), self._peers(data, [], only=Victoria), Victoria.name)

    def replicas(self) -> None:
        """The wide data on three nodes with three replicas."""
        three = self._ours(self.wide_data, size=3)
        self._ratio("three replicas, ns a value on all nodes", three.nanoseconds, self._single().nanoseconds, 3)

    def growth(self) -> None:
        """The wide data for ten times as long."""
        one, queries = self._single(), [q for q in self.args.queries if q != "hourly"]  # its result would have ten times the rows
        ten = self._ours(Data("ten times the points", 200, 10, 10 * self.wide_data.steps), queries=queries)
        self._ratio("ten times the points: ingest, s", 10 * ten.nanoseconds * self.wide_data.values / 1e9,
                    one.nanoseconds * self.wide_data.values / 1e9, 11)
        for query in queries:
            self._ratio(f"ten times the points: {QUERIES[query][0]}, ms", ten.milliseconds[query], one.milliseconds[query], 11)
        self._ratio("ten times the points: peak memory, MiB", ten.peak_mib, one.peak_mib, None)

    def load(self) -> None:
        """The wide data from a CSV file by nodedb load, beside line protocol."""
        data, file = self.wide_data, self.folder / "cpu.csv"
        with open(file, "wb") as out:
            out.write(f"host,{','.join(data.columns)},time\n".encode())
            out.writelines(data.csv())
        with Nodedb(self.folder, self.args.net, data, self.args.binary, self.args.flags.split(), file=file) as nodedb:
            with self._profiled(nodedb, "load"):
                figures = ingest(nodedb)
            check_rows(nodedb)
        self._ratio("nodedb load of CSV, ns a value on the node", figures.nanoseconds, self._single().nanoseconds, None)

    def _single(self) -> Figures:
        self.single = self.single or self._ours(self.wide_data, age=True, queries=self.args.queries)
        return self.single

    def _ours(self, data: Data, size: int = 1, age: bool = False, queries: list[str] | None = None) -> Figures:
        with Nodedb(self.folder, self.args.net, data, self.args.binary, self.args.flags.split(), size) as nodedb:
            with self._profiled(nodedb, "ingest"):
                figures = ingest(nodedb)
            figures.young_bytes, figures.peak_mib = figures.bytes, nodedb.peak_mib()
            check_rows(nodedb)
            for query in queries or []:
                with self._profiled(nodedb, query):
                    figures.milliseconds[query] = timed(nodedb, query)
            if age and not self.args.young:
                if not nodedb.drop_write_times("bench.cpu", "f0"):
                    progress("nodedb has kept its write times")
                figures.bytes = nodedb.stored_bytes() / data.values
        return figures

    def _peers(self, data: Data, queries: list[str], only: type[System] | None = None) -> dict[str, Figures]:
        all_figures = {}
        for kind in (PEERS[name] for name in self.args.peers):
            if only in (None, kind):
                with kind(self.folder, self.args.net).having(data) as peer:
                    all_figures[kind.name] = ingest(peer)
                    all_figures[kind.name].milliseconds = {query: timed(peer, query) for query in queries}
        return all_figures

    @contextlib.contextmanager
    def _profiled(self, nodedb: Nodedb, what: str) -> Iterator[None]:
        if not self.args.profile:
            yield
            return
        pids = ",".join(str(p.pid) for p in nodedb.processes)
        perf = subprocess.Popen(["perf", "record", "-q", "-g", "-o", f"{self.args.profile}.{what}", "-p", pids])
        try:
            yield
        finally:
            perf.send_signal(signal.SIGINT)
            perf.wait()

    def _ingest_rows(self, data: Data, ours: Figures, peers: dict[str, Figures], rival: str) -> None:
        self._row(f"ingest, {data.name}, ns a value", ours.nanoseconds, {n: f.nanoseconds for n, f in peers.items()}, rival, 1)
        sizes = {name: f.bytes for name, f in peers.items()}
        self._row(f"bytes a value, {data.name}, with write times", ours.young_bytes, sizes, Victoria.name, None)
        if not self.args.young:
            self._row(f"bytes a value, {data.name}, settled", ours.bytes, sizes, Victoria.name, 1.25)

    def _row(self, what: str, ours: float, peers: dict[str, float], rival: str, target: float | None) -> None:
        cells = [number(peers[kind.name]) if kind.name in peers else "" for kind in PEERS.values()]
        verdict = judge(ours / peers[rival], rival, target) if rival in peers else ""
        self._add(what, number(ours), *cells, verdict)

    def _ratio(self, what: str, ours: float, base: float, target: float | None) -> None:
        self._add(what, number(ours), *[""] * len(PEERS), judge(ours / base, f"its {number(base)}", target))

    def _add(self, *cells: str) -> None:
        self.summary.append("| " + " | ".join(cells) + " |")
        progress(self.summary[-1])


def judge(ratio: float, base: str, target: float | None) -> str:
    return f"{ratio:.2f}x {base}" + ("" if target is None else f"; {target:g}x is {'met' if ratio <= target else 'MISSED'}")


def number(n: float) -> str:
    return f"{n:.0f}" if n >= 100 else f"{n:.3g}"


def progress(message: str) -> None:
    print(time.strftime("%H:%M:%S"), message, file=sys.stderr)


def ingest(system: System) -> Figures:
    system.idle_share = min(system.wait_until_idle(), system.wait_until_idle())
    begun, clock = system.busy(), time.time()
    system.write()
    written, seconds = system.busy(), time.time() - clock
    system.settle()
    system.wait_until_idle()
    each = 1e9 / system.data.values
    figures = Figures(nanoseconds=(system.busy() - begun) * each, bytes=system.stored_bytes() / system.data.values)
    progress(f"{system.name}, {system.data.name}: {figures.nanoseconds:.0f} ns a value; "
             f"{(written - begun) * each:.0f} of them until the last answer, after {seconds:.1f} s")
    return figures


def check_rows(nodedb: Nodedb) -> None:
    got, want = nodedb.count_and_sum(), [nodedb.data.rows, int(nodedb.data.gauges[:, :, 0].sum())]
    if got != want:
        sys.exit(f"nodedb has the count and sum {got}, but it should have {want}")


def timed(system: System, query: str) -> float:
    """Checks an answer, and returns the median CPU milliseconds of five rounds after four that warm up."""
    got, want = system.read(query, system.ask(query, 1)), system.data.expected(query, 1)
    for key in sorted(got.keys() | want.keys()):
        if not math.isclose(got.get(key, math.nan), want.get(key, math.nan), rel_tol=1e-9):
            sys.exit(f"{system.name} is wrong on the query {query}: {got.get(key)} at {key}, but it should be {want.get(key)}")
    rounds, n = [], 0
    for _ in range(9):
        first, begun, end = n, system.busy(), time.time() + ROUND_SECONDS
        while n == first or time.time() < end:
            system.ask(query, n)
            n += 1
        rounds.append(1000 * (system.busy() - begun) / (n - first))
    return median(rounds[4:])


def installed(peer: str) -> bool:
    if peer == "questdb":
        return bool(shutil.which("java")) and Path(os.environ["QUESTDB_JAR"]).is_file()
    return bool(shutil.which("victoria-metrics") if peer == "victoria" else importlib.util.find_spec("chdb"))


def names(text: str) -> list[str]:
    return [name for name in text.split(",") if name and name != "none"]


def main() -> None:
    parts = {name: part for name, part in vars(Benchmark).items() if not name.startswith("_")}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter,
                                     epilog="\n".join(f"{name:12}{part.__doc__}" for name, part in parts.items()))
    parser.add_argument("binary", type=os.path.realpath)
    parser.add_argument("parts", nargs="*", default=list(parts), help="without any: all")
    parser.add_argument("--scale", type=float, default=1, help="of the data's length in time; 1 is 8.6 million wide values")
    parser.add_argument("--peers", type=names, default=list(PEERS), help=f"some of {','.join(PEERS)}, or none")
    parser.add_argument("--queries", type=names, default=list(QUERIES), help=f"some of {','.join(QUERIES)}, or none")
    parser.add_argument("--young", action="store_true", help="don't wait for nodedb to drop its write times")
    parser.add_argument("--json", type=Path, help="a file for the figures of the part wide")
    parser.add_argument("--profile", help="the start of the names of files for Linux perf's profiles of the nodes")
    parser.add_argument("--net", default="127.0.25.", help="the servers' addresses without their last number")
    parser.add_argument("--flags", default="", help="further flags of the nodes")
    args = parser.parse_args()
    for what, given, known in ("part", args.parts, parts), ("peer", args.peers, PEERS), ("query", args.queries, QUERIES):
        if unknown := set(given) - set(known):
            parser.error(f"unknown {what} {unknown.pop()}: choose from {', '.join(known)}")
    missing = [peer for peer in args.peers if not installed(peer)]
    args.peers = [peer for peer in args.peers if peer not in missing]
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))  # so that the servers are stopped
    with tempfile.TemporaryDirectory() as temporary:
        benchmark = Benchmark(args, Path(temporary))
        for name in args.parts:
            parts[name](benchmark)
    if args.json:
        systems = {name: asdict(figures) for name, figures in benchmark.wide_figures.items()}
        args.json.write_text(json.dumps(
            {"values": benchmark.wide_data.values, "systems": systems, "missing": [PEERS[peer].name for peer in missing]}))
    print(f"\n| | nodedb | {' | '.join(kind.name for kind in PEERS.values())} | result |\n{'|---' * (len(PEERS) + 3)}|", *benchmark.summary, sep="\n")
    if missing:
        print(f"\nNot installed, so not measured: {', '.join(missing)}")


if __name__ == "__main__":
    main()
