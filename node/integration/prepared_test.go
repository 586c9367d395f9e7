package integration

import (
	"testing"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/query/wire"
)

// Behind a proxy that writes to two clusters, UNPREPARED makes the driver repeat a write in the other cluster.
func TestWritesRunOnNodesThatDidNotPrepareThem(t *testing.T) {
	t.Parallel()
	db := nodetest.Start(t, nodetest.Nodes(3))
	db.Exec(`CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3};
		CREATE TABLE ks.t (k int PRIMARY KEY, v int, l list<int>)`)
	check := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	var clients []*wire.Client
	for _, host := range db.Hosts() {
		c, err := wire.Dial(t.Context(), host, wire.ClientOptions{})
		check(c, err)
		t.Cleanup(func() { _ = c.Close() })
		clients = append(clients, c)
	}
	key := [][]byte{{0, 0, 0, 1}}
	batch := &wire.Batch{Params: wire.Params{Consistency: uint16(consistency.Quorum)}}
	check(clients[2].Query(t.Context(), "USE ks", nil))
	for _, text := range []string{"UPDATE t SET l = l + [1] WHERE k = ?", "UPDATE t SET v = 1 WHERE k = ?"} {
		p, err := clients[2].Prepare(t.Context(), text)
		check(p, err)
		batch.Statements = append(batch.Statements, wire.BatchStatement{ID: p.ID, Values: key})
	}
	appending := &wire.Prepared{ID: batch.Statements[0].ID}
	for _, change := range []string{"", "CREATE TABLE ks.u (k int PRIMARY KEY)", "ALTER TABLE ks.t ADD a int"} {
		db.Exec(change)
		check(clients[0].Execute(t.Context(), appending, &wire.Params{Consistency: uint16(consistency.Quorum), Values: key}))
	}
	check(nil, db.Nodes[2].Close(t.Context()))
	db.Nodes = db.Nodes[:2]
	check(clients[1].Batch(t.Context(), batch))
}
