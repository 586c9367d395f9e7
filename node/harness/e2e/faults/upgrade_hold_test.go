package faults

import (
	"os/exec"
	"testing"
	"time"

	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/localcluster"
)

// wantHeld checks that every node reports the hold, at the cluster version of the earlier release.
func (u *upgrade) wantHeld(version int) {
	u.t.Helper()
	for _, n := range u.Nodes {
		u.must(n.Await(u.ctx, func(s api.Status) bool { return s.UpgradeHeld || s.ClusterVersion != version }))
		e2e.Operate(u.t, 0, "held at protocol version "+e2e.Itoa(version), "status", e2e.HostFlag(n))
	}
	e2e.Operate(u.t, 0, "has an upgrade that is held", "doctor", e2e.HostFlag(u.Nodes[0]))
}

// wantRestored restores a backup into a new cluster, with one binary as its nodes and as the command.
func (u *upgrade) wantRestored(binary, destination string, loads []*localcluster.Workload) {
	u.t.Helper()
	other := e2e.NewCluster(u.t, 2, nil)
	other.Binary = binary
	e2e.Start(u.t, other, other.Nodes...)
	out, err := exec.CommandContext(u.ctx, binary, "restore", destination, e2e.HostFlag(other.Nodes[0])).CombinedOutput()
	if err != nil {
		u.t.Fatalf("%s restore: %v\n%s", binary, err, out)
	}
	u.wantRows(other.Nodes[0], loads)
}

// A single node holds its upgrade by the variable, which the earlier release tolerates. Without it, the upgrade finishes.
func TestUpgradeOfOneNode(t *testing.T) {
	t.Run("by default", func(t *testing.T) {
		u := startUpgrade(t, 1)
		u.restart(u.Nodes[0], e2e.Binary())
		u.must(u.Nodes[0].Await(u.ctx, func(s api.Status) bool { return s.ClusterVersion == rpc.Version }))
		e2e.Operate(t, 1, "no upgrade to hold", "upgrade", "hold", e2e.HostFlag(u.Nodes[0]))
	})
	t.Run("held", func(t *testing.T) {
		t.Setenv("NODEDB_HOLD_UPGRADE", "true")
		u := startUpgrade(t, 1)
		u.restart(u.Nodes[0], e2e.Binary())
		u.wantHeld(u.from)
		host := e2e.CQLHost(u.Nodes[0])
		e2e.Operate(t, 0, "", "shell", host, "-e", "CREATE DATABASE held; CREATE TABLE held.t (k text PRIMARY KEY)")
		u.must(u.Nodes[0].Kill())
		u.Binary = *upgradeFrom
		u.must(u.Nodes[0].Start(e2e.Deadline(t, time.Minute)))
	})
}
