"""Writes rows with a TTL at a steady rate to any CQL cluster, and compares its files with the live data.

Every node holds every row. The last node is down for the middle half of the run. Values are random, so they don't compress.
"""
import argparse
import contextlib
import json
import os
import statistics
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from cassandra import ConsistencyLevel
from cassandra.cluster import EXEC_PROFILE_DEFAULT, Cluster, ExecutionProfile
from cassandra.policies import WhiteListRoundRobinPolicy

KINDS = "sstables", "commit_log", "hints"
Sample = dict[str, Any]


def sizes(directory: Path) -> dict[str, int]:
    """Returns the allocated bytes of each kind of file in a data directory of nodedb or Cassandra."""
    total = dict.fromkeys(KINDS, 0)
    for folder, _, names in os.walk(directory):
        for path in (Path(folder, name) for name in names):
            if "hints" in path.relative_to(directory).parts:
                kind = "hints"
            elif path.suffix in (".sst", ".blob", ".db"):
                kind = "sstables"
            elif path.suffix == ".log" and path.stem[-1].isdigit():
                kind = "commit_log"
            else:
                continue
            with contextlib.suppress(FileNotFoundError):  # a compaction has deleted it
                total[kind] += path.stat().st_blocks * 512
    return total


def write(args: argparse.Namespace, session: Any) -> list[Sample]:
    """Writes for all periods, and returns the sizes of each node in each second. A failed write ends the run."""
    insert = session.prepare("INSERT INTO bench_expiry.events (id, body) VALUES (?, ?)")
    seconds = args.periods * args.ttl
    events = {seconds // 4: ("one node down", args.stop), seconds * 3 // 4: ("after its return", args.start)}
    samples, commands, phase, begun = [], [], "all up", time.monotonic()
    with ThreadPoolExecutor(1) as background:
        for second in range(seconds):
            if second in events:
                phase, command = events[second]
                commands.append(background.submit(subprocess.run, command, shell=True, check=True, stdout=sys.stderr))
            ids = range(second * args.rows, (second + 1) * args.rows)
            for answer in [session.execute_async(insert, (i, os.urandom(args.bytes))) for i in ids]:
                answer.result()
            late = time.monotonic() - begun - second - 1
            if late > args.ttl:
                sys.exit("the cluster doesn't keep up with the writes; lower --rows")
            time.sleep(max(0, -late))
            samples.append({"second": second + 1, "phase": phase, "late": max(0, late), "nodes": [sizes(d) for d in args.data]})
            if (second + 1) % args.ttl == 0:
                print(json.dumps(samples[-1]), file=sys.stderr)
    for done in commands:
        done.result()
    return samples


def report(samples: list[Sample], live: int) -> None:
    print(f"Live values: {live / 1e6:.0f} MB per node. Writes were at most {max(s['late'] for s in samples):.1f} s late.")
    print("MB per node, as mean / peak / at the end:\n")
    print("| phase | nodes | SSTables | commit log | hints |\n|---|---|---|---|---|")
    for phase in dict.fromkeys(s["phase"] for s in samples):
        for name, nodes in ("that stay up", slice(-1)), ("that stops", slice(-1, None)):
            cells = []
            for kind in KINDS:
                mb = [[node[kind] / 1e6 for node in s["nodes"][nodes]] for s in samples if s["phase"] == phase]
                cells.append(f"{statistics.mean(map(statistics.mean, mb)):.0f} / {max(map(max, mb)):.0f} / {max(mb[-1]):.0f}")
            print("|", " | ".join([phase, name, *cells]), "|")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--hosts", nargs="+", required=True, help="the addresses of all nodes, at least three")
    parser.add_argument("--data", nargs="+", required=True, type=Path, help="their data directories, in the same order")
    parser.add_argument("--stop", required=True, help="a shell command that stops the last node")
    parser.add_argument("--start", required=True, help="a shell command that starts it again")
    parser.add_argument("--compaction", help="the table's compaction option, as a CQL map")
    parser.add_argument("--ttl", type=int, default=30, help="seconds")
    parser.add_argument("--periods", type=int, default=20, help="the length of the run, in TTLs")
    parser.add_argument("--rows", type=int, default=60, help="rows per second")
    parser.add_argument("--bytes", type=int, default=50_000, help="the size of a value")
    parser.add_argument("--json", action="store_true", help="print every sample instead of the summary")
    args = parser.parse_args()
    profile = ExecutionProfile(WhiteListRoundRobinPolicy(args.hosts[:-1]), consistency_level=ConsistencyLevel.QUORUM, request_timeout=60)
    with Cluster(args.hosts[:-1], compression=False, execution_profiles={EXEC_PROFILE_DEFAULT: profile}, control_connection_timeout=60) as cluster:
        session = cluster.connect()
        replication = {"class": "SimpleStrategy", "replication_factor": len(args.hosts)}
        session.execute(f"CREATE KEYSPACE bench_expiry WITH replication = {replication}")
        options = f"default_time_to_live = {args.ttl}" + (f" AND compaction = {args.compaction}" if args.compaction else "")
        session.execute(f"CREATE TABLE bench_expiry.events (id bigint PRIMARY KEY, body blob) WITH {options}")
        samples = write(args, session)
    live = args.rows * args.bytes * args.ttl
    if args.json:
        print(json.dumps({"live_bytes": live, "samples": samples}))
    else:
        report(samples[args.ttl:], live)  # nothing has expired in the first period


if __name__ == "__main__":
    main()
