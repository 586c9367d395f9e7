package integration

import (
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/rpc"
)

func TestQuorumAsksOnceForATableWithoutWrites(t *testing.T) {
	nodes := startReplicas(t, 6000, 3000)
	var requests atomic.Int64
	var fate atomic.Pointer[func(*rpc.Call) bool]
	count := func(*rpc.Call) bool { return requests.Add(1) < 0 }
	fate.Store(&count)
	for _, c := range nodes {
		c.Engine().SQL().Transport = silencer{c.Engine().SQL().Transport, &fate}
	}
	c := nodes[0]
	c.params.Level = consistency.All
	c.check("at first")
	cold := requests.Swap(0)
	if c.check("again"); requests.Load() == 0 || requests.Load() > cold*2/3 {
		t.Errorf("%d requests for sums, after %d in the first query", requests.Load(), cold)
	}
	for k := range 6 {
		nodes.write(fmt.Sprintf("DELETE FROM truth WHERE k = %d", k), k, k%3)
		c.check("after a write to one replica")
	}
}
