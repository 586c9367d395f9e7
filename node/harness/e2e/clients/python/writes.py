"""writes.py HOSTS EVEN ODD: reads keys, and runs the statement EVEN or ODD with each.

It answers each key with "ok COORDINATOR" or "error TEXT".
"""
import sys

from cassandra.cluster import Cluster

with Cluster(sys.argv[1].split(",")) as cluster:
    session = cluster.connect()
    statements = [session.prepare(text) for text in sys.argv[2:]]
    for key in map(int, sys.stdin):
        try:
            result = session.execute(statements[key % 2], [key])
            print("ok", result.response_future.coordinator_host.address)
        except Exception as error:  # noqa: BLE001 - The driver's errors have no common base class.
            print("error", repr(error).replace("\n", " "))
