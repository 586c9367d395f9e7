"""Turns the figures of report.py into Markdown tables and an SVG chart."""
import math
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from statistics import geometric_mean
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


def stamp(result: Json) -> str:
    return "Measured on {date} with nodedb {release} (commit {commit}), on {machine}.".format(**result["measured"])


def left_out(result: Json) -> str:
    return listed("Left out, because it could not be installed", result["missing"])


@dataclass
class Request:
    """A row of the requests table. A side with failed operations counts as not measured."""

    label: str
    headline: bool
    ours: Json
    peer: Json

    def ratio(self, figure: str) -> float:
        return float(self.ours[figure] / self.peer[figure]) if self.peer[figure] else 0

    def both(self, figure: str, unit: float = 1) -> str:
        return f"{number(self.ours[figure] / unit)} / {number(self.peer[figure] / unit)}"


def large_rows(result: Json) -> int:
    results = [r for p in result["one_node"]["passes"] for r in p["results"]]
    return max((int(r["operations"]) for r in results if r["workload"] == "fill"), default=0)


def request_rows(result: Json) -> list[Request]:
    rows = []
    for cluster, workload, label, marked in REQUESTS:
        row = next((r for r in result[cluster]["rows"] if r["workload"] == workload), None)
        ours, peer = (row[side] if row and not row[side].get("failed") else NO_SIDE for side in ("nodedb", "peer"))
        rows.append(Request(label.format(large=count(large_rows(result))), marked, ours, peer))
    return rows


def complete(result: Json) -> bool:
    return not (result["one_node"]["failed"] or result["three_nodes"]["failed"])


def gaps(result: Json) -> str:
    return "" if complete(result) else "A dash means that the system could not be started, or that requests failed."


def warm_up(comparison: Json) -> str:
    """How long Cassandra was under load before it was measured."""
    seconds = sum(w["seconds"] for w in comparison.get("warmed", []) if w["system"] == comparison["peer"])
    return f"{seconds:.0f} s"


def requests(result: Json) -> str:
    rows = request_rows(result)
    cells = [[r.label, r.both("ops_per_second"), ratio(r.ratio("ops_per_second")), r.both("cpu_us_per_op"),
              ratio(r.ratio("cpu_us_per_op")), r.both("p99_us", 1000), ratio(r.ratio("p99_us"))] for r in rows]
    return paragraphs(
        f"![Server CPU time per request, as a share of Cassandra's]({CHART})",
        table([f"nodedb / Cassandra {result['cassandra']}", "requests per second", "ratio", "CPU per request, µs", "ratio",
               "p99, ms", "ratio"], cells),
        gaps(result),
        listed("Rows in which nodedb has the lower throughput", (r.label for r in rows if 0 < r.ratio("ops_per_second") < 1)),
        listed("Rows in which nodedb has the higher p99", (r.label for r in rows if r.ratio("p99_us") > 1)),
        f"{stamp(result)} Cassandra's warm-up took {warm_up(result['one_node'])} on one node, before the fill, and "
        f"{warm_up(result['three_nodes'])} on three.")


def headline(result: Json) -> str:
    cells = [[r.label, r.both("ops_per_second"), r.both("cpu_us_per_op"), r.both("p99_us", 1000)]
             for r in request_rows(result) if r.headline]
    measured = result["measured"]
    return paragraphs(
        table([f"nodedb / Cassandra {result['cassandra']}", "requests per second", "server CPU per request, µs", "p99, ms"], cells),
        gaps(result),
        f"The client is gocql with 64 requests in flight, and shares {measured['machine'].partition(' (')[0]} with the "
        f"servers. Each node has {result['memory_gib']} GiB of memory.\n"
        f"The {large_rows(result) / 1e6:.3g} GB of random rows exceed the databases' caches, but fit the operating system's.\n"
        "nodedb syncs each write before it answers; Cassandra does not.\n"
        f"[Benchmarks](docs/benchmarks.md) has the method, and the cases where nodedb is slower (nodedb {measured['release']}, "
        f"{measured['date']}).")


def chart(result: Json) -> str:
    """Bars of the CPU ratios. The chart has its own background, so it reads the same on light and dark pages."""
    bars = [(r.label, share) for r in request_rows(result) if (share := r.ratio("cpu_us_per_op"))]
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


def sql(result: Json) -> str:
    scale = result["scale"]
    labels = {"warm": f"TPC-H, scale factor {scale:g}, one node", "quorum": f"TPC-H, scale factor {scale / 10:g}, three nodes",
              "first": f"the first query after loading scale factor {scale:g}",
              "clickbench": f"ClickBench, {count(result['hits'])} rows, one node"}
    cells = []
    for case, label in labels.items():
        ours, duck = result["cases"][case]["nodedb"], result["cases"][case]["base"]
        ratios = {name: ours[name] / duck[name] for name in ours}
        worst = max(ratios, key=ratios.__getitem__)
        cells.append([label, number(geometric_mean(ours.values())), number(geometric_mean(duck.values())),
                      ratio(geometric_mean(ratios.values())), f"{ratio(ratios[worst])} ({worst})"])
    return paragraphs(table(["", "nodedb, ms", f"DuckDB {result['duckdb']}, ms", "ratio", "worst ratio"], cells), stamp(result))


def series(result: Json) -> str:
    systems = result["systems"]
    queries = {"one": "one host for an hour", "last": "the last point of each host", "threshold": "values above a threshold",
               "hourly": "hourly means of all hosts"}
    rows = {"ingest, ns per value": [s["nanoseconds"] for s in systems.values()],
            "bytes per value": [s["bytes"] for s in systems.values()]}
    rows |= {f"{label}, ms": [s["milliseconds"][query] for s in systems.values()] for query, label in queries.items()}
    return paragraphs(
        table([f"{count(result['values'])} values", *systems, "nodedb / the best peer"],
              ([label, *map(number, row), ratio(row[0] / best if (best := min(row[1:], default=0)) > 0 else 0)]
               for label, row in rows.items())),
        left_out(result), stamp(result))


def vectors(result: Json) -> str:
    cells = ([name, f"{s['recall']:.3f}", number(s["query_ms"]), number(s["build_seconds"])] for name, s in result["systems"].items())
    header = [f"{count(result['rows'])} vectors of {result['dimensions']} dimensions", "recall", "CPU per query, ms",
              "CPU to load and build, s"]
    return paragraphs(table(header, cells), left_out(result), stamp(result))
