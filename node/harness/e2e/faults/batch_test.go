package faults

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// perBatchKill is how many statements are done between two kills.
const perBatchKill = 150

// TestLoggedBatchesAreAtomicUnderKills: kill -9 of coordinators, one random node again and again, now and then all at once, under logged batches over three partitions through
// all nodes. A minute after all is well each batch is there as a whole or not at all.
func TestLoggedBatchesAreAtomicUnderKills(t *testing.T) {
	testscale.Require(t, testscale.CI)
	began, rounds := begins(), count(3, 100)
	c := e2e.StartCluster(t, 4)
	s := startSuite(t, c, history.Options{Think: 2 * time.Millisecond, Sessions: 12, Workloads: []string{"logged"}})
	kills := 0
	var replayed float64
	for round := range rounds {
		awaitStatements(t, s, perBatchKill)
		victims := []*localcluster.Node{c.Nodes[rand.IntN(len(c.Nodes))]}
		if round%10 == 9 {
			victims = c.Nodes
		}
		for _, n := range victims {
			replayed += e2e.CounterOf(t, n, "nodedb_batchlog_replayed_total") // it counts from each start
		}
		e2e.Kill(t, victims...)
		kills += len(victims)
		e2e.Start(t, c, victims...)
	}
	suite := s.finish()
	e2e.Eventually(t, func() string {
		open := e2e.Counter(t, c, "nodedb_batchlog_entries")
		return e2e.Not(open == 0, fmt.Sprintf("%v batches to be written", open))
	})
	replayed += e2e.Counter(t, c, "nodedb_batchlog_replayed_total")
	if e2e.Counter(t, c, "nodedb_batchlog_kept_total") == 0 {
		t.Error("no node has kept a batch since its last start")
	}
	report(t, 29, began, "%d kills, %.0f entries written again; %s", kills, replayed, suite)
}
