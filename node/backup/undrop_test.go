package backup

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/query/client/credentials"
	"github.com/nodedb/nodedb/vnodes/base/loopback"
)

func (c *cluster) undrop(o RestoreOptions, names ...string) {
	c.Helper()
	o.Tables = names
	s, _, err := Undrop(c.Context(), c.remote(), o)
	if err != nil || len(s.Missing) > 0 {
		c.Fatalf("undrop %v: %v, %v", names, err, s.Missing)
	}
}

func TestUndropBringsBackSmallAndLargeTables(t *testing.T) {
	c := startCluster(t)
	c.exec("CREATE KEYSPACE k", "CREATE TABLE k.small (p int PRIMARY KEY, v text)", "CREATE TABLE k.large (p int PRIMARY KEY, v text)",
		"INSERT INTO k.small (p, v) VALUES (1, 'x')")
	for p := range 4 {
		c.exec(fmt.Sprintf("INSERT INTO k.large (p, v) VALUES (%d, '%s')", p, strings.Repeat("x", 100<<10)))
	}
	c.exec("DROP TABLE k.small", "TRUNCATE k.large", "INSERT INTO k.large (p) VALUES (9)")
	c.undrop(RestoreOptions{Merge: true}, "k.small", "k.large")
	c.exec("DROP KEYSPACE k")
	c.undrop(RestoreOptions{}, "k")
	c.wantRows("k.small", 1)
	c.wantRows("k.large", 5)
}

func TestARepeatedUndropCompletesAnInterruptedOne(t *testing.T) {
	c := startCluster(t)
	c.exec("CREATE KEYSPACE k", "CREATE TABLE k.t (k int PRIMARY KEY)", "INSERT INTO k.t (k) VALUES (1)", "DROP TABLE k.t")
	transport := &watchedPages{table: "k.t", before: func() error { return errors.New("cut off") }}
	defer transport.CloseIdleConnections()
	n := remote.New(c.node.Endpoints().HTTP, 0, credentials.Me{}, &http.Client{Transport: transport})
	if _, _, err := Undrop(t.Context(), n, RestoreOptions{ReadOptions: ReadOptions{Tables: []string{"k.t"}}}); err == nil {
		t.Fatal("the command was not cut off")
	}
	c.undrop(RestoreOptions{}, "k.t")
	c.wantRows("k.t", 1)
}

func TestUndropOfATableThatItsTransactionAltered(t *testing.T) {
	c := startCluster(t, func(c *config.Config) { c.PostgresPort = loopback.Ports() })
	c.connect("system").do("CREATE DATABASE app")
	app := c.connect("app")
	app.do("CREATE SCHEMA s", "CREATE TABLE s.t (p int PRIMARY KEY)", "INSERT INTO s.t VALUES (1)",
		"BEGIN", "ALTER TABLE s.t ADD v int", "DROP TABLE s.t", "COMMIT")
	c.undrop(RestoreOptions{}, "app.s")
	c.wantRows("app__s.t", 1)
	if columns := c.table("app__s.t").Columns; len(columns) != 1 {
		t.Errorf("the table has %d columns, want the one that it had before the transaction", len(columns))
	}
}

func TestABackupOfADroppedTableReplacesNoOther(t *testing.T) {
	c := startCluster(t)
	c.exec("CREATE KEYSPACE k", "CREATE KEYSPACE other", "CREATE TABLE k.stays (p int PRIMARY KEY)", "CREATE TABLE k.t (p int PRIMARY KEY)",
		"CREATE KEYSPACE lone", "CREATE TABLE lone.t (p int PRIMARY KEY)", "DROP TABLE k.t", "DROP TABLE lone.t")
	all, err := ListDropped(t.Context(), c.remote())
	must(t, err)
	if len(all) != 2 {
		t.Fatalf("the copies are %v", all)
	}
	for _, dropped := range all {
		d, err := OpenDestination(t.TempDir())
		must(t, err)
		s, err := d.Take(t.Context(), c.remote(), TakeOptions{Snapshot: dropped.Snapshot})
		must(t, err)
		m, err := load(t.Context(), d.store, s.ID)
		must(t, err)
		if m.inScope("k.stays") {
			t.Errorf("the backup of %s has the scope %v", dropped.Snapshot, m.scope)
		}
	}
}
