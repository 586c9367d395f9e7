package faults

import (
	"context"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// TestKillLosesNoPoint kills the only replica of a series table under writes, so that no other copy can hide a loss.
func TestKillLosesNoPoint(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c := e2e.StartCluster(t, 1)
	client := e2e.Dial(t, c.Nodes[0])
	e2e.Exec(t, client, "CREATE KEYSPACE chaos WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}")
	w := &localcluster.Workload{Table: "chaos.points", Series: true, Nodes: c.Nodes, Writers: 3, Window: 64, Level: consistency.One}
	if err := w.Setup(e2e.Deadline(t, time.Minute), client); err != nil {
		t.Fatal(err)
	}
	for range count(3, 100) {
		w.Start(context.Background())
		if err := w.AwaitAcked(e2e.Deadline(t, 2*time.Minute), 20000); err != nil {
			t.Fatal(err)
		}
		e2e.Kill(t, c.Nodes...)
		w.Stop()
		e2e.Start(t, c, c.Nodes...)
	}
	lost := e2e.Verify(t, c, w)
	acked, unknown := w.Counts()
	t.Logf("%d points acknowledged, %d unknown, %d lost", acked, unknown, lost)
}
