"""Turns the figures of report.py into Markdown tables and an SVG chart.

A figure is the median of the runs. A ratio is taken within each run, and shown with its lowest and highest value.
"""
import math
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from statistics import geometric_mean, median
from typing import Any

Json = dict[str, Any]

CHART = "images/benchmarks.svg"  # below docs
ABSENT = "–"

# The rows of the requests table, by cluster and workload. The README has those that are marked.
REQUESTS = [
    ("one_node", "fill", "fill a table with {large} rows of 1 KB", True),
    ("one_node", "read-large", "read a random row of the {large}", True),
    ("one_node", "insert", "insert 100 bytes", True),
    ("one_node", "read", "read one cached row", False),
    ("one_node", "read10", "read ten cached rows", False),
    ("one_node", "insert-single", "insert, one at a time", False),
    ("one_node", "read-single", "read, one at a time", False),
    ("three_nodes", "insert", "insert 100 bytes, three nodes", True),
    ("three_nodes", "read", "read one cached row, three nodes", False),
]
NO_SIDE = {"ops_per_second": 0, "cpu_us_per_op": 0, "p99_us": 0}


def number(n: float) -> str:
    """Three significant digits. Zero stands for a figure that was not measured."""
    if n <= 0:
        return ABSENT
    digits = 2 - math.floor(math.log10(n))
    return f"{round(n, digits):,.{max(digits, 0)}f}"


def ratio(n: float) -> str:
    return ABSENT if n <= 0 else f"{n:.2f}" if n < 10 else f"{n:.0f}"


def middle(values: Iterable[float]) -> float:
    """The median, or zero if a run did not measure the figure."""
    ordered = sorted(values)
    return median(ordered) if ordered[0] > 0 else 0


def spread(ratios: Iterable[float]) -> str:
    ordered = sorted(ratios)
    text = ratio(middle(ordered))
    return text if text == ABSENT or len(ordered) == 1 else f"{text} ({ratio(ordered[0])}–{ratio(ordered[-1])})"


def count(n: int) -> str:
    return f"{n / 1e6:.3g} million" if n >= 1_000_000 else f"{n:,}"


def table(header: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    lines = ["| " + " | ".join(row) + " |" for row in [header, *rows]]
    return "\n".join([lines[0], "|---" + "|--:" * (len(header) - 1) + "|", *lines[1:]])


def listed(introduction: str, items: Iterable[str]) -> str:
    """A sentence that lists the items, or nothing if there are none."""
    text = "; ".join(items)
    return f"{introduction}: {text}." if text else ""


def paragraphs(*texts: str) -> str:
    return "\n\n".join(text for text in texts if text)


def stamp(runs: list[Json]) -> str:
    times = "once" if len(runs) == 1 else f"{len(runs)} times"
    return "Measured {times} on {date} with nodedb {release} (commit {commit}), on {machine}.".format(
        times=times, **runs[-1]["measured"])


def left_out(runs: list[Json]) -> str:
    return listed("Left out, because it could not be installed", sorted({name for run in runs for name in run["missing"]}))


def in_all(runs: list[Json]) -> list[str]:
    """The systems that every run has measured."""
    return [name for name in runs[0]["systems"] if all(name in run["systems"] for run in runs)]


@dataclass
class Request:
    """A row of the requests table, with both sides of each run. A side with failed operations counts as not measured."""

    label: str
    headline: bool
    runs: list[tuple[Json, Json]]

    def ratios(self, figure: str) -> list[float]:
        return [ours[figure] / peer[figure] if peer[figure] else 0 for ours, peer in self.runs]

    def ratio(self, figure: str) -> float:
        return middle(self.ratios(figure))

    def both(self, figure: str, unit: float = 1) -> str:
        return " / ".join(number(middle(run[side][figure] for run in self.runs) / unit) for side in (0, 1))


def large_rows(result: Json) -> int:
    results = [r for p in result["one_node"]["passes"] for r in p["results"]]
    return max((int(r["operations"]) for r in results if r["workload"] == "fill"), default=0)


def sides(comparison: Json, workload: str) -> tuple[Json, Json]:
    row = next((r for r in comparison["rows"] if r["workload"] == workload), None)
    ours, peer = (row[side] if row and not row[side].get("failed") else NO_SIDE for side in ("nodedb", "peer"))
    return ours, peer


def request_rows(runs: list[Json]) -> list[Request]:
    return [Request(label.format(large=count(large_rows(runs[0]))), marked, [sides(run[cluster], workload) for run in runs])
            for cluster, workload, label, marked in REQUESTS]


def complete(runs: list[Json]) -> bool:
    return not any(run["one_node"]["failed"] or run["three_nodes"]["failed"] for run in runs)


def gaps(runs: list[Json]) -> str:
    return "" if complete(runs) else "A dash means that the system could not be started, or that requests failed."


def warm_up(runs: list[Json], cluster: str) -> str:
    """How long Cassandra was under load before it was measured."""
    seconds = median(sum(w["seconds"] for w in run[cluster].get("warmed", []) if w["system"] == run[cluster]["peer"])
                     for run in runs)
    return f"{seconds:.0f} s"


def requests(runs: list[Json]) -> str:
    rows = request_rows(runs)
    cells = [[r.label, r.both("ops_per_second"), spread(r.ratios("ops_per_second")), r.both("cpu_us_per_op"),
              spread(r.ratios("cpu_us_per_op")), r.both("p99_us", 1000), spread(r.ratios("p99_us"))] for r in rows]
    return paragraphs(
        f"![Server CPU time per request, as a share of Cassandra's]({CHART})",
        table([f"nodedb / Cassandra {runs[0]['cassandra']}", "requests per second", "ratio", "CPU per request, µs", "ratio",
               "p99, ms", "ratio"], cells),
        gaps(runs),
        listed("Rows in which nodedb has the lower throughput", (r.label for r in rows if 0 < r.ratio("ops_per_second") < 1)),
        listed("Rows in which nodedb has the higher p99", (r.label for r in rows if r.ratio("p99_us") > 1)),
        f"{stamp(runs)} Cassandra's warm-up took {warm_up(runs, 'one_node')} on one node, before the fill, and "
        f"{warm_up(runs, 'three_nodes')} on three.")


def headline(runs: list[Json]) -> str:
    cells = [[r.label, r.both("ops_per_second"), r.both("p99_us", 1000), r.both("cpu_us_per_op"),
              spread(r.ratios("cpu_us_per_op"))] for r in request_rows(runs) if r.headline]
    result = runs[-1]
    measured = result["measured"]
    medians = f"The figures are the medians of {len(runs)} runs, with the range of the ratio in parentheses.\n"
    return paragraphs(
        table([f"nodedb / Cassandra {result['cassandra']}", "requests per second", "p99, ms", "server CPU per request, µs",
               "ratio of CPU"], cells),
        gaps(runs),
        f"{medians if len(runs) > 1 else ''}"
        f"The client is gocql with 64 requests in flight, and shares {measured['machine'].partition(' (')[0]} with the "
        f"servers. Each node has {result['memory_gib']} GiB of memory.\n"
        f"The {large_rows(result) / 1e6:.3g} GB of random rows exceed the databases' caches, but fit the operating system's.\n"
        "nodedb syncs each write before it answers; Cassandra does not.\n"
        f"[Benchmarks](docs/benchmarks.md) has the method, and the cases where nodedb is slower (nodedb {measured['release']}, "
        f"{measured['date']}).")


def chart(runs: list[Json]) -> str:
    """Bars of the CPU ratios. The chart has its own background, so it reads the same on light and dark pages."""
    bars = [(r.label, share) for r in request_rows(runs) if (share := r.ratio("cpu_us_per_op"))]
    width, left, top, step = 680, 280, 62, 24
    unit = (width - left - 50) / max([1, *(share for _, share in bars)])
    bottom, peer = top + step * len(bars), left + unit
    title = "Server CPU time per request, as a share of Cassandra's (lower is better)"
    lines = [
        (f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{bottom + 14}" viewBox="0 0 {width} {bottom + 14}"'
         ' role="img" font-family="Helvetica, Arial, sans-serif" font-size="13" fill="#1f2328">'),
        f"<title>{title}</title>",
        '<rect width="100%" height="100%" rx="6" fill="#f6f8fa"/>',
        f'<text x="16" y="26" font-size="15" font-weight="bold">{title}</text>',
        f'<text x="{peer:.0f}" y="{top - 10}" text-anchor="middle" fill="#59636e">Cassandra</text>',
        f'<path d="M{peer:.0f} {top - 4}V{bottom}" stroke="#59636e" stroke-dasharray="4 3"/>']
    for i, (label, share) in enumerate(bars):
        y = top + step * i
        lines += [f'<text x="{left - 10}" y="{y + 15}" text-anchor="end">{label}</text>',
                  f'<rect x="{left}" y="{y + 2}" width="{share * unit:.0f}" height="17" fill="#0969da"/>',
                  f'<text x="{left + share * unit + 6:.0f}" y="{y + 15}">{ratio(share)}</text>']
    return "\n".join([*lines, "</svg>\n"])


def sql(runs: list[Json]) -> str:
    scale = runs[0]["scale"]
    labels = {"warm": f"TPC-H, scale factor {scale:g}, one node", "quorum": f"TPC-H, scale factor {scale / 10:g}, three nodes",
              "first": f"the first query after loading scale factor {scale:g}",
              "clickbench": f"ClickBench, {count(runs[0]['hits'])} rows, one node"}
    cells = []
    for case, label in labels.items():
        results = [run["cases"][case] for run in runs]
        ours, duck = ([geometric_mean(r[side].values()) for r in results] for side in ("nodedb", "base"))
        ratios = {name: median(r["nodedb"][name] / r["base"][name] for r in results) for name in results[0]["nodedb"]}
        worst = max(ratios, key=ratios.__getitem__)
        cells.append([label, number(middle(ours)), number(middle(duck)), spread(a / b for a, b in zip(ours, duck, strict=True)),
                      f"{ratio(ratios[worst])} ({worst})"])
    return paragraphs(table(["", "nodedb, ms", f"DuckDB {runs[0]['duckdb']}, ms", "ratio", "worst ratio"], cells), stamp(runs))


def series_figures(system: Json) -> dict[str, float]:
    queries = {"one": "one host for an hour", "last": "the last point of each host", "threshold": "values above a threshold",
               "hourly": "hourly means of all hosts"}
    return {"ingest, ns per value": system["nanoseconds"], "bytes per value": system["bytes"]} | {
        f"{label}, ms": system["milliseconds"][query] for query, label in queries.items()}


def series(runs: list[Json]) -> str:
    systems = in_all(runs)
    figures = [[series_figures(run["systems"][name]) for name in systems] for run in runs]
    cells = []
    for label in figures[0][0]:
        rows = [[system[label] for system in run] for run in figures]
        cells.append([label, *(number(middle(column)) for column in zip(*rows, strict=True)),
                      spread(row[0] / best if (best := min(row[1:], default=0)) > 0 else 0 for row in rows)])
    return paragraphs(table([f"{count(runs[0]['values'])} values", *systems, "nodedb / the best peer"], cells),
                      left_out(runs), stamp(runs))


def vectors(runs: list[Json]) -> str:
    cells = []
    for name in in_all(runs):
        recall, query, build = ([run["systems"][name][figure] for run in runs] for figure in ("recall", "query_ms", "build_seconds"))
        cells.append([name, f"{median(recall):.3f}", spread(query), spread(build)])
    header = [f"{count(runs[0]['rows'])} vectors of {runs[0]['dimensions']} dimensions", "recall", "CPU per query, ms",
              "CPU to load and build, s"]
    return paragraphs(table(header, cells), left_out(runs), stamp(runs))
