"""Measures a year of monitoring data beside VictoriaMetrics and QuestDB. The script series beside it runs this.

Times are the servers' CPU time, less what they take when idle. A wrong answer ends the run with an error.
"""
import argparse
import csv
import json
import math
import os
import signal
import sys
import tempfile
import time
from collections.abc import Callable, Iterable
from pathlib import Path
from statistics import mean, median
from urllib.parse import urlencode

import duckdb
import numpy as np
from series import installed, names, number, progress
from series_scrapes import (
    DAY,
    END,
    INTERVAL,
    PODS,
    Run,
    Year,
    labels_of,
    remote_writes,
    samples_of,
)
from series_servers import NodedbServer, QuestDBServer, Server, VictoriaServer

STEPS = 360
# Each panel's PromQL; and for QuestDB, its metric, the value of one series in a step, and how those are combined.
PANELS = {
    "a gauge": ("node_memory_MemAvailable_bytes", "node_memory_MemAvailable_bytes", "last(value)", "max"),
    "its peaks": ("max_over_time(node_memory_MemAvailable_bytes[{step}s])", "node_memory_MemAvailable_bytes", "max(value)", "max"),
    "a rate of counters": ("sum(rate(node_cpu_seconds_total[{step}s]))", "node_cpu_seconds_total",
                           f"(max(value) - min(value)) / (count() - 1) / {INTERVAL}", "sum"),
    "pods that are up": ("sum(up)", "up", "last(value)", "sum"),
}


class Quest(QuestDBServer):
    """It gets its rows as Parquet files, into one table with an index on the metric."""

    rows = 0

    def start(self) -> None:
        super().start()
        self.sql("CREATE TABLE samples (name SYMBOL INDEX, series SYMBOL CAPACITY 65536, value DOUBLE, ts TIMESTAMP) "
                 "TIMESTAMP(ts) PARTITION BY DAY WAL")

    def load(self, runs: list[Run]) -> None:
        counts = [len(r.values) for r in runs]
        with duckdb.connect() as db:
            db.register("points", {"n": np.repeat(np.arange(len(runs)), counts), "value": np.concatenate([r.values for r in runs]),
                                   "at": np.concatenate([r.seconds for r in runs])})
            db.execute("COPY (SELECT $1[n + 1] AS name, $2[n + 1] AS series, value, make_timestamp(\"at\" * 1000000) AS ts FROM points "
                       f"ORDER BY ts) TO '{self.folder}/in.parquet'", [[r.labels["__name__"] for r in runs], [str(r.labels) for r in runs]])
        self.sql("INSERT INTO samples SELECT * FROM read_parquet('in.parquet')")
        self.rows += sum(counts)

    def settle(self) -> None:
        self.wait_for("samples", self.rows)

    def stored_bytes(self) -> int:
        return self.rows * (4 + 4 + 8 + 8)


def send(server: Server, series: Iterable[bytes]) -> None:
    for body in remote_writes(series):
        server.request("/api/v1/write", body, "application/x-protobuf", "snappy")


def load(server: Server, parts: Iterable[list[Run]]) -> int:
    """Returns the number of samples, once they have their final form."""
    samples = 0
    for runs in parts:
        samples += sum(len(r.values) for r in runs)
        if isinstance(server, Quest):
            server.load(runs)
        else:
            send(server, (labels_of(r.labels) + samples_of(r) for r in runs))
    server.settle()
    server.wait_until_idle()
    return samples


def bytes_of(server: Server) -> int:
    """For nodedb, that is after gc_grace_seconds, like nearly all of a year."""
    if isinstance(server, NodedbServer) and not server.drop_write_times("prometheus.samples", "value"):
        progress("nodedb has kept its write times")
    return server.stored_bytes()


def draw(server: Server, panel: str, seconds: int) -> list[float]:
    """Returns a panel's values over the last seconds."""
    promql, name, each, together = PANELS[panel]
    step = max(4 * INTERVAL, seconds // STEPS // INTERVAL * INTERVAL)
    start = END - seconds // step * step
    if isinstance(server, Quest):
        stepped = (f"SELECT (ts::long / 1000000 - {start + 1}) / {step} AS step, series, {each} AS v, max(ts) AS at FROM samples "
                   f"WHERE name = '{name}' AND ts > {start}000000 GROUP BY 1, 2")
        alive = f"at::long / 1000000 > {start} + (step + 1) * {step} - 300"
        return [float(v) for _, v in json.loads(server.sql(f"SELECT step, {together}(v) FROM ({stepped}) WHERE {alive}"))["dataset"]]
    query = urlencode({"query": promql.format(step=step), "start": start + step, "end": END, "step": step})
    return [float(v) for _, v in json.loads(server.request(f"/api/v1/query_range?{query}"))["data"]["result"][0]["values"]]


def timed(server: Server, ask: Callable[[], object]) -> float:
    """The median CPU milliseconds of three rounds, after two that warm up."""
    rounds = []
    for _ in range(5):
        n, begun, end = 0, server.busy(), time.time() + 0.25
        while n == 0 or time.time() < end:
            ask()
            n += 1
        rounds.append(1000 * (server.busy() - begun) / n)
    return median(rounds[2:])


class Benchmark:
    """Each public method is a part."""

    def __init__(self, args: argparse.Namespace, folder: Path) -> None:
        self.args, self.folder = args, folder
        self.rows: dict[str, dict[str, float]] = {}  # by system
        self.means: dict[str, float] = {}  # of nodedb's answers

    def dashboard(self) -> None:
        """Bytes, and panels over an hour, a tenth of the days and all of them. The hour is also timed while only that tenth is stored."""
        year, days = Year(f"{self.args.net}9:9100", self.args.scrapes, self.args.days), self.args.days
        for server in self._servers():
            with server:
                server.idle_share = min(server.wait_until_idle(), server.wait_until_idle())
                samples = load(server, map(year.day, range(days - days // 10, days)))
                self._panels(server, f"an hour of {days // 10} days", 3600)
                samples += load(server, map(year.day, range(days - days // 10)))
                self._note(server, "scrapes, bytes a value", bytes_of(server) / samples)
                for period, seconds in ("an hour", 3600), (f"{days // 10} days", days // 10 * DAY), (f"{days} days", days * DAY):
                    self._panels(server, period, seconds)

    def floats(self) -> None:
        """The bytes of the CSV files under --floats, each a series of a timestamp and a value, as in numenta/NAB."""
        runs = []
        for file in sorted(self.args.floats.rglob("*.csv")):
            points = {np.datetime64(at, "s").astype(np.int64): float(v) for at, v in list(csv.reader(file.read_text().splitlines()))[1:]}
            runs.append(Run({"__name__": "value", "file": file.stem}, np.array(list(points)), np.array(list(points.values()))))
        for server in self._servers():
            with server:
                samples = load(server, [runs])
                self._note(server, "floats, bytes a value", bytes_of(server) / samples)

    def million(self) -> None:
        """A million active series on a node with 2 GiB, and a query of a thousand of them."""
        series = [labels_of({"__name__": f"metric_{n % 1000}", "instance": f"host-{n // 1000}:9100", "job": "node"}) for n in range(10**6)]
        os.environ["GOMEMLIMIT"] = "2GiB"
        with NodedbServer(self.folder, self.args.net, self.args.binary, ["--max-active-series", "1000000"]) as nodedb:
            for scrape in range(20):
                at = END + scrape * INTERVAL
                sample = samples_of(Run({}, np.array([at]), np.array([float(scrape)])))
                send(nodedb, (labels + sample for labels in series))
                answer = json.loads(nodedb.request("/api/v1/query?" + urlencode({"query": "sum(metric_7)", "time": at})))
                if float(answer["data"]["result"][0]["value"][1]) != 1000 * scrape:
                    sys.exit(f"nodedb is wrong about a million series: {answer}")
            self._note(nodedb, "a million active series, peak MiB", nodedb.peak_mib())
        del os.environ["GOMEMLIMIT"]

    def _servers(self) -> list[Server]:
        peers = [{"victoria": VictoriaServer, "questdb": Quest}[name](self.folder, self.args.net) for name in self.args.peers]
        return [NodedbServer(self.folder, self.args.net, self.args.binary, []), *peers]

    def _panels(self, server: Server, period: str, seconds: int) -> None:
        for panel in PANELS:
            self._check(server, f"{panel}, {period}", draw(server, panel, seconds))
            self._note(server, f"{panel}, {period}, ms", timed(server, lambda panel=panel: draw(server, panel, seconds)))  # type: ignore[misc]

        def pods() -> int:
            if isinstance(server, Quest):
                return len(json.loads(server.sql(f"SELECT DISTINCT series FROM samples WHERE name = 'up' AND ts > {END - seconds}000000"))["dataset"])
            return len(json.loads(server.request(f"/api/v1/label/pod/values?start={END - seconds + 1}&end={END}"))["data"])

        if isinstance(server, NodedbServer) and pods() != PODS * math.ceil(seconds / DAY):
            sys.exit(f"nodedb lists {pods()} pods in {period}")
        self._note(server, f"the names of pods, {period}, ms", timed(server, pods))

    def _check(self, server: Server, what: str, values: list[float]) -> None:
        """The systems treat the edges of a step differently, so their answers only have to be near."""
        if not math.isclose(mean(values), self.means.setdefault(what, mean(values)), rel_tol=0.1):
            sys.exit(f"{what} has the mean {mean(values)} in {server.name}, and {self.means[what]} in nodedb")

    def _note(self, server: Server, what: str, figure: float) -> None:
        self.rows.setdefault(what, {})[server.name] = figure
        progress(f"{server.name}: {what}: {number(figure)}")


def main() -> None:
    parts = {name: part for name, part in vars(Benchmark).items() if not name.startswith("_")}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter,
                                     epilog="\n".join(f"{name:12}{part.__doc__}" for name, part in parts.items()))
    parser.add_argument("binary", type=os.path.realpath)
    parser.add_argument("parts", nargs="*", help="without any: all, but floats only with --floats")
    parser.add_argument("--days", type=int, default=360, help="at least 10")
    parser.add_argument("--scrapes", type=int, default=240, help="of the node exporter, two a second; at least 10")
    parser.add_argument("--floats", type=Path, help="a folder of CSV files")
    parser.add_argument("--peers", type=names, default=["victoria", "questdb"], help="some of victoria,questdb, or none")
    parser.add_argument("--net", default="127.0.25.", help="the servers' addresses without their last number")
    args = parser.parse_args()
    if unknown := set(args.parts) - set(parts) or set(args.peers) - {"victoria", "questdb"}:
        parser.error(f"{unknown.pop()} is unknown")
    if missing := [peer for peer in args.peers if not installed(peer)]:
        parser.error(f"{missing[0]} is not installed; leave it out of --peers")
    if "floats" in args.parts and not args.floats:
        parser.error("the part floats requires --floats")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))  # so that the servers are stopped
    with tempfile.TemporaryDirectory() as temporary:
        benchmark = Benchmark(args, Path(temporary))
        for name in args.parts or [name for name in parts if name != "floats" or args.floats]:
            parts[name](benchmark)
    systems = [NodedbServer.name, VictoriaServer.name, Quest.name]
    print(f"\n| | {' | '.join(systems)} | nodedb / the best peer |\n{'|---' * 5}|")
    for what, figures in benchmark.rows.items():
        best = min((figure for name, figure in figures.items() if name != NodedbServer.name), default=0)
        ratio = number(figures[NodedbServer.name] / best) if best > 0 else ""
        print(f"| {what} | {' | '.join(number(figures[name]) if name in figures else '' for name in systems)} | {ratio} |")


if __name__ == "__main__":
    main()
