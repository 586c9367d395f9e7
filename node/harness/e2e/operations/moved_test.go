package operations

import (
	"os/exec"
	"regexp"
	"testing"

	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// After the replication factor went from 2 to 1, the nodes' automatic snapshots together hold the other copy of every row.
func TestRowsThatAMoveDeletedAreRestored(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c := e2e.NewCluster(t, 2, map[string]string{"snapshot-before-cleanup": "true"})
	e2e.Start(t, c, c.Nodes...)
	n, undo, full := c.Nodes[0], t.TempDir(), t.TempDir()
	e2e.StockShop(t, n, 2)
	want := shopRows(t, n, "shop.t")
	e2e.Exec(t, e2e.Dial(t, n), "ALTER KEYSPACE shop WITH replication = {'class': 'NetworkTopologyStrategy', 'datacenter1': 1}")
	name := ""
	for _, each := range c.Nodes {
		e2e.Until(t, "a snapshot of moved ranges", func() bool {
			out, _ := exec.CommandContext(t.Context(), e2e.Binary(), "listsnapshots", e2e.HostFlag(each)).Output()
			name = regexp.MustCompile(`moved-\d+`).FindString(string(out))
			return name != ""
		})
	}
	e2e.Operate(t, 0, "on 2 nodes", "backup", full, e2e.HostFlag(n))
	e2e.Operate(t, 1, "separate destination", "backup", full, "--snapshot", name, e2e.HostFlag(n))
	e2e.Exec(t, e2e.Dial(t, n), "TRUNCATE shop.t")
	e2e.Operate(t, 0, "on 2 nodes", "backup", undo, "--snapshot", name, e2e.HostFlag(n))
	e2e.Operate(t, 0, "Restored", "restore", undo, "shop.t", "--as", "shop.t_moved", e2e.HostFlag(n))
	e2e.WantRows(t, shopRows(t, n, "shop.t_moved"), want)
}
