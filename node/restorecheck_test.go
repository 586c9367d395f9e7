package node

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/backup/snapshot"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// A tombstone that only one replica has hides the restored row everywhere after the next repair.
func TestOneReplicaIsEnoughToHideARestoredRow(t *testing.T) {
	testscale.Require(t, testscale.CI)
	nodes := startThree(t)
	n, ask := nodes[0], asker(t, nodes[0])
	ask("CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}")
	for i, holder := range nodes {
		name := fmt.Sprint("t", i)
		ask("CREATE TABLE k." + name + " (p int PRIMARY KEY)")
		table, _ := n.cluster.Catalog().Table("k", name)
		hiddenOf := func(page []byte) (answer api.HiddenRows) {
			layout, _ := json.Marshal(snapshot.LayoutOf(table))
			body := callAdmin(t, n, "hiddenRows", name, "", slices.Concat(layout, []byte("\n"), page))
			if err := json.NewDecoder(body).Decode(&answer); err != nil {
				t.Fatal(err)
			}
			return answer
		}
		if !hiddenOf(nil).Empty {
			t.Error("a new table is not empty")
		}
		ask("INSERT INTO k." + name + " (p) VALUES (1) USING TIMESTAMP 1")
		key := []byte{0, 0, 0, 1}
		spec := storeapi.ReadSpec{Storage: table.Storage, Key: key, Token: vnodes.PartitionToken(key)}
		var restored []byte
		read := make(chan error, 1)
		n.coordinator.Read(t.Context(), &coordinator.ReadRequest{Level: consistency.All, Table: table, Spec: spec}, func(page []byte, err error) {
			restored = page
			read <- err
		})
		if err := <-read; err != nil || hiddenOf(restored).Hidden != 0 {
			t.Fatal("the row is hidden without a tombstone, or can't be read:", err)
		}

		deletion, done := row.Header{Deletion: 2}, make(chan error, 1)
		tombstone := row.Mutation{Storage: table.Storage, Token: spec.Token, Key: key, Header: deletion.Append(nil)}
		holder.engine.Apply([]row.Mutation{tombstone}, func(err error) { done <- err })
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		if hidden := hiddenOf(restored).Hidden; hidden != 1 {
			t.Errorf("with the tombstone on node %d: %d rows hidden", i, hidden)
		}
	}
}
