package faults

import (
	"context"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// perKill is how many writes are acknowledged between two kills: a million over the fault table's 300.
const perKill = 3400

// newWorkload makes a table with three replicas and a workload on it.
func newWorkload(t *testing.T, c *localcluster.Cluster) *localcluster.Workload {
	t.Helper()
	client := e2e.Dial(t, c.Nodes[0])
	e2e.Exec(t, client, "CREATE KEYSPACE chaos WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}")
	w := &localcluster.Workload{Table: "chaos.writes", Nodes: c.Nodes, Writers: 3, Window: 64}
	if err := w.Setup(e2e.Deadline(t, time.Minute), client); err != nil {
		t.Fatal(err)
	}
	return w
}

// TestKillingOneNodeLosesNoWrite: kill -9 of one random node, again and again, under writes at QUORUM through all nodes, and under the suite of package history.
func TestKillingOneNodeLosesNoWrite(t *testing.T) {
	testscale.Require(t, testscale.CI)
	began, rounds := begins(), count(3, 300)
	c := e2e.StartCluster(t, 4) // one more than replicas: coordinators that own nothing, too
	w := newWorkload(t, c)
	s := startSuite(t, c, history.Options{Think: 20 * time.Millisecond})
	w.Start(context.Background())
	for i := range rounds {
		victim := c.Nodes[rand.IntN(len(c.Nodes))]
		ctx := e2e.Deadline(t, 2*time.Minute)
		if err := w.AwaitAcked(ctx, perKill); err != nil {
			t.Fatal(err)
		}
		e2e.Kill(t, victim)
		if err := w.AwaitAcked(ctx, perKill/10); err != nil {
			t.Fatalf("round %d: with node %d down: %v", i+1, victim.Index, err)
		}
		e2e.Start(t, c, victim)
	}
	w.Stop()
	suite := s.finish()
	lost := e2e.Verify(t, c, w)
	acked, unknown := w.Counts()
	report(t, 1, began, "%d kills, %d acks, %d unknown, %d lost; %s", rounds, acked, unknown, lost, suite)
}

// TestKillingAllNodesLosesNoWrite: kill -9 of all nodes at once, under writes.
func TestKillingAllNodesLosesNoWrite(t *testing.T) {
	testscale.Require(t, testscale.CI)
	began, rounds := begins(), count(2, 100)
	c := e2e.StartCluster(t, 3)
	w := newWorkload(t, c)
	s := startSuite(t, c, history.Options{Think: 20 * time.Millisecond})
	for range rounds {
		w.Start(context.Background())
		if err := w.AwaitAcked(e2e.Deadline(t, 2*time.Minute), perKill); err != nil {
			t.Fatal(err)
		}
		e2e.Kill(t, c.Nodes...)
		w.Stop()
		e2e.Start(t, c, c.Nodes...)
	}
	suite := s.finish()
	lost := e2e.Verify(t, c, w)
	acked, unknown := w.Counts()
	report(t, 2, began, "%d rounds, %d acks, %d unknown, %d lost; %s", rounds, acked, unknown, lost, suite)
}
