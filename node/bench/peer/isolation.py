"""Measures small requests beside long work, on a node that has core 0 to itself.

Scenarios:
  scans                             100 point reads a second beside 0, 2, 16 and 128 filtering scans of another client
  first-scan, backup, join, repair  80% reads and 20% writes at a third of the peak rate: alone, then beside the job
  stream-rate, repair-rate          the speed of the job alone, then beside 30 writes a second to another table
  shares                            two saturating roles with shares of 1 and 4, on an empty node (nodedb only)

Each line is one window, which ends early if its job does. Latencies count from a request's scheduled start. The peak
is measured once and kept with the data, so that all builds get the same rate.
"""
import argparse
import json
import os
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any

from isolation_systems import FILTERING, PASSWORD, Cassandra, Job, Nodedb, System
from nodes import cpu_seconds, run, until

Json = dict[str, Any]
Starter = Callable[[], AbstractContextManager[Job]]
PROBE_RATE = 100
TRICKLE_RATE = 30
POLL_SECONDS = 0.25
# The workload, its requests in flight, and the connections of the role with fewer shares.
SHARED_WORKLOADS = ("read", 256, 4), ("read", 256, 1000), ("partition", 256, 4), ("insert", 1024, 4)


def requests(system: System, workload: str, rate: int) -> list[str]:
    flags = f"--reuse-data --rows {system.rows} --seconds {system.args.seconds}"
    return system.bench(workload, f"{flags} --rate {rate} --in-flight 256" if rate else flags)


def window(system: System, command: list[str] | None, job: Job | None = None) -> Json:
    """Runs a command of nodedb bench, or only waits, and returns the latencies and the job's progress per second."""
    progress = job.progress() if job else 0
    began, cpu = time.monotonic(), cpu_seconds(system.pid)
    with subprocess.Popen(command or ["sleep", str(system.args.seconds)], stdout=subprocess.PIPE,
                          stderr=subprocess.PIPE, text=True) as client:
        while client.poll() is None and (not job or job.running()):
            with suppress(subprocess.TimeoutExpired):
                client.wait(POLL_SECONDS)
        client.terminate()
        out, errors = client.communicate()
    seconds = time.monotonic() - began
    result: Json = {"seconds": seconds, "cpu": (cpu_seconds(system.pid) - cpu) / seconds, "latency": {}}
    if job:
        result |= {"progress": (job.progress() - progress) / seconds, "job_ended": not job.running()}
    if command:
        measured = json.loads(out)["results"][0] if out else None
        if not measured or measured["wrong"]:
            sys.exit(f"nodedb bench failed: {errors}")
        kinds = measured.get("latency_by_kind", {"all": measured["latency"]})
        result["latency"] = {kind.removeprefix("over"): v for kind, v in reversed(kinds.items())}
        result |= {"requests_per_second": measured["ops_per_second"], "failed_requests": measured["failed"]}
    return result


@contextmanager
def filtering(system: System, in_flight: int, failures: list[Exception]) -> Iterator[Job]:
    """Keeps scans that match no row in flight on one connection."""
    stop = threading.Event()
    done, left = 0, in_flight

    def send() -> None:
        session.execute_async(statement).add_callbacks(answered, answered)

    def answered(answer: object) -> None:
        nonlocal done, left
        if isinstance(answer, Exception):
            failures.append(answer)
        else:
            done += 1
        if stop.is_set():
            left -= 1
        else:
            send()

    with system.connect() as session:
        statement = session.prepare(FILTERING)
        for _ in range(in_flight):
            send()
        time.sleep(0.5)
        yield Job(lambda: done)
        stop.set()
        until(lambda: left == 0, "the scans to end")


def scans(system: System) -> Iterator[Json]:
    with system.nodes(1):
        for in_flight in 0, 2, 16, 128:
            failures: list[Exception] = []
            with filtering(system, in_flight, failures) as job:
                result = window(system, requests(system, "read-large", PROBE_RATE), job)
            yield {"window": f"beside {in_flight}", "failed_scans": len(failures)} | result


def fixed_rate(system: System, nodes: int) -> int:
    if system.args.rate:
        return int(system.args.rate)
    peak = system.kept / f"peak-{nodes}"
    if not peak.exists():
        with system.nodes(nodes):
            peak.write_text(str(json.loads(run(*requests(system, "mixed-large", 0)))["results"][0]["ops_per_second"]))
    return round(float(peak.read_text()) / 3)


def latency(system: System, nodes: int, start: Starter) -> Iterator[Json]:
    command = requests(system, "mixed-large", fixed_rate(system, nodes))
    with system.nodes(nodes):
        alone = window(system, command)
        yield {"window": "alone"} | alone
        with start() as job:
            beside = window(system, command, job)
            ratios = {f"{k} p99": beside["latency"][k]["p99_us"] / v["p99_us"] for k, v in alone["latency"].items()}
            yield {"window": "beside", "ratios": ratios} | beside


def speed(system: System, nodes: int, start: Starter) -> Iterator[Json]:
    """Starts the job anew for each window, so that both see the same part of it."""
    flags = f"--keyspace trickle --replication 2 --rate {TRICKLE_RATE} --seconds {system.args.seconds}"

    def measure(command: list[str] | None) -> Json:
        with system.nodes(nodes):
            run(*system.bench("insert", f"{flags} --ops 1"))  # creates the table
            with start() as job:
                return window(system, command, job)

    alone = measure(None)
    yield {"window": "alone"} | alone
    beside = measure(system.bench("insert", f"{flags} --reuse-data"))
    ratios = {"speed": beside["progress"] / alone["progress"]} if alone["progress"] else {}
    yield {"window": "beside", "ratios": ratios} | beside


def shares(system: System) -> Iterator[Json]:
    """Counts the requests that the node answers for each role, while both are running."""
    if not isinstance(system, Nodedb):
        return
    with system.roles({"low": 1, "high": 4}):
        for workload, in_flight, connections in SHARED_WORKLOADS:
            with ExitStack() as clients:
                commands = []
                for role, count in ("low", connections), ("high", 4):
                    flags = f"--user {role} --password {PASSWORD} --keyspace {role}"
                    run(*system.bench(workload, f"{flags} --ops 1"))
                    flags += f" --reuse-data --seconds 600 --connections {count} --in-flight {max(in_flight, count)}"
                    commands.append((role, system.bench(workload, flags)))
                for role, command in commands:
                    system.start_load(clients, role, command)
                low, high = system.answered("low"), system.answered("high")
                result = window(system, None)
                ratio = (system.answered("high") - high) / (system.answered("low") - low)
            yield {"window": f"{workload}, {connections} connections", "ratios": {"requests": ratio}} | result


SCENARIOS: dict[str, Callable[[System], Iterator[Json]]] = {
    "scans": scans,
    "first-scan": lambda s: latency(s, 1, s.first_scan),
    "backup": lambda s: latency(s, 1, s.backup),
    "join": lambda s: latency(s, 1, s.join),
    "stream-rate": lambda s: speed(s, 1, s.join),
    "repair": lambda s: latency(s, 2, s.repair),
    "repair-rate": lambda s: speed(s, 2, s.repair),
    "shares": shares,
}


def describe(scenario: str, r: Json) -> str:
    parts = [f"{scenario:11} {r['window']:10} {r['seconds']:4.1f} s", f"CPU {r['cpu']:4.0%}",
             f"{r.get('requests_per_second', 0):5.0f}/s"]
    parts += [f"{k} p50 {v['p50_us'] / 1e3:6.2f} p99 {v['p99_us'] / 1e3:6.1f} ms" for k, v in r["latency"].items()]
    if "progress" in r:
        parts.append(f"{r['progress']:.1f} scans/s" if scenario == "scans" else f"{r['progress'] / 1e6:.1f} MB/s")
    parts += [f"{name} x{ratio:.2f}" for name, ratio in r.get("ratios", {}).items()]
    parts += [f"{r[f'failed_{what}']} {what} failed" for what in ("requests", "scans") if r.get(f"failed_{what}")]
    return " | ".join(parts + (["the job ended"] if r.get("job_ended") else []))


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser("isolation", description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    add = parser.add_argument
    add("binary", type=os.path.abspath)
    add("scenarios", nargs="*", help="default: all")
    add("--cassandra", action="store_true", help="measure Cassandra instead of nodedb")
    add("--gb", type=float, default=3, help="data on the measured node (default: %(default)s)")
    add("--seconds", type=int, default=10, help="length of a window (default: %(default)s)")
    add("--rate", type=int, help="requests per second (default: a third of the peak)")
    add("--flags", default="", help="for nodedb start, such as --flags='--anti-entropy-throttle 0'")
    add("--keep", type=lambda p: Path(p).resolve(), default=Path(tempfile.gettempdir(), "nodedb-peer-isolation"),
        help="folder for the prepared data, the peak and the logs (default: %(default)s)")
    add("--remote", default="/dev/shm", help="another disk, for backups and joining nodes (default: %(default)s)")
    add("--addresses", default="127.0.71", help="first three numbers of the addresses (default: %(default)s)")
    add("--json", action="store_true", help="print each window as a line of JSON")
    args = parser.parse_intermixed_args()
    if unknown := set(args.scenarios) - set(SCENARIOS):
        parser.error(f"unknown scenario {min(unknown)}: expected one of {', '.join(SCENARIOS)}")
    return args


def main() -> None:
    args = arguments()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with tempfile.TemporaryDirectory(dir=args.remote) as remote, ExitStack() as stack:
        system = (Cassandra if args.cassandra else Nodedb)(args, Path(remote), stack)
        print(f"The data and the logs are in {system.kept}.", file=sys.stderr)
        system.prepare()
        os.sched_setaffinity(0, {1})
        for name, scenario in SCENARIOS.items():
            if name in (args.scenarios or SCENARIOS):
                for result in scenario(system):
                    print(json.dumps({"scenario": name} | result) if args.json else describe(name, result))


if __name__ == "__main__":
    main()
