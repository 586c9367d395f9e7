package operations

import (
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// twoDatacenters starts a node in east and one in west, with a table ks.t on both that has the row 1.
func twoDatacenters(t *testing.T) (c *localcluster.Cluster, east, west *localcluster.Node) {
	testscale.Require(t, testscale.CI)
	c = e2e.NewCluster(t, 2, nil)
	east, west = c.Nodes[0], c.Nodes[1]
	east.Flags, west.Flags = map[string]string{"datacenter": "east"}, map[string]string{"datacenter": "west"}
	e2e.Start(t, c, c.Nodes...)
	e2e.Exec(t, e2e.Dial(t, east), "CREATE KEYSPACE ks WITH replication = {'class': 'NetworkTopologyStrategy', 'east': 1, 'west': 1}",
		"CREATE TABLE ks.t (k int PRIMARY KEY)")
	insert(t, east, 1)
	return c, east, west
}

func insert(t *testing.T, n *localcluster.Node, key int) {
	t.Helper()
	e2e.Ask(t, n, consistency.Quorum, fmt.Sprintf("INSERT INTO ks.t (k) VALUES (%d)", key))
}

func wantKeys(t *testing.T, n *localcluster.Node, level consistency.Level, want ...string) {
	t.Helper()
	if got := slices.Sorted(slices.Values(e2e.Ask(t, n, level, "SELECT k FROM ks.t"))); !slices.Equal(got, want) {
		t.Errorf("%s has the rows %v at %s, want %v", n.Address, got, level, want)
	}
}

func awaitStatus(t *testing.T, n *localcluster.Node, holds func(api.Status) bool) {
	t.Helper()
	if err := n.Await(e2e.Deadline(t, time.Minute), holds); err != nil {
		t.Fatal(err)
	}
}

func TestFailoverAndReturn(t *testing.T) {
	c, east, west := twoDatacenters(t)
	host := e2e.HostFlag(east)
	e2e.Says(t, 1, "name it with --from", "failover", host, "--accept-data-loss")
	e2e.Kill(t, west)
	e2e.Says(t, 0, "every write acknowledged at QUORUM or SERIAL is kept", "failover", host, "--dry-run")
	e2e.Says(t, 1, "nothing was changed", "failover", host)
	for range 2 {
		e2e.Says(t, 0, "west: standby", "failover", host, "--yes")
	}
	e2e.Exec(t, e2e.Dial(t, east), "CREATE TABLE ks.u (k int PRIMARY KEY)")
	insert(t, east, 2)
	e2e.Start(t, c, west)
	awaitStatus(t, east, func(s api.Status) bool {
		return api.DatacenterOf(&s, "west").Status == "active" && s.Nodes[0].Voter && s.Nodes[1].Voter
	})
	wantKeys(t, west, consistency.LocalOne, "1", "2")

	e2e.Says(t, 0, "east: standby", "failover", host, "--from", "east", "--yes")
	e2e.Says(t, 0, "Datacenter east (standby, until nodedb failback)", "status", host)
	e2e.Says(t, 0, "east: active", "failback", host)
}

// TestSplitBrain fails over on both sides, and takes the manual's way out.
func TestSplitBrain(t *testing.T) {
	c, east, west := twoDatacenters(t)
	e2e.Kill(t, west)
	e2e.Says(t, 0, "west: standby", "failover", e2e.HostFlag(east), "--yes")
	insert(t, east, 2)
	e2e.Kill(t, east)
	e2e.Launch(t, west)
	e2e.AllUp(t, e2e.Deadline(t, time.Minute), west, 1)
	e2e.Says(t, 0, "east: standby", "failover", e2e.HostFlag(west), "--yes")
	insert(t, west, 3)
	e2e.Launch(t, east)
	for _, n := range c.Nodes {
		awaitStatus(t, n, func(s api.Status) bool { return s.Nodes[0].Diverged || s.Nodes[1].Diverged })
		e2e.Says(t, 0, "SPLIT BRAIN", "status", e2e.HostFlag(n))
		e2e.Says(t, 3, "diverged", "doctor", e2e.HostFlag(n))
		e2e.Says(t, 1, "can't return", "failback", e2e.HostFlag(n))
		if got := e2e.MetricOf(t, n, "nodedb_members_diverged"); got != 1 {
			t.Errorf("nodedb_members_diverged is %v", got)
		}
	}
	insert(t, east, 4)
	wantKeys(t, east, consistency.Quorum, "1", "2", "4")
	wantKeys(t, west, consistency.Quorum, "1", "3")

	backup := filepath.Join(t.TempDir(), "west")
	e2e.Says(t, 0, "", "backup", backup, e2e.HostFlag(west))
	e2e.Kill(t, west)
	e2e.Says(t, 0, "no longer includes west: ks", "recover", e2e.HostFlag(east), "--accept-data-loss")
	awaitStatus(t, east, func(s api.Status) bool { return len(s.Nodes) == 1 })
	e2e.Says(t, 0, "", "restore", backup, "ks.t", "--merge", e2e.HostFlag(east))
	wantKeys(t, east, consistency.All, "1", "2", "3", "4")
}

// The way out that the refusal names has to work, although the plan still guarantees every write.
func TestRemovingASurvivorOfAFailoverRequiresAcceptedLoss(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c := e2e.NewCluster(t, 4, nil)
	for i, dc := range []string{"east", "east", "west", "west"} {
		c.Nodes[i].Flags = map[string]string{"datacenter": dc}
	}
	e2e.Start(t, c, c.Nodes...)
	east, dead := c.Nodes[0], c.Nodes[1]
	e2e.Exec(t, e2e.Dial(t, east), "CREATE KEYSPACE ks WITH replication = {'class': 'NetworkTopologyStrategy', 'east': 2, 'west': 2}",
		"CREATE TABLE ks.t (k int PRIMARY KEY)")
	e2e.Kill(t, dead)
	e2e.AllUp(t, e2e.Deadline(t, time.Minute), east, 3)
	failover := []string{"failover", e2e.HostFlag(east), "--from", "west", "--yes"}
	e2e.Says(t, 0, "is kept", failover...)
	e2e.Says(t, 1, "--from west --accept-data-loss", "remove", "--accept-data-loss", dead.Address, e2e.HTTPHost(east))
	e2e.Says(t, 0, "Also unreachable", append(failover, "--accept-data-loss")...)
	e2e.Says(t, 0, "NOT GUARANTEED", "remove", "--accept-data-loss", dead.Address, e2e.HTTPHost(east))
}
