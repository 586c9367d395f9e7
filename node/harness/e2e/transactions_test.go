package e2e

import (
	"testing"
	"time"

	"github.com/nodedb/nodedb/node/harness/history"
)

// TestRow35Transactions: transactions, lightweight transactions and SERIAL reads stay strictly serializable while one
// node after another is killed or stands still.
func TestRow35Transactions(t *testing.T) {
	campaignOnly(t, 20*time.Minute)
	began, statements := begins(), count(3000, 1_000_000)
	c := startCluster(t, 3)
	s := startSuite(t, c, history.Options{Think: time.Millisecond, Sessions: 12, Workloads: []string{"lists", "bank"}})
	faults := 0
	for done := 0; done < statements; done, _, _ = s.check.History().Counts() {
		disturb(t, s, c.Nodes[faults%len(c.Nodes)], faults)
		faults++
	}
	report(t, 35, began, "%d kills and pauses; %s", faults, s.finish())
}
