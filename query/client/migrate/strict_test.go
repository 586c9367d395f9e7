package migrate

import (
	"testing"

	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/query/client/session"
)

// Neither Cassandra nor release 0.9.0 says that a table is strict, so only the target can.
func TestImportUpdatesTheRowsOfAStrictTable(t *testing.T) {
	from, to := nodetest.Start(t), nodetest.Start(t, nodetest.Setting("cluster_name", "other"))
	const table = "CREATE TABLE s.t (k int PRIMARY KEY, n int)"
	from.Exec("CREATE KEYSPACE s; " + table)
	to.Exec("CREATE SCHEMA s; " + table)
	options := Options{From: session.Options{Hosts: from.Hosts()}, To: session.Options{Hosts: to.Hosts()}}
	for _, n := range []string{"1", "2"} {
		from.Exec("INSERT INTO s.t (k, n) VALUES (1, " + n + ")")
		if summary, err := Run(t.Context(), options); err != nil || summary.Written != 1 {
			t.Fatalf("the import of n = %s: %+v, %v", n, summary, err)
		}
	}
	options.Verify = true
	if summary, err := Run(t.Context(), options); err != nil || summary.Different != 0 {
		t.Errorf("the comparison: %+v, %v", summary, err)
	}
}
