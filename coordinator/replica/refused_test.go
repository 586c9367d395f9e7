package replica

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// writeAll writes several mutations as an unlogged batch, and waits until nothing is under way any more.
func (m *testNode) writeAll(level consistency.Level, writes []coordinator.Write) error {
	done := make(chan error, 1)
	m.coordinator.Write(context.Background(), &coordinator.WriteRequest{Level: level, Kind: coordinator.WriteUnloggedBatch, Writes: writes}, func(err error) { done <- err })
	err := <-done
	m.c.settle()
	return err
}

// otherTable makes a table u beside t that everybody knows, and truncates it on some nodes alone.
func (c *testCluster) otherTable(truncated ...int) *schema.Table {
	c.t.Helper()
	ring, catalog := c.nodes[0].View().Ring, c.nodes[0].View().Catalog
	apply := func(ch *schema.Change, epoch uint64) {
		next, _, err := catalog.Apply(ch, epoch)
		if err != nil {
			c.t.Fatal(err)
		}
		catalog = next
	}
	apply(&schema.Change{Op: schema.CreateTable, Keyspace: "ks", Name: "u", ID: [16]byte{2}, Columns: []schema.ColumnDef{
		{Name: "k", Type: "int", Kind: schema.PartitionKey}, {Name: "c", Type: "int", Kind: schema.Clustering}, {Name: "v", Type: "text", Kind: schema.Regular, Position: -1},
	}}, 4)
	u, _ := catalog.Table("ks", "u")
	before := view.New(4, ring, catalog)
	apply(&schema.Change{Op: schema.TruncateTable, Keyspace: "ks", Name: "u"}, 5)
	after := view.New(5, ring, catalog)
	for i, m := range c.nodes {
		if m.setView(before); slices.Contains(truncated, i) {
			m.setView(after)
		}
	}
	return u
}

// A replica takes a message whole or not at all. What it refuses for one mutation, or for their number, must not end the others.
func TestARefusalIsNotTheEndOfAWrite(t *testing.T) {
	testscale.RequireCIOrRace(t)
	for _, truncated := range []int{0, 2} { // the coordinator's own replica, and another
		t.Run(fmt.Sprintf("a table truncated on node %d", truncated), func(t *testing.T) {
			bubble(t, 3, 3, func(t *testing.T, c *testCluster) {
				u := c.otherTable(truncated)
				inU := mutation("k", 1, "b", 10)
				inU.Storage = u.Storage
				writes := []coordinator.Write{{Table: u, Mutation: inU}}
				for i := range 5 {
					writes = append(writes, coordinator.Write{Table: c.table, Mutation: mutation(fmt.Sprint("k", i), 1, "a", 10)})
				}
				// A coordinator that knows of the truncation tells all replicas, so its write to that table fails.
				if err := c.nodes[0].writeAll(consistency.Quorum, writes); (err != nil) != (truncated == 0) {
					t.Fatalf("the write gave %v", err)
				}
				if has, hints := len(c.nodes[truncated].store.partitions), c.nodes[0].hinted(truncated); has != 5 || hints != 0 {
					t.Errorf("node %d has %d of 5 partitions of the table that is there, and %d hints wait for it; want all and none", truncated, has, hints)
				}
			})
		})
	}
	t.Run("more mutations than a message may have", func(t *testing.T) {
		bubble(t, 2, 2, func(t *testing.T, c *testCluster) {
			const n = 1<<16 + 1
			writes := make([]coordinator.Write, n)
			for i := range writes {
				m := mutation("", 1, "a", 10)
				m.Key, m.Token = fmt.Appendf(nil, "%06d", i), 0 // in the order of the naive store, which is quick there
				writes[i] = coordinator.Write{Table: c.table, Mutation: m}
			}
			if err := c.nodes[0].writeAll(consistency.One, writes); err != nil {
				t.Fatal(err)
			}
			for i, m := range c.nodes {
				if has := len(m.store.partitions); has != n {
					t.Errorf("node %d has %d of %d partitions", i, has, n)
				}
			}
		})
	})
}

// Whatever a replica says when it doesn't take a mutation, the mutation is hinted; but for a table that is gone. That holds for the coordinator's own replica, too.
func TestEveryRefusalLeavesAHint(t *testing.T) {
	for code := rpc.CodeInternal; code <= rpc.CodeClock; code++ {
		if code == rpc.CodeNotOwner {
			continue // the write begins anew under the newer ring: TestAReplicaWithANewerRingSendsTheCoordinatorThere
		}
		for refusing := range 2 {
			bubble(t, 3, 3, func(t *testing.T, c *testCluster) {
				c.nodes[refusing].store.fail = &rpc.RemoteError{Code: code, Message: "refused"}
				if err := c.nodes[0].write(consistency.Quorum, mutation("k", 1, "a", 10)); err != nil {
					t.Fatal(err)
				}
				c.settle()
				want := 1
				if code == rpc.CodeDropped {
					want = 0
				}
				if got := c.nodes[0].hinted(refusing); got != want {
					t.Errorf("code %d of node %d: %d hints, want %d", code, refusing, got, want)
				}
			})
		}
	}
}

// A logged batch that is written again meets the same refusals.
func TestABatchWrittenAgainPassesARefusal(t *testing.T) {
	bubble(t, 3, 3, func(t *testing.T, c *testCluster) {
		u := c.otherTable(2)
		inU := mutation("k", 1, "b", 10)
		inU.Storage = u.Storage
		entry := []byte{1}
		for _, m := range []row.Mutation{mutation("k", 1, "a", 10), inU, mutation("l", 1, "a", 10)} {
			entry = m.Append(entry)
		}
		c.nodes[1].store.fail = storeapi.ErrTooLarge
		done := make(chan error, 1)
		c.nodes[0].coordinator.Redeliver(entry, func(err error) { done <- err })
		if err := <-done; err != nil {
			t.Fatalf("not ended, so it is written again for ever: %v", err)
		}
		if has := len(c.nodes[2].store.partitions); has != 2 {
			t.Errorf("the replica that knows one table to be truncated has %d partitions of the other, want 2", has)
		}
		if hints := c.nodes[0].hinted(1); hints != 3 {
			t.Errorf("%d hints for the replica that can't take the mutations, want 3", hints)
		}
	})
}
