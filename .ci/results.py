"""Shortens the output of go test -json, and reports what did not run.

go test -json ./... | python3 .ci/results.py record FILE    prints packages and failures; appends the results to FILE
python3 .ci/results.py report FILE                          prints the skipped tests; fails if a guarantee is untested
"""

import json
import os
import re
import shutil
import sys
from collections import defaultdict
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import NamedTuple

MODULE = "github.com/nodedb/nodedb/"
GUARANTEES = Path("docs/concepts/guarantees.md")
CITATION = re.compile(r"\[(Test\w+)\]\(\.\./\.\./([^)]+)/[^/)]+\)")
FRAME = re.compile(r"^(=== (RUN|PAUSE|CONT|NAME) .*| *--- SKIP: .*)\n", re.MULTILINE)
LOG_PREFIX = re.compile(r"^ +\S+\.go:\d+: ", re.MULTILINE)
# These begin the reasons of e2e.NeedsRight and e2e.Needs.
NO_RIGHT, NO_PROGRAM = "this machine refuses", "this machine lacks"


class Result(NamedTuple):
    package: str
    test: str
    action: str  # pass, fail or skip
    reason: str  # of a skip
    seconds: float = 0


def show(output: list[str]) -> None:
    print(FRAME.sub("", "".join(output)), end="", flush=True)


def last_message(output: list[str]) -> str:
    message = LOG_PREFIX.split(FRAME.sub("", "".join(output)))[-1]
    return " ".join(message.split()) or "no reason given"


def follow(lines: Iterable[str]) -> Iterator[Result]:
    """Yields each test's result. Keeps its output until it ends, and prints that unless it passed or was skipped."""
    running: defaultdict[str, dict[str, list[str]]] = defaultdict(dict)
    for line in lines:
        try:
            event: dict[str, str] = json.loads(line)
            action = event["Action"]
        except (ValueError, TypeError, KeyError):
            show([line])
            continue
        package, test = event.get("Package", ""), event.get("Test", "")
        if action == "build-output":
            show([event["Output"]])
        elif action == "output":
            running[package].setdefault(test, []).append(event["Output"])
        elif action in ("pass", "fail", "skip"):
            output = running[package].pop(test, [])
            if test:
                if action == "fail":
                    show(output)
                reason = last_message(output) if action == "skip" else ""
                yield Result(package.removeprefix(MODULE), test, action, reason, float(event.get("Elapsed", 0)))
            elif action == "fail":
                for unfinished in running.pop(package).values():  # after a panic or a timeout
                    show(unfinished)
                show(output)
            else:
                del running[package]
                show(output[-1:])
    for tests in running.values():  # go test itself was killed
        for unfinished in tests.values():
            show(unfinished)


def record(path: Path) -> None:
    with path.open("a") as file:
        for result in follow(sys.stdin):
            print(json.dumps(result), file=file, flush=True)  # two runs may append at once


def print_skipped(results: Iterable[Result]) -> None:
    by_reason: defaultdict[str, dict[str, list[str]]] = defaultdict(dict)
    for result in sorted(results):
        if result.action == "skip":
            # Reasons such as "run it with -apps NAME" form one group.
            reason = re.sub(r"(with -\w+) \S+$", r"\1", result.reason)
            by_reason[reason].setdefault(result.package, []).append(result.test)
    for reason, packages in sorted(by_reason.items()):
        print(f"skipped: {reason}")
        for package, tests in packages.items():
            print(f"    {package}: {' '.join(tests)}")


def guarantees_hold(results: dict[tuple[str, str], Result]) -> bool:
    can_install = os.geteuid() == 0 and shutil.which("apt-get")
    excuses = (NO_RIGHT,) if can_install else (NO_RIGHT, NO_PROGRAM)
    cited = sorted(set(CITATION.findall(GUARANTEES.read_text(encoding="utf-8"))))
    passed, hold = 0, bool(cited)
    for test, package in cited:
        result = results.get((package, test), Result(package, test, "did not run", ""))
        if result.action == "pass":
            passed += 1
        elif result.reason.startswith(excuses):
            print(f"WARNING: A GUARANTEE WAS NOT TESTED: {package} {test}: {result.reason}")
        else:
            hold = False
            print(f"FAIL: a guarantee cites {package} {test}: {result.reason or result.action}")
    print(f"{passed} of the {len(cited)} tests that {GUARANTEES} cites have passed")
    return hold


def read(path: Path) -> dict[tuple[str, str], Result]:
    results: dict[tuple[str, str], Result] = {}
    for line in path.read_text().splitlines():
        result = Result(*json.loads(line))
        key = result.package, result.test
        # One step of CI may skip a test that another step runs.
        if key not in results or results[key].action == "skip" or result.action == "fail":
            results[key] = result
    return results


def report(path: Path) -> bool:
    results = read(path)
    print_skipped(results.values())
    return guarantees_hold(results)


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["record", name]:
            record(Path(name))
        case ["skipped", name]:
            print_skipped(read(Path(name)).values())
        case ["report", name]:
            sys.exit(0 if report(Path(name)) else 1)
        case _:
            sys.exit(__doc__)
