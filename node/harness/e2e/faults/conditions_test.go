package faults

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// perHistory is how many statements the fault table's histories of conditional writes have.
const perHistory = 100_000

// TestLWTsUnderKillsAndPauses: registers, sets and unique names that are changed by statements with conditions, while nodes are killed and stand still: each thing did one change at a time, and
// who was told the outcome of a statement that had timed out is never contradicted.
func TestLWTsUnderKillsAndPauses(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	began, histories, statements := begins(), count(1, 50), count(3000, perHistory)
	var figures atomic.Value
	t.Cleanup(func() { report(t, 19, began, "%d histories, the last one: %v", histories, figures.Load()) })
	for range histories {
		t.Run("history", func(t *testing.T) {
			t.Parallel() // most of its time a node stands still
			c := e2e.StartCluster(t, 3)
			s := startSuite(t, c, history.Options{Think: time.Millisecond, Sessions: 12, Workloads: []string{"conditions", "sets", "claims"}})
			faults := 0
			for done := 0; done < statements; done, _, _ = s.check.History().Counts() {
				disturb(t, s, c.Nodes[faults%len(c.Nodes)], faults)
				faults++
			}
			said := s.finish()
			t.Log(said)
			figures.Store(said)
			e2e.Kill(t, c.Nodes...)
		})
	}
}

// disturb kills a node, or has it stand still for one to three seconds, and returns once it is back and some statements are done.
func disturb(t *testing.T, s *suite, n *localcluster.Node, turn int) {
	t.Helper()
	if turn%2 == 0 {
		awaitStatements(t, s, 500)
		e2e.Kill(t, n)
		awaitStatements(t, s, 200)
		e2e.Start(t, s.c, n)
		return
	}
	if err := n.Pause(); err != nil {
		t.Fatal(err)
	}
	e2e.Pass(time.Duration(1+turn/2%3) * time.Second)
	if err := n.Resume(); err != nil {
		t.Fatal(err)
	}
	awaitStatements(t, s, 200)
}

// TestCountersUnderKills: each node is killed and started again while all sessions count, and every counter ends within what was acknowledged and what is unknown.
func TestCountersUnderKills(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	began, rounds := begins(), count(1, 100)
	c := e2e.StartCluster(t, 3)
	s := startSuite(t, c, history.Options{Think: time.Millisecond, Sessions: 12, Workloads: []string{"counters"}})
	for _, n := range slices.Repeat(c.Nodes, rounds) {
		awaitStatements(t, s, 1000)
		e2e.Kill(t, n)
		awaitStatements(t, s, 300)
		e2e.Start(t, c, n)
	}
	awaitStatements(t, s, 1000)
	report(t, 28, began, "%d kills; %s", rounds*len(c.Nodes), s.finish())
}
