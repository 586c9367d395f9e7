package replica

import (
	"slices"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
)

// closeAhead gives all nodes a horizon a year ahead. A reopening is applied by the coordinator alone: the other nodes have to catch up.
func (c *testCluster) closeAhead(m *testNode) (reopenings *int) {
	ahead, reopenings := time.Now().AddDate(1, 0, 0).UnixMicro(), new(int)
	closed := *m.View()
	closed.Horizons.Tables = map[row.StorageID]row.Horizon{testStorage: {Closed: ahead, Sealed: ahead, Agreed: ahead, Epoch: closed.Epoch}}
	for _, n := range c.nodes {
		n.setView(&closed)
	}
	m.coordinator.Reopen = func(id row.StorageID, _ vnodes.Range, done func(error)) {
		open := closed
		open.Epoch++
		open.Horizons = row.Horizons{Epoch: open.Epoch, Tables: map[row.StorageID]row.Horizon{id: closed.Horizons.Of(id).Reopen(open.Epoch)}}
		m.setView(&open)
		*reopenings++
		done(nil)
	}
	return reopenings
}

func TestConditionalWriteReopensAHorizonInTheFuture(t *testing.T) {
	bubble(t, 3, 3, func(t *testing.T, c *testCluster) {
		m := c.nodes[0]
		reopenings := c.closeAhead(m)
		for range 2 {
			if _, err := m.addOne(t.Context(), "k"); err != nil {
				t.Fatal(err)
			}
		}
		// A plain write of a moment later wins, so the transactions were not stamped a year ahead.
		if err := m.write(consistency.All, mutation("k", 1, "9", time.Now().Add(time.Second).UnixMicro())); err != nil {
			t.Fatal(err)
		}
		if rows, err := m.read(consistency.All, "k"); err != nil || !slices.Equal(rows, []string{"k/1=9"}) || *reopenings != 1 {
			t.Errorf("%v, %v, after %d reopenings", rows, err, *reopenings)
		}
	})
}

func TestCounterReopensAHorizonInTheFuture(t *testing.T) {
	bubble(t, 4, 3, func(t *testing.T, c *testCluster) {
		m, _ := c.stranger("k")
		reopenings := c.closeAhead(m)
		for range 2 {
			if err := m.count(consistency.All, increment("k", 1, 3)); err != nil {
				t.Fatal(err)
			}
		}
		for _, n := range c.nodes {
			if n != m && (n.counted("k", 1) != 6 || *reopenings != 1) {
				t.Errorf("node %d has %d after %d reopenings", n.index, n.counted("k", 1), *reopenings)
			}
		}
	})
}
