"""Shortens the output of go test -json, and reports what did not run.

go test -json ./... | python3 .ci/results.py record FILE    prints packages and failures; appends the results to FILE
python3 .ci/results.py skipped FILE                         prints the skipped tests
python3 .ci/results.py report FILE                          also fails if a guarantee is untested, or nothing runs a test
"""

import json
import os
import re
import shutil
import subprocess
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
TEST_FUNCTION = re.compile(r"^func ((?:Test|Fuzz)\w*)\(\w+ \*testing\.[TF]\)", re.MULTILINE)
GO_TEST_COMMAND = re.compile(r"\bgo test [^`#\n]+")
FLAG = re.compile(r"(?<!\S)-[a-z][\w-]*")


class Result(NamedTuple):
    package: str
    test: str
    action: str  # pass, fail or skip
    reason: str  # of a skip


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
                yield Result(package.removeprefix(MODULE), test, action, reason)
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


def output_of(*command: str) -> str:
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout


def declared_tests() -> Iterator[tuple[str, str]]:
    """Yields the package and name of each test in the source for this platform."""
    template = "{{.ImportPath}} {{join .TestGoFiles \" \"}} {{join .XTestGoFiles \" \"}}"
    for line in output_of("go", "list", "-f", template, "./...").splitlines():
        path, *files = line.split()
        package = path.removeprefix(MODULE)
        for file in files:
            for test in TEST_FUNCTION.findall(Path(package, file).read_text(encoding="utf-8")):
                yield package, test


def documented_commands() -> list[list[str]]:
    """Returns the words of each go test command in a Markdown page."""
    pages = output_of("git", "ls-files", "*.md", ":!CHANGELOG.md").splitlines()
    text = "\n".join(Path(page).read_text(encoding="utf-8") for page in pages).replace("\\|", "|")
    return [command.replace("'", "").split() for command in GO_TEST_COMMAND.findall(text)]


def runs(command: list[str], skipped: Result) -> bool:
    """Reports whether a command selects a test by name, and passes each flag that the reason of its skip names."""
    if f"./{skipped.package}" not in command or "-run" not in command[:-1]:
        return False
    pattern = command[command.index("-run") + 1].split("/")[0]
    return bool(re.search(pattern, skipped.test)) and all(flag in command for flag in FLAG.findall(skipped.reason))


def every_test_runs(results: dict[tuple[str, str], Result]) -> bool:
    """Checks each test that this run left out for its scale, for a flag, or silently. Other skips are this machine's."""
    campaign = output_of(".ci/campaign", "--list").splitlines()
    commands = documented_commands()
    all_run = True
    for package, test in declared_tests():
        result = results.get((package, test), Result(package, test, "did not run", ""))
        if "NODEDB_TEST_SCALE" in result.reason:
            is_run, remedy = f"./{package} {test}" in campaign, "name testscale.Campaign in the test's own body"
        elif result.action == "did not run" or FLAG.search(result.reason):
            is_run, remedy = any(runs(command, result) for command in commands), "add its command to CONTRIBUTING.md"
        else:
            continue
        if not is_run:
            all_run = False
            print(f"FAIL: nothing runs {package} {test} ({result.reason or result.action}): {remedy}")
    return all_run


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
    return all([guarantees_hold(results), every_test_runs(results)])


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
