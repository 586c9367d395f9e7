"""Turns the figures of report.py into Markdown tables.

A figure is the median of the runs. A ratio is taken within each run, and shown with its lowest and highest value.
"""
import math
from collections.abc import Iterable, Sequence
from statistics import geometric_mean, median
from typing import Any

Json = dict[str, Any]

ABSENT = "–"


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
