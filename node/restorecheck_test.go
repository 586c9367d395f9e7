package node

import (
	"fmt"
	"testing"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
)

// A tombstone that only one replica has hides the restored row everywhere after the next repair.
func TestOneReplicaIsEnoughToHideARestoredRow(t *testing.T) {
	nodes := startThree(t)
	n, ask := nodes[0], asker(t, nodes[0])
	ask("CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}")
	for i, holder := range nodes {
		name := fmt.Sprint("t", i)
		ask("CREATE TABLE k." + name + " (p int PRIMARY KEY)")
		table, _ := n.cluster.Catalog().Table("k", name)
		if !n.isEmpty(t.Context(), table) {
			t.Error("a new table is not empty")
		}
		ask("INSERT INTO k." + name + " (p) VALUES (1) USING TIMESTAMP 1")
		key := []byte{0, 0, 0, 1}
		spec := storage.ReadSpec{Storage: table.Storage, Key: key, Token: vnodes.PartitionToken(key)}
		restored, _, err := n.readPartitions(t.Context(), table, spec)
		if err != nil || len(restored) != 1 {
			t.Fatal(restored, err)
		}

		deletion, done := row.Header{Deletion: 2}, make(chan error, 1)
		tombstone := row.Mutation{Storage: table.Storage, Token: spec.Token, Key: key, Header: deletion.Append(nil)}
		holder.engine.Apply([]row.Mutation{tombstone}, func(err error) { done <- err })
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		if hidden, err := n.countHidden(t.Context(), table, placeRows(restored)); hidden != 1 || err != nil {
			t.Errorf("with the tombstone on node %d: %d rows hidden, %v", i, hidden, err)
		}
	}
}
