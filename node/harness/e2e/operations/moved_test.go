package e2e

import (
	"os/exec"
	"regexp"
	"testing"
)

// After the replication factor went from 2 to 1, the nodes' automatic snapshots together hold the other copy of every row.
func TestRowsThatAMoveDeletedAreRestored(t *testing.T) {
	c := newCluster(t, 2, map[string]string{"auto-snapshot": "true"})
	start(t, c, c.Nodes...)
	n, undo, full := c.Nodes[0], t.TempDir(), t.TempDir()
	stockShop(t, n, 2)
	want := shopRows(t, n, "shop.t")
	exec1(t, dial(t, n), "ALTER KEYSPACE shop WITH replication = {'class': 'NetworkTopologyStrategy', 'datacenter1': 1}")
	name := ""
	for _, each := range c.Nodes {
		until(t, "a snapshot of moved ranges", func() bool {
			out, _ := exec.CommandContext(t.Context(), binary, "listsnapshots", hostFlag(each)).Output()
			name = regexp.MustCompile(`moved-\d+`).FindString(string(out))
			return name != ""
		})
	}
	operate(t, 0, "on 2 nodes", "backup", full, hostFlag(n))
	operate(t, 1, "separate destination", "backup", full, "--snapshot", name, hostFlag(n))
	exec1(t, dial(t, n), "TRUNCATE shop.t")
	operate(t, 0, "on 2 nodes", "backup", undo, "--snapshot", name, hostFlag(n))
	operate(t, 0, "Restored", "restore", undo, "shop.t", "--as", "shop.t_moved", hostFlag(n))
	wantRows(t, shopRows(t, n, "shop.t_moved"), want)
}
