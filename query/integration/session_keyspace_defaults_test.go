package integration

import (
	"testing"

	"github.com/nodedb/nodedb/node/nodetest"
)

func TestKeyspaceWithoutReplication(t *testing.T) {
	guardrail := nodetest.Setting("minimum_replication_factor_warn_threshold", "2")
	e := nodetest.Start(t, nodetest.Nodes(2), guardrail).Nodes[0].Engine()
	c := twoClients{client: connect(t, e, ""), engine: e}
	c.cql("CREATE KEYSPACE a", "ok")
	c.cql("CREATE KEYSPACE IF NOT EXISTS b;", "ok")
	c.cql("CREATE KEYSPACE c WITH durable_writes = true", "ok")
	c.cql("CREATE DATABASE d", "ok")
	c.want("CREATE KEYSPACE e", "CREATE")
	c.want("CREATE SCHEMA f", "CREATE")
	for _, name := range []string{"a", "b", "c", "d", "e", "f"} {
		if k := e.Executor().Catalog().Keyspaces[name]; !k.Automatic() || k.Options["datacenter1"] != "2" {
			t.Errorf("got %s, want two automatic replicas", k.Create())
		}
	}
	c.cql("CREATE KEYSPACE g WITH auto_replication = false", ".*Missing mandatory option 'replication'")
}

func TestFactorThatFallsToOneWarns(t *testing.T) {
	e := nodetest.Start(t, nodetest.Nodes(2)).Nodes[0].Engine()
	c := twoClients{client: connect(t, e, ""), engine: e}
	for name, class := range map[string]string{"a": "SimpleStrategy", "b": "NetworkTopologyStrategy"} {
		keyspace := " KEYSPACE " + name + " WITH replication = {'class': '" + class + "', 'replication_factor': "
		c.cql("CREATE"+keyspace+"1}", "ok")
		c.cql("ALTER"+keyspace+"1}", "ok")
		c.cql("ALTER"+keyspace+"2}", "ok")
		c.cql("ALTER"+keyspace+"1}", "ok The replication factor of keyspace . falls to 1.*")
	}
}
