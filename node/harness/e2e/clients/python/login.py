"""login.py ADDRESS CA USER PASSWORD: prints the cluster's name, by TLS."""
import ssl
import sys

from cassandra.auth import PlainTextAuthProvider
from cassandra.cluster import Cluster

address, ca, user, password = sys.argv[1:]
with Cluster([address], ssl_context=ssl.create_default_context(cafile=ca), ssl_options={"server_hostname": address}, auth_provider=PlainTextAuthProvider(user, password)) as cluster:
    print(cluster.connect().execute("SELECT cluster_name FROM system.local").one()[0])
