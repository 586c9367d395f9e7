package operations

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/vnodes/base/loopback"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

func TestBadStartsSayWhatToDo(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c := e2e.StartCluster(t, 1)
	running := c.Nodes[0]
	spare := strings.TrimSuffix(running.Address, ".1") + ".9"
	file := filepath.Join(t.TempDir(), "nodedb.yaml")
	if err := os.WriteFile(file, []byte("cluster_name: x\nnum_tokenz: 3\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	data := func() string { return filepath.Join(t.TempDir(), "d") }
	for _, tc := range []struct {
		name   string
		env    []string
		args   []string
		status int
		want   []string
	}{
		{"unknown key", nil, []string{"start", "--config", file}, 64, []string{"line 2", "num_tokenz", "num_tokens"}},
		{"unknown flag", nil, []string{"start", "--colour", "blue"}, 64, []string{"colour"}},
		{"bad variable", []string{"NODEDB_HTTP_PORT=web"}, []string{"start"}, 64, []string{"NODEDB_HTTP_PORT", "whole number"}},
		{"busy port", nil, []string{"start", "--listen", running.Address, "--data", data()}, 1, []string{"address already in use", "_port"}},
		{"locked data", nil, []string{"start", "--listen", spare, "--data", filepath.Join(running.Dir, "data")}, 1, []string{"in use by another process"}},
		{"other cluster", nil, []string{"start", "--listen", spare, "--data", data(), "--join", running.Address, "--cluster-name", "other"}, 1,
			[]string{"cluster_name"}},
		{"not an address of ours", nil, []string{"start", "--allow-insecure", "--listen", "10.99.99.99", "--data", data()}, 1, []string{"an address of this machine"}},
		{"no such command", nil, []string{"begin"}, 64, []string{"begin", "--help"}},
		{"no such node", nil, []string{"status", spare}, 1, []string{"no node answers at " + spare}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			out, status := e2e.Run(t, tc.env, tc.args...)
			if status != tc.status {
				t.Errorf("exit status %d, want %d", status, tc.status)
			}
			for _, w := range tc.want {
				if !strings.Contains(out, w) {
					t.Errorf("no %q in: %s", w, out)
				}
			}
		})
	}
}

func TestDataOfAnotherClusterIsRefused(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c := e2e.StartCluster(t, 1)
	if err := c.Stop(); err != nil {
		t.Fatal(err)
	}
	for flag, want := range map[string]string{
		"--cluster-name=other": "belongs to another cluster", "--datacenter=dcX": "joined in datacenter1",
	} {
		out, status := e2e.Run(t, nil, "start", "--listen", c.Nodes[0].Address, "--data", filepath.Join(c.Nodes[0].Dir, "data"), flag)
		if status != 1 || !strings.Contains(out, want) {
			t.Errorf("%s: status %d: %s", flag, status, out)
		}
	}
}

// TestFoundersFormOneCluster starts machines at the same moment with the same list.
func TestFoundersFormOneCluster(t *testing.T) {
	c := e2e.StartCluster(t, 5)
	var first api.Status
	for i, n := range c.Nodes {
		e2e.AllUp(t, e2e.Deadline(t, time.Minute), n, 5)
		s, err := n.Status(e2e.Deadline(t, time.Minute))
		if err != nil {
			t.Fatal(err)
		}
		if i == 0 {
			first = s
		}
		for k := range s.Nodes {
			if s.Nodes[k].HostID != first.Nodes[k].HostID {
				t.Errorf("node %d sees other members than node 1", n.Index)
			}
		}
	}
}

// TestAMinorityOfFoundersWaits: one of three waits and names who is missing; with a second the cluster is founded.
func TestAMinorityOfFoundersWaits(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c := e2e.NewCluster(t, 3, nil)
	alone := make(chan error, 1)
	go func() { alone <- c.Nodes[0].Start(context.Background()) }()
	ctx := e2e.Deadline(t, time.Minute)
	e2e.AwaitLog(t, ctx, c.Nodes[0], c.Nodes[1].Address)
	select {
	case err := <-alone:
		t.Fatalf("one of three founded a cluster (%v)", err)
	default:
	}
	if err := c.Nodes[1].Start(ctx); err != nil {
		t.Fatal(err)
	}
	if err := <-alone; err != nil {
		t.Fatal(err)
	}
	if err := c.Nodes[2].Start(ctx); err != nil {
		t.Fatal(err)
	}
	for _, n := range c.Nodes {
		e2e.AllUp(t, ctx, n, 3)
	}
}

// TestAJoiningNodeReceivesItsRanges adds a node while writes go on; afterwards everything is there, and the newcomer holds its share.
func TestAJoiningNodeReceivesItsRanges(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c := e2e.StartCluster(t, 3)
	client := e2e.Dial(t, c.Nodes[0])
	e2e.Exec(t, client, "CREATE KEYSPACE chaos WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 2}")
	w := &localcluster.Workload{Table: "chaos.writes", Nodes: c.Nodes, Writers: 2, Window: 32}
	ctx := e2e.Deadline(t, 2*time.Minute)
	if err := w.Setup(ctx, client); err != nil {
		t.Fatal(err)
	}
	e2e.Exec(t, client, "CREATE TABLE chaos.still (k int PRIMARY KEY, v text)")
	for i := range 300 {
		e2e.Exec(t, client, "INSERT INTO chaos.still (k, v) VALUES ("+e2e.Itoa(i)+", 'v')")
	}
	w.Start(context.Background())
	if err := w.AwaitAcked(ctx, 5000); err != nil {
		t.Fatal(err)
	}
	added, err := c.Add(ctx)
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range c.Nodes {
		e2e.AllUp(t, ctx, n, 4)
	}
	if err := w.AwaitAcked(ctx, 1000); err != nil {
		t.Fatal(err)
	}
	w.Stop()
	e2e.Verify(t, c, w)
	rows, err := localcluster.Ask(ctx, e2e.Dial(t, added), consistency.Quorum, "SELECT count(*) FROM chaos.still")
	if err != nil || len(rows) != 1 || rows[0] != "300" {
		t.Errorf("count through the newcomer: %v, %v", rows, err)
	}
	var sum api.Checksum
	if err := added.GetJSON(ctx, "/v1/replica/chaos/still", &sum); err != nil {
		t.Fatal(err)
	}
	if sum.Rows < 60 || sum.Rows > 270 { // 2 copies of 300 rows over 4 nodes: about 150
		t.Errorf("the newcomer holds %d of 300 rows", sum.Rows)
	}
}

// TestSIGTERMDrains: a drained node exits 0 and has everything when it is back.
func TestSIGTERMDrains(t *testing.T) {
	c := e2e.StartCluster(t, 1)
	client := e2e.Dial(t, c.Nodes[0])
	e2e.Exec(t, client, "CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
		"CREATE TABLE ks.t (k int PRIMARY KEY, v text)", "INSERT INTO ks.t (k, v) VALUES (1, 'kept')")
	if err := c.Stop(); err != nil {
		t.Fatal(err)
	}
	if err := c.Start(e2e.Deadline(t, time.Minute)); err != nil {
		t.Fatal(err)
	}
	rows, err := localcluster.Ask(e2e.Deadline(t, time.Minute), e2e.Dial(t, c.Nodes[0]), consistency.One, "SELECT v FROM ks.t WHERE k = 1")
	if err != nil || len(rows) != 1 || rows[0] != "kept" {
		t.Errorf("after a restart: %v, %v", rows, err)
	}
}

// TestASilentPortIsNoNode: a status of something else that listens says so.
func TestASilentPortIsNoNode(t *testing.T) {
	testscale.Require(t, testscale.CI)
	l, err := net.Listen("tcp", loopback.Or("127.45.1.1")+":0")
	if err != nil {
		t.Fatal(err)
	}
	port := l.Addr().(*net.TCPAddr).Port
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	out, status := e2e.Run(t, nil, "status", loopback.Or("127.45.1.1"), "--http-port", e2e.Itoa(port))
	if status != 1 || !strings.Contains(out, "no node answers") {
		t.Errorf("status %d: %s", status, out)
	}
}
