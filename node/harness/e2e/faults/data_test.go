package faults

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// TestCommitlogPeriodic: with commitlog_sync: periodic nodes take writes and have them all after they were drained, however long the period.
// That a write is acknowledged before it is synced is held by vnodes/storage; here the setting, its flag and the two together.
func TestCommitlogPeriodic(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	c := e2e.NewCluster(t, 3, map[string]string{"commitlog-sync": "periodic", "commitlog-sync-period": "1h"})
	e2e.Start(t, c, c.Nodes...)
	e2e.Exec(t, e2e.Dial(t, c.Nodes[0]), "CREATE KEYSPACE ks"+e2e.SimpleRF3, "CREATE TABLE ks.t (k int PRIMARY KEY, v text)")
	var csv strings.Builder
	var want []string
	for i := range 2000 {
		fmt.Fprintf(&csv, "%d,v%d\n", i, i)
		want = append(want, fmt.Sprintf("%d|v%d", i, i))
	}
	e2e.LoadRows(t, c.Nodes[0], "ks.t", "k,v\n"+csv.String())
	e2e.WantRows(t, e2e.Ask(t, c.Nodes[1], consistency.Quorum, "SELECT k, v FROM ks.t"), want)
	if err := c.Stop(); err != nil {
		t.Fatal(err)
	}
	e2e.Start(t, c, c.Nodes...)
	for _, n := range c.Nodes {
		e2e.WantRows(t, e2e.Ask(t, n, consistency.Quorum, "SELECT k, v FROM ks.t"), want)
	}
	client := e2e.Dial(t, c.Nodes[0])
	for i := range 50 {
		e2e.Exec(t, client, fmt.Sprintf("INSERT INTO ks.t (k, v) VALUES (%d, 'last')", -1-i))
		want = append(want, fmt.Sprintf("%d|last", -1-i))
	}
	e2e.Kill(t, c.Nodes...) // what a killed process did not sync the operating system has
	e2e.Start(t, c, c.Nodes...)
	e2e.WantRows(t, e2e.Ask(t, c.Nodes[2], consistency.Quorum, "SELECT k, v FROM ks.t"), want)
	if out, status := e2e.Run(t, nil, "start", "--commitlog-sync", "sometimes"); status != 64 || !strings.Contains(out, "batch or periodic") {
		t.Errorf("status %d: %s", status, out)
	}
}

// TestDataOfANewerVersionIsRefused: the directory's format file is what tells; nothing in the directory is touched.
func TestDataOfANewerVersionIsRefused(t *testing.T) {
	t.Parallel()
	c := e2e.StartCluster(t, 1)
	n := c.Nodes[0]
	e2e.Exec(t, e2e.Dial(t, n), "CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
		"CREATE TABLE ks.t (k int PRIMARY KEY, v text)", "INSERT INTO ks.t (k, v) VALUES (1, 'kept')")
	if err := c.Stop(); err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(n.Dir, "data", "store", "nodedb-format")
	ours, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	// With its witness file, the node would write a damaged format file again.
	if err := os.Remove(filepath.Join(filepath.Dir(file), "nodedb-manifest")); err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct{ text, want string }{
		{"nodedb storage 99\n", "start the newer binary"},
		{"something else\n", "corrupt"},
	} {
		if err := os.WriteFile(file, []byte(tc.text), 0o600); err != nil {
			t.Fatal(err)
		}
		out, status := e2e.Run(t, nil, "start", "--listen", n.Address, "--data", filepath.Join(n.Dir, "data"))
		if status != 1 || !strings.Contains(out, tc.want) || !strings.Contains(out, file) {
			t.Errorf("%q: status %d: %s", tc.text, status, out)
		}
		if left, err := os.ReadFile(file); err != nil || string(left) != tc.text {
			t.Errorf("the format file is now %q, %v", left, err)
		}
	}
	if err := os.WriteFile(file, ours, 0o600); err != nil {
		t.Fatal(err)
	}
	e2e.Start(t, c, n)
	e2e.WantRows(t, e2e.Ask(t, n, consistency.One, "SELECT v FROM ks.t WHERE k = 1"), []string{"kept"})
}

// TestAWipedNodeIsRefused: a machine that lost its data directory is another node. At the same address it may not take the old one's place
// unasked: it would answer reads with nothing. It says so and waits, and the cluster goes on.
func TestAWipedNodeIsRefused(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	began := begins()
	c := e2e.StartCluster(t, 3)
	e2e.Exec(t, e2e.Dial(t, c.Nodes[0]), "CREATE KEYSPACE w"+e2e.SimpleRF3, "CREATE TABLE w.t (k int PRIMARY KEY, v text)",
		"INSERT INTO w.t (k, v) VALUES (1, 'one')")
	wiped := c.Nodes[1]
	e2e.Kill(t, wiped)
	if err := os.RemoveAll(filepath.Join(wiped.Dir, "data")); err != nil {
		t.Fatal(err)
	}
	const members = "SELECT peer, host_id FROM system.peers"
	before := e2e.Ask(t, c.Nodes[0], consistency.One, members)
	if err := wiped.Launch(); err != nil {
		t.Fatal(err)
	}
	e2e.AwaitLog(t, e2e.Deadline(t, e2e.Wait), wiped, "if that member has lost its disk, restart this node with --replace "+wiped.Address)
	for i, n := range []int{0, 2} {
		e2e.Exec(t, e2e.Dial(t, c.Nodes[n]), fmt.Sprintf("INSERT INTO w.t (k, v) VALUES (%d, 'more')", 10+i),
			fmt.Sprintf("CREATE TABLE w.after%d (k int PRIMARY KEY)", i))
		if got := e2e.Ask(t, c.Nodes[n], consistency.Quorum, "SELECT v FROM w.t WHERE k = 1"); len(got) != 1 || got[0] != "one" {
			t.Errorf("through node %d: %v", n+1, got)
		}
	}
	e2e.WantRows(t, e2e.Ask(t, c.Nodes[0], consistency.One, members), before)
	if _, err := e2e.TryAsk(t, wiped, consistency.One, "SELECT v FROM w.t"); err == nil {
		t.Error("the wiped node answers requests")
	}
	e2e.Kill(t, wiped) // fails if it has ended
	report(t, 9, began, "refused until it is replaced; the others go on")
}
