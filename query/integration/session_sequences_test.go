package integration

import (
	"testing"

	"github.com/nodedb/nodedb/node/nodetest"
)

func TestRestartInAKeyspaceWaitsForCommit(t *testing.T) {
	const next = "SELECT nextval('ks.q')::text"
	e := nodetest.Start(t).Nodes[0].Engine()
	a, b := connect(t, e, ""), connect(t, e, "")
	a.script(createKeyspace + "CREATE SEQUENCE ks.q; CREATE TABLE ks.t (k serial PRIMARY KEY, v int); SELECT setval('ks.q', 7)")
	a.script("INSERT INTO ks.t (v) VALUES (1); BEGIN; ALTER SEQUENCE ks.t_k_seq RESTART")
	b.want("INSERT INTO ks.t (v) VALUES (2) RETURNING (k > 1)::text", "true")
	a.script("ROLLBACK; BEGIN; ALTER SEQUENCE ks.q RESTART; ROLLBACK")
	b.want(next, "8")
	a.script("BEGIN; ALTER SEQUENCE ks.q RESTART")
	a.want(next, "1")
	a.script("COMMIT")
	b.want(next, "2")
}

func TestCurrvalOutlivesDropDefault(t *testing.T) {
	c := startTwoClients(t)
	c.script("CREATE TABLE t (k serial); CREATE SEQUENCE q START 7; INSERT INTO t DEFAULT VALUES; SELECT nextval('q')")
	c.script("ALTER TABLE t ALTER k DROP DEFAULT")
	c.want("SELECT currval('t_k_seq') || ' ' || lastval()", "1 7")
}
