package kinds

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// TestEveryKindThroughAFailover loses a datacenter that has a write of its own, and gets it back. Each kind of table is
// used and created before, meanwhile and afterwards, also through a node without data in a third datacenter.
func TestEveryKindThroughAFailover(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	d := startDatabase(t, 3, map[string]string{"datacenter": "east"}, map[string]string{"datacenter": "west"},
		map[string]string{"datacenter": "third", "weight": "0"})
	east, west := d.Nodes[0], d.Nodes[1]
	backups := filepath.Join(t.TempDir(), "backups")
	tables := d.createAll(t, d.login(t, superuser, 2), "a")
	must(t, d.admin.cql("CREATE TABLE ksa.feed (k text PRIMARY KEY) WITH cdc = true"))

	must(t, east.Kill())
	_, err := nodedb("shell", west.CQL(), "-e", "CONSISTENCY LOCAL_QUORUM; INSERT INTO ksa.feed (k) VALUES ('only in west')")
	must(t, err)
	must(t, west.Kill())
	must(t, east.Start(t.Context()))
	d.awaitRing(t, "west", "active", "down")
	must(t, run([]string{"failover", d.host(), "--from", "west", "--yes"}))
	d.awaitRing(t, "west", "standby", "down")

	d.admin = d.login(t, superuser, 0)
	tables = append(tables, d.createAll(t, d.admin, "b")...)
	d.useAll(t, tables, 0, 2)
	must(t, d.admin.cql("INSERT INTO ksa.feed (k) VALUES ('only in east')"))
	d.wantFeed(t, "only in east")
	if out, err := nodedb("backup", d.host(), backups); err != nil || !strings.Contains(out, "reached only west") {
		t.Errorf("the backup during the failover: %s %v", out, err)
	}
	must(t, run([]string{"doctor", d.host()}))

	must(t, west.Start(t.Context()))
	d.awaitRing(t, "west", "active", "up")
	d.useAll(t, tables, 1, 0)
	d.wantFeed(t, "only in east", "only in west")
	if out, err := nodedb("backup", d.host(), backups); err != nil || strings.Contains(out, "west") {
		t.Errorf("the backup after the return: %s %v", out, err)
	}
	must(t, run([]string{"backup", "verify", backups}))
}

// createAll creates a table of each kind. Buckets, item tables and SQL schemas choose their own replication.
func (d *database) createAll(t *testing.T, c *client, suffix string) []*table {
	t.Helper()
	must(t, c.cql("CREATE KEYSPACE "+cqlKeyspace+suffix+" WITH replication = {'class': 'NetworkTopologyStrategy', 'replication_factor': 1}"))
	must(t, c.sql("CREATE SCHEMA "+sqlSchema+suffix))
	inMemory := func(tb *table) bool { return tb.name == "memory" } // the test kills all its replicas
	tables := slices.DeleteFunc(newTables(chosenFixtures(), suffix), inMemory)
	must(t, forEach(tables, func(tb *table) error { return tb.createAndFill(c) }))
	for name, k := range d.catalog(t).Keyspaces {
		if got := fmt.Sprint(k.Replication.Datacenters); got != "map[east:1 west:1]" {
			t.Errorf("keyspace %s has the factors %s", name, got)
		}
	}
	return tables
}

// useAll reads and writes all tables through some nodes, which are numbered from 0.
func (d *database) useAll(t *testing.T, tables []*table, nodes ...int) {
	t.Helper()
	for _, node := range nodes {
		c := d.login(t, superuser, node)
		must(t, forEach(tables, func(tb *table) error { return tb.compareAndAdd(c) }))
	}
}

// awaitRing waits until the first node sees a datacenter with a status and its node in a state, and the others as up.
func (d *database) awaitRing(t *testing.T, datacenter, status, state string) {
	t.Helper()
	eventually(t, func() error {
		ring, err := d.Nodes[0].Status(t.Context())
		for _, dc := range ring.Datacenters {
			if dc.Name == datacenter && dc.Status != status {
				return fmt.Errorf("%s is %s", dc.Name, dc.Status)
			}
		}
		for _, n := range ring.Nodes {
			if n.DC == datacenter && n.State != state || n.DC != datacenter && n.State != "up" {
				return fmt.Errorf("%s is %s", n.Address, n.State)
			}
		}
		return err
	})
}

// wantFeed waits until the change log of ksa.feed has each of some keys exactly once.
func (d *database) wantFeed(t *testing.T, keys ...string) {
	t.Helper()
	eventually(t, func() error {
		out, err := nodedb("changes", d.host(), "--from", "earliest", "--until", "now", "ksa.feed")
		lines := strings.Split(out, "\n")
		for _, key := range keys {
			if n := len(slices.DeleteFunc(slices.Clone(lines), func(l string) bool { return !strings.Contains(l, key) })); n != 1 && err == nil {
				return fmt.Errorf("the feed has %q %d times: %s", key, n, out)
			}
		}
		return err
	})
}
