package e2e

import (
	"flag"
	"testing"
	"time"

	"github.com/nodedb/nodedb/node/harness/history"
)

var faultEvery = flag.Int("fault-every", 20_000, "transactions of TestRow35Transactions for each kill or pause")

// TestRow35Transactions: transactions, lightweight transactions and SERIAL reads stay strictly serializable while one
// node after another is killed or stands still. Only acknowledged transactions count: a million with -campaign 1.
func TestRow35Transactions(t *testing.T) {
	campaignOnly(t, 20*time.Minute)
	began, wanted := begins(), count(3000, 1_000_000)
	c := startCluster(t, 3)
	// Each workload has its own sessions. Transfers share rounds well, and would otherwise wait behind the lists.
	lists := startSuite(t, c, history.Options{Sessions: 64, Workloads: []string{"lists"}})
	bank := startSuite(t, c, history.Options{Sessions: 300, Workloads: []string{"bank"}, Keyspace: "bank"})
	onLists, onBank := lists.check.History().Transactions, bank.check.History().Transactions
	done, faults := func() int { return onLists() + onBank() }, 0
	for ; done() < wanted; faults++ {
		next := min(wanted, done()+min(*faultEvery, wanted/6))
		disturb(t, lists, c.Nodes[faults%len(c.Nodes)], faults)
		for done() < next {
			awaitStatements(t, lists, 50)
		}
		t.Logf("%d transactions after %.0f s", done(), time.Since(began).Seconds())
	}
	lists.stop()
	ofBank, ofLists := bank.finish(), lists.finish()
	report(t, 35, began, "%d transactions, %d kills, %d pauses; %d on lists (%s); %d on the bank (%s)",
		done(), (faults+1)/2, faults/2, onLists(), ofLists, onBank(), ofBank)
}
