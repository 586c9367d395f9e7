package faults

import (
	"context"
	"flag"
	"slices"
	"testing"
	"time"

	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/localcluster"
)

var upgradeFrom = flag.String("upgrade-from", "", "`BINARY` of the last release, for TestRollingUpgrade")

// changeSchemaDuringUpgrade makes changes of many kinds through an upgraded node. Any change that stops an older node
// fails the wait that follows.
func changeSchemaDuringUpgrade(t *testing.T, through *localcluster.Node, keyspace string) {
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
		e2e.Exec(t, client, statement)
	}
}

// upgrade is a cluster that began with the earlier release, and the workloads that have run on it.
type upgrade struct {
	*localcluster.Cluster
	t     *testing.T
	ctx   context.Context
	from  int // the cluster version of the earlier release
	loads []*localcluster.Workload
}

func startUpgrade(t *testing.T, nodes int) *upgrade {
	t.Helper()
	if *upgradeFrom == "" {
		t.Skip("needs -upgrade-from")
	}
	u := &upgrade{Cluster: e2e.NewCluster(t, nodes, nil), t: t, ctx: e2e.Deadline(t, 3*time.Minute)}
	u.Binary = *upgradeFrom
	e2e.Start(t, u.Cluster, u.Nodes...)
	status, err := u.Nodes[0].Status(u.ctx)
	u.must(err)
	u.from = status.ClusterVersion
	return u
}

func (u *upgrade) must(err error) {
	u.t.Helper()
	if err != nil {
		u.t.Fatal(err)
	}
}

func (u *upgrade) restart(n *localcluster.Node, binary string) {
	u.t.Helper()
	u.Binary = binary
	u.must(n.Drain())
	u.must(n.Start(u.ctx))
}

// during writes to a new table through a node while do runs. No write may fail.
func (u *upgrade) during(through *localcluster.Node, do func()) {
	w := &localcluster.Workload{
		Table: "chaos.t" + e2e.Itoa(len(u.loads)), Nodes: []*localcluster.Node{through},
		Writers: 2, Window: 8, Pause: 2 * time.Millisecond, Bucket: 50,
	}
	u.must(w.Setup(u.ctx, e2e.Dial(u.t, through)))
	w.Start(u.ctx)
	defer w.Stop()
	u.must(w.AwaitAcked(u.ctx, 500))
	do()
	unsettled := func(r api.RingNode) bool { return r.State != "up" || r.PendingHints > 0 }
	for _, n := range u.Nodes {
		u.must(n.Await(u.ctx, func(s api.Status) bool {
			return len(s.Nodes) == len(u.Nodes) && !slices.ContainsFunc(s.Nodes, unsettled)
		}))
	}
	u.must(w.AwaitAcked(u.ctx, 500))
	acked, failed := w.Counts()
	if u.t.Logf("%s: %d acknowledged, %d failed", w.Table, acked, failed); failed > 0 {
		u.t.Fail()
	}
	u.loads = append(u.loads, w)
}

// roll restarts one node after the other with a binary, under load.
func (u *upgrade) roll(binary string) {
	for i, n := range u.Nodes {
		u.during(u.Nodes[(i+1)%len(u.Nodes)], func() { u.restart(n, binary) })
	}
}

func (u *upgrade) wantRows(n *localcluster.Node, loads []*localcluster.Workload) {
	u.t.Helper()
	for _, w := range loads {
		if lost, examples, err := w.Verify(u.ctx, n); lost > 0 || err != nil {
			u.t.Errorf("%s on %s: %d lost: %v %v", w.Table, n.Address, lost, examples, err)
		}
	}
}

// While clients write at QUORUM, three nodes of the last release get this one, one after the other, and the schema
// changes after each; a fourth joins; a backup is taken. The upgrade is held meanwhile: all four nodes then go back, are
// upgraded again, and the upgrade is finished. No node stops, no acknowledged write is lost, and both releases restore
// from the backup all writes that were acknowledged before it.
func TestRollingUpgrade(t *testing.T) {
	u, destination := startUpgrade(t, 3), t.TempDir()
	first := u.Nodes[0]
	e2e.Exec(t, e2e.Dial(t, first), "CREATE KEYSPACE chaos"+e2e.SimpleRF3)
	for i, n := range u.Nodes {
		u.during(u.Nodes[(i+1)%3], func() {
			u.restart(n, e2e.Binary())
			changeSchemaDuringUpgrade(t, n, "step"+e2e.Itoa(i))
		})
		if i == 0 {
			e2e.Operate(t, 1, "NODEDB_HOLD_UPGRADE", "upgrade", "hold", e2e.HostFlag(u.Nodes[1]))
			e2e.Operate(t, 0, "is held", "upgrade", "hold", e2e.HostFlag(n))
			e2e.Operate(t, 1, "Upgrade these nodes first", "upgrade", "finish", e2e.HostFlag(n))
		}
	}
	u.during(first, func() { u.must(u.Plan().Start(u.ctx)) })
	backedUp, joined := u.loads, u.Nodes[3]
	u.during(first, func() { e2e.Operate(t, 0, "4 nodes", "backup", destination, e2e.HostFlag(first)) })
	u.wantHeld(u.from)
	u.roll(*upgradeFrom)
	u.wantRows(joined, u.loads)
	u.wantRestored(*upgradeFrom, destination, backedUp)
	u.roll(e2e.Binary())
	u.wantHeld(u.from)
	u.during(first, func() { e2e.Operate(t, 0, "is finished", "upgrade", "finish", e2e.HostFlag(joined)) })
	for _, n := range u.Nodes {
		u.must(n.Await(u.ctx, func(s api.Status) bool { return s.ClusterVersion == rpc.Version && !s.UpgradeHeld }))
	}
	u.wantRows(joined, u.loads)
	u.wantRestored(e2e.Binary(), destination, backedUp)
}
