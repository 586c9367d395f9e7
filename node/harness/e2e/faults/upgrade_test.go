package faults

import (
	"flag"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/node"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/localcluster"
)

var upgradeFrom = flag.String("upgrade-from", "", "`BINARY` of an earlier release, for TestRollingUpgrade")

// changeSchemaDuringUpgrade makes one change of each version through an upgraded node. While older nodes remain, a
// change may be refused with their names. Any change that stops an older node fails the wait that follows.
func changeSchemaDuringUpgrade(t *testing.T, through *localcluster.Node, keyspace string, finished bool) {
	t.Helper()
	client := e2e.Dial(t, through)
	e2e.Exec(t, client, "CREATE KEYSPACE "+keyspace+e2e.SimpleRF3, "USE "+keyspace, "CREATE TABLE t (k int PRIMARY KEY, v int)")
	for _, statement := range []string{
		"CREATE INDEX ON t (v)",
		"CREATE ROLE " + keyspace,
		"CREATE MATERIALIZED VIEW by_v AS SELECT * FROM t WHERE v IS NOT NULL AND k IS NOT NULL PRIMARY KEY (v, k)",
		"CREATE TABLE checked (k int PRIMARY KEY, age int CHECK age >= 0)",
		"CREATE TABLE masked (k int PRIMARY KEY, name text MASKED WITH mask_inner(1, null))",
		"CREATE FUNCTION twice(x int) RETURNS NULL ON NULL INPUT RETURNS int LANGUAGE javascript AS 'return 2 * x'",
		"CREATE VIEW doubled AS SELECT k, v * 2 AS w FROM t",
		"CREATE TABLE lookup (k int PRIMARY KEY) WITH replicated = 'everywhere'",
		"CREATE TABLE documents (k int PRIMARY KEY, doc json)",
		"CREATE TABLE defaults (k int PRIMARY KEY, n int DEFAULT 1)",
		"CREATE TABLE accounts (k int PRIMARY KEY, n int) WITH transactional_mode = 'mixed_reads'",
		"CREATE TABLE users (k int PRIMARY KEY, mail text UNIQUE)",
	} {
		_, err := client.Query(e2e.Deadline(t, 30*time.Second), statement, nil)
		if err != nil && (finished || !strings.Contains(err.Error(), "Upgrade these nodes first")) {
			t.Errorf("%s: %v", statement, err)
		}
	}
}

// mergeCountersDuringUpgrade expects a warning if, and only if, the older nodes record no cluster version. Those
// releases may hide part of a restored counter.
func mergeCountersDuringUpgrade(t *testing.T, through *localcluster.Node) {
	t.Helper()
	destination := t.TempDir()
	e2e.Exec(t, e2e.Dial(t, through), "CREATE TABLE chaos.hits (k int PRIMARY KEY, n counter)", "UPDATE chaos.hits SET n = n + 1 WHERE k = 1")
	e2e.Operate(t, 0, "3 nodes", "backup", destination, "chaos.hits", e2e.HostFlag(through))
	status, err := through.Status(e2e.Deadline(t, time.Minute))
	if err != nil {
		t.Fatal(err)
	}
	out := e2e.Operate(t, 0, "(?s).*Restored.*", "restore", destination, "--merge", e2e.HostFlag(through))
	if warned := strings.Contains(out, "Some nodes run an older release"); warned != (status.ClusterVersion == 0) {
		t.Fatalf("restore at cluster version %d: warning is %v:\n%s", status.ClusterVersion, warned, out)
	}
}

// While clients write at QUORUM, three nodes of an earlier release get this one, one after the other, and the schema
// changes after each; a fourth joins; a backup is taken. No node stops, no acknowledged write is lost, and the backup
// has all that were acknowledged before it.
func TestRollingUpgrade(t *testing.T) {
	if *upgradeFrom == "" {
		t.Skip("needs -upgrade-from")
	}
	c, ctx, place := e2e.NewCluster(t, 3, nil), e2e.Deadline(t, 2*time.Minute), t.TempDir()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	c.Binary = *upgradeFrom
	e2e.Start(t, c, c.Nodes...)
	e2e.Exec(t, e2e.Dial(t, c.Nodes[0]), "CREATE KEYSPACE chaos"+e2e.SimpleRF3)
	var loads []*localcluster.Workload
	during := func(through *localcluster.Node, do func()) {
		w := &localcluster.Workload{Table: "chaos.t" + e2e.Itoa(len(loads)), Nodes: []*localcluster.Node{through}, Writers: 2, Window: 8, Pause: 2 * time.Millisecond, Bucket: 50}
		must(w.Setup(ctx, e2e.Dial(t, through)))
		w.Start(ctx)
		defer w.Stop()
		must(w.AwaitAcked(ctx, 500))
		do()
		for _, n := range c.Nodes {
			must(n.Await(ctx, func(s node.Status) bool {
				return len(s.Nodes) == len(c.Nodes) && !slices.ContainsFunc(s.Nodes, func(r node.RingNode) bool { return r.State != "up" || r.PendingHints > 0 })
			}))
		}
		must(w.AwaitAcked(ctx, 500))
		acked, failed := w.Counts()
		if t.Logf("%s: %d acknowledged, %d failed", w.Table, acked, failed); failed > 0 {
			t.Fail()
		}
		loads = append(loads, w)
	}
	hasBackups := exec.CommandContext(ctx, *upgradeFrom, "help", "backup").Run() == nil // the first release has none
	c.Binary = e2e.Binary
	for i, n := range c.Nodes {
		during(c.Nodes[(i+1)%3], func() {
			must(n.Drain())
			must(n.Start(ctx))
			changeSchemaDuringUpgrade(t, n, "step"+e2e.Itoa(i), i == len(c.Nodes)-1)
		})
		if i == 0 && hasBackups {
			mergeCountersDuringUpgrade(t, n)
		}
	}
	during(c.Nodes[0], func() { must(c.Plan().Start(ctx)) })
	during(c.Nodes[0], func() { e2e.Operate(t, 0, "4 nodes", "backup", place, e2e.HostFlag(c.Nodes[0])) })
	other := e2e.StartCluster(t, 2).Nodes[0]
	e2e.Operate(t, 0, "Restored", "restore", place, e2e.HostFlag(other))
	for n, all := range map[*localcluster.Node][]*localcluster.Workload{c.Nodes[3]: loads, other: loads[:len(loads)-1]} {
		for _, w := range all {
			if lost, examples, err := w.Verify(ctx, n); lost > 0 || err != nil {
				t.Errorf("%s on %s: %d lost: %v %v", w.Table, n.Address, lost, examples, err)
			}
		}
	}
}
