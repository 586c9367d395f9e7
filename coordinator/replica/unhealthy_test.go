package replica

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

func TestUnhealthyReplicaIsReadLast(t *testing.T) {
	bubble(t, 3, 3, func(t *testing.T, c *testCluster) {
		c.mu.unhealthy = nodeID(2)
		for range 500 {
			if _, err := c.nodes[0].read(consistency.Quorum, "k"); err != nil || c.sent(rpc.VerbRead, 2) > 0 {
				t.Fatalf("%d reads went to the unhealthy replica: %v", c.sent(rpc.VerbRead, 2), err)
			}
		}
		if _, err := c.nodes[0].read(consistency.All, "k"); err != nil {
			t.Error(err)
		}
	})
}

// A replica whose syncs hang still answers reads at once, but never acknowledges their repair.
func TestUnhealthyReplicaDelaysNoReadRepair(t *testing.T) {
	bubble(t, 3, 3, func(t *testing.T, c *testCluster) {
		c.mu.unhealthy = nodeID(2)
		c.nodes[0].store.Apply([]row.Mutation{mutation("k", 1, "a", 10)}, func(error) {})
		gate := make(chan struct{})
		c.nodes[1].replica.Store = &slowReads{c.nodes[1].store, gate}
		time.AfterFunc(time.Second, func() { close(gate) })
		c.lose(func(_, to, verb int) bool { return to == 2 && verb == int(rpc.VerbWrite) })
		if got, err := c.nodes[0].read(consistency.Quorum, "k"); err != nil || !slices.Equal(got, []string{"k/1=a"}) {
			t.Errorf("read %v, %v", got, err)
		}
		time.Sleep(time.Minute)
	})
}

// The scan after AwaitOpenWrites must not count a replica whose open writes were not awaited.
func TestUnhealthyReplicaIsAwaitedOrExcluded(t *testing.T) {
	bubble(t, 3, 3, func(t *testing.T, c *testCluster) {
		c.mu.unhealthy = nodeID(2)
		m, written := c.nodes[0], mutation("k", 1, "a", 10)
		table, _ := m.View().Catalog.TableByStorage(written.Storage)
		for _, required := range []bool{false, true} {
			ctx, err := m.txn.AwaitOpenWrites(t.Context(), []row.StorageID{table.Storage})
			if awaited := c.sent(rpc.VerbOpenWrites, 2) > 0; err != nil || awaited != required {
				t.Fatalf("required: %t, awaited: %t, %v", required, awaited, err)
			}
			c.kill(1)
			read := make(chan error, 1)
			spec := storeapi.ReadSpec{Storage: table.Storage, Token: written.Token, Key: written.Key}
			m.coordinator.Read(ctx, &coordinator.ReadRequest{Level: consistency.Quorum, Table: table, Spec: spec},
				func(_ []byte, err error) { read <- err })
			err = <-read
			if _, unavailable := errors.AsType[*coordinator.Unavailable](err); required && err != nil || !required && !unavailable {
				t.Errorf("required: %t, and the read ends with %v", required, err)
			}
		}
	})
}

func TestNodeInAMinorityAnswersUnavailable(t *testing.T) {
	bubble(t, 3, 3, func(t *testing.T, c *testCluster) {
		node := c.nodes[0]
		c.mu.Lock()
		c.mu.broken = func(from, _ int) bool { return from == 0 }
		c.mu.Unlock()
		node.coordinator.FailFast = func() bool { return true }
		_, readErr := node.read(consistency.Quorum, "k")
		for _, err := range []error{readErr, node.write(consistency.Quorum, mutation("k", 1, "a", 10))} {
			if e, ok := errors.AsType[*coordinator.Unavailable](err); !ok || e.Alive != 1 {
				t.Errorf("at QUORUM: %v", err)
			}
		}
		if _, err := node.read(consistency.One, "k"); err != nil {
			t.Errorf("at ONE: %v", err)
		}
	})
}
