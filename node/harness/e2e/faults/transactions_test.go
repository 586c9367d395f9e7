package faults

import (
	"fmt"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// faultEvery is the number of transactions for each kill or pause.
const faultEvery = 20_000

// TestTransactionsUnderKills: transactions, lightweight transactions and SERIAL reads stay strictly serializable while one
// node after another is killed or stands still. Only acknowledged transactions count: a million at the full scale.
func TestTransactionsUnderKills(t *testing.T) {
	testscale.Require(t, testscale.CI)
	began, wanted := begins(), count(600, 1_000_000)
	c := e2e.StartCluster(t, 3)
	// Each workload has its own sessions. Transfers share rounds well, and would otherwise wait behind the lists.
	lists := startSuite(t, c, history.Options{Sessions: byTier(12, 64), Workloads: []string{"lists"}})
	bank := startSuite(t, c, history.Options{Sessions: byTier(24, 300), Workloads: []string{"bank"}, Keyspace: "bank"})
	onLists, onBank := lists.check.History().Transactions, bank.check.History().Transactions
	done, faults := func() int { return onLists() + onBank() }, 0
	for ; done() < wanted || faults < 2; faults++ { // at least a kill and a pause
		next := min(wanted, done()+min(faultEvery, wanted/byTier(2, 6)))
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

// TestVotesOfADeadCoordinator kills a node while it coordinates transfers. The other nodes must finish or abort them
// within two seconds, although no client reads those partitions.
func TestVotesOfADeadCoordinator(t *testing.T) {
	testscale.Require(t, testscale.Campaign)
	const clients, kills = 32, 10
	c := e2e.StartCluster(t, 3)
	dying := c.Nodes[0]
	e2e.Exec(t, e2e.Dial(t, dying), "CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}",
		"CREATE TABLE ks.t (k int PRIMARY KEY, v int) WITH transactional_mode = 'mixed_reads'")
	openVotes := func() float64 {
		const name = "nodedb_transactions_open_votes"
		return e2e.CounterOf(t, c.Nodes[1], name) + e2e.CounterOf(t, c.Nodes[2], name)
	}
	left, slowest := 0.0, time.Duration(0)
	for range kills {
		var running sync.WaitGroup
		client, ctx := e2e.Dial(t, dying), e2e.Deadline(t, time.Minute)
		for i := range clients {
			transfer := fmt.Sprintf("BEGIN TRANSACTION UPDATE ks.t SET v = 1 WHERE k = %d; "+
				"UPDATE ks.t SET v = 1 WHERE k = %d; COMMIT TRANSACTION", 2*i, 2*i+1)
			running.Go(func() {
				for err := error(nil); err == nil; {
					_, err = localcluster.Ask(ctx, client, consistency.Quorum, transfer)
				}
			})
		}
		e2e.Eventually(t, func() string {
			return e2e.Not(e2e.CounterOf(t, dying, "nodedb_transactions_committed_total") > 500, "500 commits")
		})
		killed := time.Now()
		e2e.Kill(t, dying)
		left += openVotes()
		e2e.Eventually(t, func() string { return e2e.Not(openVotes() == 0, "no open vote") })
		slowest = max(slowest, time.Since(killed))
		running.Wait()
		e2e.Start(t, c, dying)
	}
	t.Logf("%d kills left %.0f open votes, which were resolved within %v", kills, left, slowest)
	if left == 0 || slowest > 2*time.Second {
		t.Error("want open votes, resolved within 2 s")
	}
}

// TestPgbench runs pgbench's default script. Each of its transactions adds one amount to four tables.
func TestPgbench(t *testing.T) {
	testscale.Require(t, testscale.Campaign)
	if _, err := exec.LookPath("pgbench"); err != nil {
		t.Skip("requires PostgreSQL's pgbench and psql")
	}
	const port = "15436"
	c := e2e.NewCluster(t, 3, map[string]string{"postgres-port": port})
	e2e.Start(t, c, c.Nodes...)
	run := func(program string, args ...string) string {
		t.Helper()
		args = append([]string{"-h", c.Nodes[0].IP, "-p", port, "-U", "ann"}, args...)
		out, err := exec.CommandContext(e2e.Deadline(t, 5*time.Minute), program, args...).CombinedOutput()
		if err != nil {
			t.Fatalf("%s %v: %v\n%s", program, args, err, out)
		}
		return strings.TrimSpace(string(out))
	}
	run("psql", "-c", "CREATE SCHEMA bank")
	run("pgbench", "-i", "bank")
	t.Log(run("pgbench", "--client", "4", "--transactions", "250", "--max-tries", "1000", "bank"))
	got := run("psql", "-At", "-d", "bank", "-c", `SELECT count(*),
		sum(delta) - (SELECT sum(abalance) FROM pgbench_accounts),
		sum(delta) - (SELECT sum(tbalance) FROM pgbench_tellers),
		sum(delta) - (SELECT sum(bbalance) FROM pgbench_branches) FROM pgbench_history`)
	if want := "1000|0|0|0"; got != want {
		t.Errorf("the history's rows, and its differences from the three sums: got %s, want %s", got, want)
	}
}
