"""Measures the current build beside its peers, and writes the tables of docs/benchmarks.md.

Each section replaces only its own table, as soon as it ends. A section that fails keeps its old table, the others still
run, and the exit status is 1. A run of all sections takes a quarter of an hour on two cores, and there are three. They
need a machine that does nothing else.
"""
import argparse
import contextlib
import json
import os
import platform
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import report_tables as tables
from report_tables import Json

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]
CACHE = Path(tempfile.gettempdir()) / "nodedb-peer-report"
PAGE = "docs/benchmarks.md"


class SectionError(Exception):
    """A section has no result."""


@dataclass
class Sizes:
    """The flags of the measuring programs."""

    sql: str
    series: str
    vectors: str


FULL = Sizes(
    sql="--scale 1 --hits 2000000", series="--scale 1", vectors="--rows 50000 --queries 200")
QUICK = Sizes(
    # Below a scale of 0.01, which three nodes get, TPC-H's generator repeats primary keys.
    sql="--scale 0.1 --hits 50000 --rounds 1", series="--scale 0.1", vectors="--rows 3000 --queries 50")


@dataclass
class Measurements:
    """Runs the measuring programs, and returns their JSON."""

    binary: Path
    sizes: Sizes
    addresses: str
    work: Path

    def sql(self) -> Json:
        return self._script("analytics", "first", "warm", "cluster", "clickbench", *self.sizes.sql.split(),
                            "--generated", CACHE / "generated", "--net", f"{self.addresses}.")

    def series(self) -> Json:
        return self._script("series", "wide", *self.sizes.series.split(), "--net", f"{self.addresses}.")

    def vectors(self) -> Json:
        return self._script("vectors", *self.sizes.vectors.split(), "--replace", 0, "--host", f"{self.addresses}.1")

    def _script(self, name: str, *arguments: object) -> Json:
        file = self.work / f"{name}.json"
        status, _ = execute(HERE / name, self.binary, *arguments, "--json", file, capture=False)
        if status != 0:
            raise SectionError(f"the script {name} exited with status {status}")
        result: Json = json.loads(file.read_text())
        return result


SECTIONS: dict[str, tuple[Callable[[Measurements], Json], Callable[[list[Json]], str]]] = {
    "sql": (Measurements.sql, tables.sql),
    "time-series": (Measurements.series, tables.series), "vector-search": (Measurements.vectors, tables.vectors)}


def execute(*command: object, environment: dict[str, str] | None = None, capture: bool = True) -> tuple[int, str]:
    """Returns a program's exit status and output. However this ends, nothing that the program started is left."""
    with tempfile.TemporaryFile("w+") as output:
        # In its own session the program gets exactly one signal, so a Ctrl-C cannot interrupt its cleanup.
        process = subprocess.Popen([str(c) for c in command], cwd=HERE, env=os.environ | (environment or {}),
                                   stdout=output if capture else sys.stderr, start_new_session=True)
        try:
            process.wait()
        finally:
            process.terminate()
            with contextlib.suppress(subprocess.TimeoutExpired):
                process.wait(90)
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
        output.seek(0)
        return process.returncode, output.read()


def output_of(*command: object, environment: dict[str, str] | None = None) -> str:
    status, output = execute(*command, environment=environment)
    if status != 0:
        sys.exit(f"{' '.join(map(str, command))} exited with status {status}")
    return output.strip()


def progress(message: str) -> None:
    print(time.strftime("%H:%M:%S"), "report:", message, file=sys.stderr)


def describe(binary: Path) -> Json:
    """Returns what is measured, and where. Changed pages don't count as changes of the commit."""
    changed = output_of("git", "-C", ROOT, "status", "--porcelain", "--", "*.go", "go.mod")
    model = re.search(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())
    processor = re.sub(r"\((R|TM)\)| Processor| CPU", "", model[1]) if model else platform.machine()
    memory = os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES") / (1 << 30)
    return {"date": time.strftime("%Y-%m-%d"), "release": json.loads(output_of(binary, "version", "--json"))["release"].split()[0],
            "commit": output_of("git", "rev-parse", "--short", "HEAD") + (" with changes" if changed else ""),
            "machine": f"{len(os.sched_getaffinity(0))} cores ({processor}) and {memory:.0f} GiB of memory"}


def replace(page: Path, name: str, text: str) -> None:
    """Replaces what is between a page's two markers of that name."""
    begin, end = f"<!-- {name}:begin -->", f"<!-- {name}:end -->"
    before, found_begin, rest = page.read_text().partition(begin)
    _, found_end, after = rest.partition(end)
    if not (found_begin and found_end):
        raise SectionError(f"{page} lacks the lines {begin} and {end}")
    page.write_text(f"{before}{begin}\n{text}\n{end}{after}")
    progress(f"wrote {name} in {page}")


def run_sections(args: argparse.Namespace, work: Path) -> tuple[Json, list[str]]:
    """Returns the results, and the names of the sections that failed."""
    binary = args.binary or work / "nodedb"
    if not args.binary and not args.saved:
        progress("building nodedb")
        output_of("go", "build", "-C", ROOT, "-o", binary, ".", environment={"CGO_ENABLED": "0"})
    measured = {} if args.saved else describe(binary)
    measurements = Measurements(binary, QUICK if args.quick else FULL, args.addresses, work)
    results, failed = {}, []
    for section in args.sections:
        file, begun = CACHE / ("quick" if args.quick else "full") / f"{section}.json", time.time()
        try:
            runs: list[Json] = []
            while not args.saved and len(runs) < args.runs:
                progress(f"measuring {section}, run {len(runs) + 1} of {args.runs}")
                runs.append(SECTIONS[section][0](measurements) | {"measured": measured})
                file.parent.mkdir(parents=True, exist_ok=True)
                file.write_text(json.dumps(runs, indent=1))
                progress(f"{section} has taken {time.time() - begun:.0f} s; its figures are in {file}")
            results[section] = json.loads(file.read_text())
            replace(args.out / PAGE, section, SECTIONS[section][1](results[section]))
        except (SectionError, OSError) as e:
            progress(f"{section} FAILED: {e}")
            failed.append(section)
    return results, failed


def absolute(path: str) -> Path:
    return Path(path).resolve()


def main() -> None:
    parser = argparse.ArgumentParser(prog="report", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("sections", nargs="*", default=list(SECTIONS), help=f"some of {', '.join(SECTIONS)}; without any: all")
    parser.add_argument("--quick", action="store_true", help=f"try it with tiny sizes, and write to {CACHE / 'quick'}")
    parser.add_argument("--runs", type=int, default=3, help="how often each section is measured (default: 3)")
    parser.add_argument("--out", type=absolute, help="write to a copy of the page in this folder")
    parser.add_argument("--binary", type=absolute, help="a build of the working tree; without it, one is made")
    parser.add_argument("--saved", action="store_true", help="measure nothing, and write the tables from the last runs")
    parser.add_argument("--addresses", default="127.0.26", help="the first three numbers of the servers' addresses")
    parser.add_argument("--json", action="store_true", help="also print all figures as JSON")
    args = parser.parse_intermixed_args()
    if unknown := set(args.sections) - set(SECTIONS):
        parser.error(f"unknown section {unknown.pop()}: choose from {', '.join(SECTIONS)}")
    if args.runs < 1:
        parser.error("--runs: expected 1 or more")
    args.out = args.out or (CACHE / "quick" if args.quick else ROOT)
    if not (args.out / PAGE).exists():
        (args.out / PAGE).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / PAGE, args.out / PAGE)
    for number in signal.SIGINT, signal.SIGTERM, signal.SIGHUP:
        if signal.getsignal(number) != signal.SIG_IGN:  # as under nohup
            signal.signal(number, lambda *_: sys.exit("report: interrupted"))
    with tempfile.TemporaryDirectory() as work:
        results, failed = run_sections(args, Path(work))
    if args.json:
        print(json.dumps(results, indent=1))
    if failed:
        sys.exit(f"report: failed: {', '.join(failed)}")


if __name__ == "__main__":
    main()
