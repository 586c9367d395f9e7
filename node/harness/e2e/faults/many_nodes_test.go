package faults

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// TestThirtyNodes starts 30 nodes at once through one seed node, and writes through all of them. Meanwhile pairs of
// nodes are killed, and then a rack. Last, one node joins and one leaves while two are down.
func TestThirtyNodes(t *testing.T) {
	testscale.Require(t, testscale.Campaign)
	const nodes, racks, pairs = 30, 3, 10
	c := e2e.NewCluster(t, 1, nil)
	for len(c.Nodes) <= nodes {
		c.Plan()
	}
	var inRack [racks][]*localcluster.Node
	for i, n := range c.Nodes {
		n.Flags = map[string]string{"rack": fmt.Sprint("r", i%racks)}
		inRack[i%racks] = append(inRack[i%racks], n)
	}
	members, newcomer := c.Nodes[:nodes], c.Nodes[nodes]
	timed := func(what string, event func()) {
		begun := time.Now()
		event()
		t.Logf("%s: %v", what, time.Since(begun).Round(100*time.Millisecond))
	}
	timed("the start of all nodes", func() { e2e.Start(t, c, members...) })

	client := e2e.Dial(t, members[0])
	e2e.Exec(t, client, "CREATE KEYSPACE chaos WITH replication = {'class': 'NetworkTopologyStrategy', 'replication_factor': 3}")
	w := &localcluster.Workload{
		Table: "chaos.writes", Nodes: members, Writers: nodes, Window: 4, Bucket: 20, Pause: 30 * time.Millisecond,
	}
	if err := w.Setup(e2e.Deadline(t, time.Minute), client); err != nil {
		t.Fatal(err)
	}
	w.Start(context.Background())
	defer w.Stop()
	without := func(victims []*localcluster.Node, event func()) {
		e2e.Kill(t, victims...)
		if err := w.AwaitAcked(e2e.Deadline(t, time.Minute), perKill); err != nil {
			t.Fatal(err)
		}
		event()
		e2e.Start(t, c, victims...)
	}
	for i := range pairs {
		without(inRack[i%racks][rand.IntN(nodes/racks-1):][:2], func() {})
	}
	without(inRack[1], func() { e2e.Exec(t, e2e.Dial(t, members[0]), "ALTER TABLE chaos.writes ADD more int") })
	leaver := inRack[0][3]
	without(inRack[0][1:3], func() {
		timed("a join with two nodes down", func() {
			e2e.Launch(t, newcomer)
			e2e.AllUp(t, e2e.Deadline(t, 3*time.Minute), members[0], nodes-1)
		})
		timed("a decommission with two nodes down", func() { decommissionAndAwait(t, leaver, members[0]) })
	})
	w.Stop()

	c.Nodes = slices.DeleteFunc(slices.Clone(c.Nodes), func(n *localcluster.Node) bool { return n == leaver })
	peak := 0
	for _, n := range c.Nodes {
		peak = max(peak, e2e.PeakMiB(t, n))
	}
	acked, unknown := w.Counts()
	t.Logf("%d writes acknowledged, %d failed, %d lost; at most %d MiB a node", acked, unknown, e2e.Verify(t, c, w), peak)
}

func decommissionAndAwait(t *testing.T, leaver, via *localcluster.Node) {
	ctx := e2e.Deadline(t, 3*time.Minute)
	if err := via.PostJSON(ctx, "/v1/ring/"+leaver.Address+"/decommission", &api.Status{}); err != nil {
		t.Fatal(err)
	}
	select {
	case <-leaver.Exited():
	case <-ctx.Done():
		t.Fatal("the node has not left")
	}
}
