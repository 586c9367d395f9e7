package faults

import (
	"context"
	"testing"
	"time"

	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// pauses are how long nodes are stopped, in turn: the fault table says 1 to 60 s.
var pauses = []time.Duration{time.Second, 5 * time.Second, 20 * time.Second, 60 * time.Second, 2 * time.Second, 10 * time.Second}

// TestAPausedNodeLosesNoWrite stops one node (SIGSTOP) for 1 to 60 seconds while writes go on: whoever was asked through it, and whatever it answers when it wakes
// up, nothing acknowledged is lost.
func TestAPausedNodeLosesNoWrite(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	began, rounds := begins(), count(1, 18)
	c := e2e.StartCluster(t, 4)
	w := newWorkload(t, c)
	s := startSuite(t, c, history.Options{Think: 10 * time.Millisecond})
	w.Start(context.Background())
	longest := time.Duration(0)
	for round := range rounds {
		victim, long := c.Nodes[round%len(c.Nodes)], pauses[round%len(pauses)]
		longest = max(longest, long)
		if err := victim.Pause(); err != nil {
			t.Fatal(err)
		}
		e2e.Pass(long)
		if err := victim.Resume(); err != nil {
			t.Fatal(err)
		}
		for _, n := range c.Nodes {
			e2e.AllUp(t, e2e.Deadline(t, e2e.Wait), n, len(c.Nodes))
		}
	}
	w.Stop()
	suite := s.finish()
	lost := e2e.Verify(t, c, w)
	acked, unknown := w.Counts()
	report(t, 14, began, "%d pauses up to %s: %d acks, %d unknown, %d lost; %s", rounds, longest, acked, unknown, lost, suite)
}
