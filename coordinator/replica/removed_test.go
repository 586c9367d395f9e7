package replica

import (
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
)

// Its hints may be full for good, and a node that leaves meanwhile waits for its batches.
func TestABatchLeavesNoHintsForWhoIsBeingRemoved(t *testing.T) {
	bubble(t, 4, 3, func(t *testing.T, c *testCluster) {
		c.lose(func(_, _, verb int) bool { return rpc.Verb(verb) == rpc.VerbWrite })
		if err := c.nodes[0].batch(consistency.All, "x", 10, batchKeys...); err == nil || c.open() == 0 {
			t.Fatal("nobody keeps the batch")
		}
		c.lose(nil)
		c.kill(0)
		ring := members(4)
		ring[0].State = vnodes.StateRemoving
		for _, n := range c.nodes[1:] {
			n.setView(view.New(4, vnodes.NewRing(4, ring), n.View().Catalog))
		}
		c.replay(20*time.Second, 0)
		if hints := c.nodes[1].hinted(0) + c.nodes[2].hinted(0) + c.nodes[3].hinted(0); hints > 0 || c.open() > 0 {
			t.Errorf("%d hints, %d entries open", hints, c.open())
		}
	})
}
