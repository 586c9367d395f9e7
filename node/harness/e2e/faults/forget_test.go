package faults

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
)

// TestPastRoundsAreForgotten: what three nodes keep of conditional writes is gone from all their disks after paxos_purge_grace_period, and conditions hold as before.
func TestPastRoundsAreForgotten(t *testing.T) {
	testscale.Require(t, testscale.Campaign)
	t.Parallel()
	const partitions = 300
	c := e2e.NewCluster(t, 3, map[string]string{"paxos-purge-grace-period": "1m"})
	e2e.Start(t, c, c.Nodes...)
	client := e2e.Dial(t, c.Nodes[0])
	e2e.Exec(t, client, "CREATE KEYSPACE k"+e2e.SimpleRF3, "CREATE TABLE k.leases (name text PRIMARY KEY, owner int)")
	for i := range partitions { // at ALL, so that the node that is killed next has every round
		e2e.Ask(t, c.Nodes[0], consistency.All, fmt.Sprintf("INSERT INTO k.leases (name, owner) VALUES ('lease-%d', 1) IF NOT EXISTS", i))
	}
	e2e.Kill(t, c.Nodes[2])
	if n := kept(t, c.Nodes[2]); n != partitions {
		t.Errorf("node 3 keeps the rounds of %d partitions, want %d", n, partitions)
	}
	e2e.Start(t, c, c.Nodes[2])
	for deadline, tick := time.After(3*time.Minute), time.NewTicker(time.Second); e2e.Counter(t, c, "nodedb_coordinator_rounds_forgotten_total") < partitions; {
		select {
		case <-tick.C:
		case <-deadline:
			t.Fatalf("of %d partitions only %v were forgotten", partitions, e2e.Counter(t, c, "nodedb_coordinator_rounds_forgotten_total"))
		}
	}
	for cql, want := range map[string]string{
		"INSERT INTO k.leases (name, owner) VALUES ('lease-7', 2) IF NOT EXISTS": "False|lease-7|1",
		"UPDATE k.leases SET owner = 3 WHERE name = 'lease-8' IF owner = 1":      "True",
	} {
		if got := e2e.Ask(t, c.Nodes[1], consistency.Quorum, cql); !slices.Equal(got, []string{want}) {
			t.Errorf("%s: %q, want %q", cql, got, want)
		}
	}
	e2e.Kill(t, c.Nodes...)
	for _, n := range c.Nodes {
		if left := kept(t, n); left > 2 {
			t.Errorf("node %d keeps the rounds of %d partitions, and two were written to since", n.Index, left)
		}
	}
}

// kept counts the partitions named lease-… whose rounds a node that doesn't run has on disk.
func kept(t *testing.T, n *localcluster.Node) int {
	t.Helper()
	store, err := storage.Open(core.Options{Dir: filepath.Join(n.Dir, "data", "store"), Fatal: func(err error) { t.Error(err) }})
	if err != nil {
		t.Fatal(err)
	}
	names := map[string]bool{}
	err = store.ScanSystem("", func(name string, _ []byte) bool {
		if _, lease, ok := strings.Cut(name, "lease-"); ok {
			names[lease[:len(lease)-1]] = true // behind the name stands which entry it is
		}
		return true
	})
	if err != nil {
		t.Error(err)
	}
	if err := store.Close(); err != nil {
		t.Error(err)
	}
	return len(names)
}
