package operations

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// TestRecover: with two of three nodes gone for good the third reads and writes, refuses DDL, and goes on alone once it is told to. Who comes back later is refused.
func TestRecover(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c := e2e.StartCluster(t, 3)
	ctx, client := e2e.Deadline(t, 2*time.Minute), e2e.Dial(t, c.Nodes[0])
	e2e.Exec(t, client, "CREATE KEYSPACE ks"+e2e.SimpleRF3, "CREATE TABLE ks.t (k int PRIMARY KEY)")
	const rows = 50
	for i := range rows {
		e2e.Exec(t, client, fmt.Sprintf("INSERT INTO ks.t (k) VALUES (%d)", i))
	}
	if out, status := e2e.Run(t, nil, "recover", c.Nodes[0].Address, "--accept-data-loss"); status != 1 || !strings.Contains(out, "nothing to recover") {
		t.Errorf("recovery of a healthy cluster: status %d: %s", status, out)
	}
	e2e.Kill(t, c.Nodes[1:]...)
	e2e.AllUp(t, ctx, c.Nodes[0], 1)
	if _, err := client.Query(ctx, "CREATE TABLE ks.u (k int PRIMARY KEY)", nil); err == nil || !strings.Contains(err.Error(), c.Nodes[1].Address) {
		t.Errorf("DDL without a majority: %v; want the voters that are missing", err)
	}
	if out, status := e2e.Run(t, nil, "recover", c.Nodes[0].Address); status != 1 || !strings.Contains(out, "nothing was changed") || !strings.Contains(out, c.Nodes[2].Address) {
		t.Errorf("recovery without a yes: status %d: %s", status, out)
	}
	if out, status := e2e.Run(t, nil, "recover", c.Nodes[0].Address, "--accept-data-loss"); status != 0 || !strings.Contains(out, "continues with "+c.Nodes[0].Address) {
		t.Fatalf("recovery: status %d: %s", status, out)
	}
	e2e.Exec(t, client, "CREATE TABLE ks.u (k int PRIMARY KEY)", "ALTER KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}")
	if err := c.Nodes[0].Await(ctx, func(s api.Status) bool { return len(s.Nodes) == 1 }); err != nil { // until the ranges of the others have moved
		t.Fatal(err)
	}
	for _, level := range []consistency.Level{consistency.Quorum, consistency.All} {
		if got, err := localcluster.Ask(ctx, client, level, "SELECT k FROM ks.t"); err != nil || len(got) != rows {
			t.Errorf("at %s after the recovery: %d rows, %v", level, len(got), err)
		}
	}
	e2e.Launch(t, c.Nodes[1])
	select {
	case <-c.Nodes[1].Exited():
	case <-ctx.Done():
		t.Fatal("a node that was given up goes on")
	}
	if log := e2e.ReadLog(t, c.Nodes[1]); !strings.Contains(log, "removed from the cluster") {
		t.Errorf("a node that was given up says: %s", log)
	}
}
