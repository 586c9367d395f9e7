package operations

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// TestGrowFromOne is the most usual way to grow: one node with a keyspace that asks for three replicas, then two more nodes.
func TestGrowFromOne(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c := e2e.StartCluster(t, 1)
	client := e2e.Dial(t, c.Nodes[0])
	e2e.Exec(t, client, "CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}",
		"CREATE TABLE ks.t (k int PRIMARY KEY, v text)")
	for i := range 200 {
		e2e.Exec(t, client, fmt.Sprintf("INSERT INTO ks.t (k, v) VALUES (%d, 'v')", i))
	}
	ctx := e2e.Deadline(t, time.Minute)
	for want := 2; want <= 3; want++ {
		if _, err := c.Add(ctx); err != nil {
			t.Fatal(err)
		}
		for _, n := range c.Nodes {
			e2e.AllUp(t, ctx, n, want)
		}
	}
	if err := c.Nodes[0].Kill(); err != nil {
		t.Fatal(err)
	}
	e2e.AllUp(t, ctx, c.Nodes[1], 2)
	rows, err := localcluster.Ask(ctx, e2e.Dial(t, c.Nodes[2]), consistency.Quorum, "SELECT count(*) FROM ks.t")
	if err != nil || len(rows) != 1 || rows[0] != "200" {
		t.Errorf("without the first node: %v, %v; want 200 rows", rows, err)
	}
}

// TestADeadJoinerCanBeRemoved: a node that died while it joined holds the next one up until it is removed.
func TestADeadJoinerCanBeRemoved(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c := e2e.StartCluster(t, 3)
	e2e.Exec(t, e2e.Dial(t, c.Nodes[0]), "CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}",
		"CREATE TABLE ks.t (k int PRIMARY KEY, v text)")
	ctx := e2e.Deadline(t, time.Minute)
	joiner, err := c.Add(ctx)
	if err != nil {
		t.Fatal(err)
	}
	s, err := c.Nodes[0].Status(ctx)
	if err != nil {
		t.Fatal(err)
	}
	var id, state string
	for _, n := range s.Nodes {
		if n.Address == joiner.Address {
			id, state = n.HostID, n.State
		}
	}
	if err := joiner.Kill(); err != nil {
		t.Fatal(err)
	}
	// Whether it was caught on the way or had just finished, the answer has to be the right one.
	out, status := e2e.Run(t, nil, "remove", id, c.Nodes[0].Address)
	switch {
	case status == 0:
		if strings.Contains(out, joiner.Address) {
			t.Errorf("removed, and still there: %s", out)
		}
	case !strings.Contains(out, "is up: use nodedb decommission"):
		t.Errorf("remove of a node that was %s: status %d: %s", state, status, out)
	}
	if out, status := e2e.Run(t, nil, "remove", "not-a-host-id", c.Nodes[0].Address); status != 1 || !strings.Contains(out, "expected a UUID") {
		t.Errorf("status %d: %s", status, out)
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPatch, c.Nodes[0].URL("/v1/ring/"+id), nil)
	if err != nil {
		t.Fatal(err)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = resp.Body.Close() }()
	if resp.StatusCode < 400 || resp.StatusCode >= 500 {
		t.Errorf("PATCH: %s", resp.Status)
	}
}

// TestRingPlan: a node that is told to wait does, until the plan is applied; and who leaves stays after all, if that is called off.
func TestRingPlan(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c := e2e.StartCluster(t, 2)
	ctx, client := e2e.Deadline(t, time.Minute), e2e.Dial(t, c.Nodes[0])
	e2e.Exec(t, client, "CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}", "CREATE TABLE ks.t (k int PRIMARY KEY)")
	late := c.Plan()
	late.Flags = map[string]string{"rebalance": "manual"}
	if err := late.Start(ctx); err != nil {
		t.Fatal(err)
	}
	var p api.RingPlan
	if err := c.Nodes[0].GetJSON(ctx, "/v1/ring-plan", &p); err != nil || !slices.Equal(p.Waiting, []string{late.Address}) || len(p.Nodes) != 3 {
		t.Fatalf("%+v, %v; want one that waits", p, err)
	}
	for _, m := range p.Nodes {
		if m.Address == late.Address && (m.Before != 0 || m.After < 0.25 || m.After > 0.42) {
			t.Errorf("%+v; want a third of the ring", m)
		}
	}
	if out, status := e2e.Run(t, nil, "ring", "apply", c.Nodes[0].Address); status != 0 || !strings.Contains(out, late.Address) {
		t.Errorf("status %d: %s", status, out)
	}
	e2e.AllUp(t, ctx, c.Nodes[0], 3)
	if out, status := e2e.Run(t, nil, "ring", "cancel", c.Nodes[0].Address); status != 1 || !strings.Contains(out, "no node is joining or leaving") {
		t.Errorf("nothing to call off: status %d: %s", status, out)
	}
}

// TestReplicationFollowsAlter: the copies of a keyspace move to where its new replication puts them, be they more or fewer; what an answer says needs no waiting.
func TestReplicationFollowsAlter(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c := e2e.StartCluster(t, 3)
	client := e2e.Dial(t, c.Nodes[0])
	e2e.Exec(t, client, "CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}", "CREATE TABLE ks.t (k int PRIMARY KEY, v text)")
	const rows = 100
	for i := range rows {
		e2e.Exec(t, client, fmt.Sprintf("INSERT INTO ks.t (k, v) VALUES (%d, 'v')", i))
	}
	for _, copies := range []int{3, 2} {
		e2e.Exec(t, client, fmt.Sprintf("ALTER KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': %d}", copies))
		for _, n := range c.Nodes {
			if got, err := localcluster.Ask(e2e.Deadline(t, time.Minute), e2e.Dial(t, n), consistency.All, "SELECT k FROM ks.t"); err != nil || len(got) != rows {
				t.Errorf("%d copies, node %d, while they move: %d rows, %v", copies, n.Index, len(got), err)
			}
		}
		held := func(s api.Status) bool {
			all := 0
			for _, n := range c.Nodes {
				var sum api.Checksum
				if err := n.GetJSON(e2e.Deadline(t, time.Minute), "/v1/replica/ks/t", &sum); err != nil {
					t.Fatal(err)
				}
				all += int(sum.Rows)
			}
			return all == copies*rows
		}
		if err := c.Nodes[0].Await(e2e.Deadline(t, time.Minute), held); err != nil {
			t.Errorf("%d copies of %d rows: %v", copies, rows, err)
		}
	}
}

// TestAJoinKeepsWhatOneReplicaHolds: what was acknowledged at ONE while the other replicas were down, and no hint had room for, is on one node alone. Whoever joins
// takes ranges from that one, too.
func TestAJoinKeepsWhatOneReplicaHolds(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c := e2e.NewCluster(t, 3, map[string]string{"max-hints-size-per-host": "1", "anti-entropy-grace": "24h", "num-tokens": "4"})
	e2e.Start(t, c, c.Nodes...)
	ctx, client := e2e.Deadline(t, time.Minute), e2e.Dial(t, c.Nodes[0])
	e2e.Exec(t, client, "CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}", "CREATE TABLE ks.t (k int PRIMARY KEY)")
	for _, n := range c.Nodes[1:] {
		if err := n.Kill(); err != nil {
			t.Fatal(err)
		}
	}
	e2e.AllUp(t, ctx, c.Nodes[0], 1)
	const rows = 200
	for i := range rows {
		if _, err := localcluster.Ask(ctx, client, consistency.One, fmt.Sprintf("INSERT INTO ks.t (k) VALUES (%d)", i)); err != nil {
			t.Fatal(err)
		}
	}
	e2e.Start(t, c, c.Nodes[1:]...)
	if _, err := c.Add(ctx); err != nil {
		t.Fatal(err)
	}
	for _, n := range c.Nodes {
		e2e.AllUp(t, ctx, n, 4)
	}
	if got, err := localcluster.Ask(ctx, client, consistency.All, "SELECT k FROM ks.t"); err != nil || len(got) != rows {
		t.Errorf("%d of %d acknowledged rows are found at ALL: %v", len(got), rows, err)
	}
}

// TestRingShow: the ring as a table, as JSON and as a picture.
func TestRingShow(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c := e2e.StartCluster(t, 2)
	file := filepath.Join(t.TempDir(), "ring.svg")
	for _, args := range [][]string{{"--json"}, {}, {"--svg", file}} {
		out, status := e2e.Run(t, nil, append([]string{"ring", "show", c.Nodes[0].Address}, args...)...)
		if len(args) == 2 {
			raw, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			out = string(raw)
		}
		if status != 0 || !strings.Contains(out, c.Nodes[1].Address) || !strings.Contains(out, "rack1") {
			t.Errorf("%v: status %d: %s", args, status, out)
		}
	}
	if out, status := e2e.Run(t, nil, "ring", "show", "--svg", "x", "--json"); status != 64 {
		t.Errorf("status %d: %s", status, out)
	}
}
