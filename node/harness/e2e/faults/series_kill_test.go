package e2e

import (
	"context"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/localcluster"
)

// TestKillLosesNoPoint kills the only replica of a series table under writes, so that no other copy can hide a loss.
func TestKillLosesNoPoint(t *testing.T) {
	c := startCluster(t, 1)
	client := dial(t, c.Nodes[0])
	exec1(t, client, "CREATE KEYSPACE chaos WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}")
	w := &localcluster.Workload{Table: "chaos.points", Series: true, Nodes: c.Nodes, Writers: 3, Window: 64, Level: consistency.One}
	if err := w.Setup(deadline(t, time.Minute), client); err != nil {
		t.Fatal(err)
	}
	for range count(3, 100) {
		w.Start(context.Background())
		if err := w.AwaitAcked(deadline(t, 2*time.Minute), 20000); err != nil {
			t.Fatal(err)
		}
		kill(t, c.Nodes...)
		w.Stop()
		start(t, c, c.Nodes...)
	}
	lost := verify(t, c, w)
	acked, unknown := w.Counts()
	t.Logf("%d points acknowledged, %d unknown, %d lost", acked, unknown, lost)
}
