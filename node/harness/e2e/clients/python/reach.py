"""reach.py ADDRESS: writes to ks.t, and prints how many nodes have coordinated the writes."""
import sys

from cassandra.cluster import Cluster

with Cluster([sys.argv[1]]) as cluster:
    session = cluster.connect(wait_for_all_pools=True)
    cluster.refresh_nodes()
    results = [session.execute("INSERT INTO ks.t (k) VALUES (%s)", [k]) for k in range(100)]
    print("coordinators:", len({result.response_future.coordinator_host for result in results}))
