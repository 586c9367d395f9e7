package replica

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// readWaiting is read for a caller that lends its goroutine.
func (m *testNode) readWaiting(level consistency.Level, k string) ([]string, error) {
	spec := storeapi.ReadSpec{Storage: testStorage, Key: []byte(k), Token: vnodes.PartitionToken([]byte(k)), Now: 1}
	r := &coordinator.ReadRequest{Level: level, Table: m.c.table, Spec: spec, Waits: true}
	page, err := coordinator.ReadAndWait(m.c.t.Context(), m.coordinator.Read, r)
	if err != nil {
		return nil, err
	}
	rows, _, err := rowsOf(m.c.t, page)
	return rows, err
}

func TestAWaitingReadKeepsItsConsistencyLevel(t *testing.T) {
	bubble(t, 1, 1, func(t *testing.T, c *testCluster) {
		c.send(c.proposal(ballotAgo(time.Second), nil, "k", 7), []int{0}, nil)
		if rows, err := c.nodes[0].readWaiting(consistency.Serial, "k"); err != nil || !slices.Equal(rows, []string{"k/1=7"}) {
			t.Errorf("a read at SERIAL of a chosen value: %v, %v", rows, err)
		}
		if _, err := c.nodes[0].readWaiting(consistency.Two, "k"); !errors.As(err, new(*coordinator.Unavailable)) {
			t.Errorf("a read at TWO of one replica: %v", err)
		}
	})
}

func TestAWaitingReadFindsTheOnlyReplica(t *testing.T) {
	bubble(t, 3, 1, func(t *testing.T, c *testCluster) {
		c.must(c.nodes[0].write(consistency.One, mutation("k", 1, "v", 1)))
		for i, n := range c.nodes {
			if rows, err := n.readWaiting(consistency.One, "k"); err != nil || !slices.Equal(rows, []string{"k/1=v"}) {
				t.Errorf("node %d: %v, %v", i, rows, err)
			}
		}
	})
}

// The coordinator's own replica gets a mutation itself, and the others get its encoding.
func TestTheOwnReplicaStoresWhatOthersDo(t *testing.T) {
	bubble(t, 3, 3, func(t *testing.T, c *testCluster) {
		both := mutation("k", 1, "", 11)
		both.Rows = append(both.Rows, mutation("k", 2, "b", 11).Rows...)
		for i, m := range []row.Mutation{mutation("k", 1, "a", 10), both, deletion("k", 2, 12)} {
			if err := c.nodes[0].write(consistency.All, m); err != nil {
				t.Fatal(err)
			}
			var pages []string
			for _, n := range c.nodes {
				page, err := n.store.Read(t.Context(), &storeapi.ReadSpec{Storage: testStorage, Key: m.Key, Token: m.Token}, nil)
				if err != nil {
					t.Fatal(err)
				}
				pages = append(pages, string(page))
			}
			if pages[0] != pages[1] || pages[0] != pages[2] {
				t.Errorf("after write %d, the replicas have %x", i, pages)
			}
		}
	})
}
