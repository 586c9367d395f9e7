package replica

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/outbox"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// An outbox fills up while the other replicas are down. The client must hear of the outbox, and not of a timeout.
func TestAFullOutboxIsTheReasonThatTheClientGets(t *testing.T) {
	bubble(t, 3, 3, func(t *testing.T, c *testCluster) {
		catalog, _, err := catalogOf(t, 3).Apply(&schema.Change{Op: schema.AlterTable, Keyspace: "ks", Name: "t",
			Options: map[string]string{schema.OptionCDC: "true"},
			More:    schema.More{Log: &schema.LogChange{Time: time.Now().UnixMicro()}}}, 3)
		if err != nil {
			t.Fatal(err)
		}
		c.table, _ = catalog.Table("ks", "t")
		node := c.nodes[0]
		node.setView(view.New(3, vnodes.NewRing(3, members(3)), catalog))
		c.kill(1, 2)
		logged := mutation("k", 0, "", 9)
		logged.ID.Time = 9
		entry := outbox.AppendEntries(nil, node.View(), []row.Mutation{logged})
		entry[0].Value = make([]byte, 1<<20)
		node.replica.Outbox.Wrote(slices.Repeat(entry, outbox.MaxBytes>>20))
		if err := node.write(consistency.One, mutation("k", 1, "a", 10)); err != nil {
			t.Fatal(err)
		}
		err = node.write(consistency.One, mutation("k", 2, "b", 11))
		if !errors.As(err, new(*coordinator.Failure)) || !strings.Contains(err.Error(), "waiting for the table's change log") {
			t.Errorf("the write into a full outbox gets: %v", err)
		}
		stream := outbox.Stream{Log: c.table.Log.Storage, Index: c.table.Log.StreamOf(logged.Token)}
		c.must(node.replica.Outbox.Delete(stream, nil, outbox.MaxBytes))
		if err := node.write(consistency.One, mutation("k", 3, "c", 12)); err != nil {
			t.Errorf("the outbox has room again: %v", err)
		}
	})
}
