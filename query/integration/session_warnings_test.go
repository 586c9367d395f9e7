package integration

import (
	"testing"

	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

func TestALoginToAMissingDatabaseWarns(t *testing.T) {
	e := nodetest.Start(t).Nodes[0].Engine()
	connect(t, e, "").script("CREATE DATABASE other; CREATE SCHEMA d")
	for name, want := range map[string]int{"": 0, "nodedb": 0, "postgres": 0, "system": 0, "d": 0, "other": 0, "ohter": 1} {
		if got := connect(t, e, name).notices; len(got) != want {
			t.Errorf("a login to %q gets the warnings %v, want %d", name, got, want)
		}
	}
}

func TestCommitWarnsOfADeletedChangeLog(t *testing.T) {
	testscale.Require(t, testscale.CI)
	e := nodetest.Start(t).Nodes[0].Engine()
	connect(t, e, "").script("CREATE DATABASE d")
	for statement, want := range map[string]int{"ALTER TABLE t SET (cdc = false)": 1, "DROP TABLE t": 0, "TRUNCATE t": 0} {
		c := connect(t, e, "d")
		c.script("DROP TABLE IF EXISTS t")
		c.script("CREATE TABLE t (k int PRIMARY KEY) WITH (cdc = true)")
		c.script("INSERT INTO t VALUES (1)")
		c.notices = nil
		if c.script("BEGIN; " + statement + "; COMMIT"); len(c.notices) != want {
			t.Errorf("%s: got the warnings %v, want %d", statement, c.notices, want)
		}
	}
}

const createKeyspace = "CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}; "

// warns runs statements, and checks which of them get a warning.
func (c *client) warns(statements map[string]bool) {
	c.t.Helper()
	for text, want := range statements {
		c.notices = nil
		if c.script(text); len(c.notices) > 0 != want {
			c.t.Errorf("%s: got the warnings %v, want any: %v", text, c.notices, want)
		}
	}
}

func TestFirstQueryWithoutASnapshotAtOneWarns(t *testing.T) {
	c := startTwoClients(t)
	c.script("CREATE TABLE t (k int PRIMARY KEY)")
	c.want("SELECT sum(k) FROM t", "SELECT")
	c.script("SET consistency = 'ONE'")
	c.warns(map[string]bool{"SELECT 1": false, "SELECT k FROM t WHERE k = 1": false, "DELETE FROM t": false})
	c.want("SELECT sum(k) FROM t", "01000 SELECT")
	c.want("SELECT sum(k) FROM t", "SELECT")
}
