package imports

import (
	"context"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/query/client/migrate"
	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// TestImportIgnoresEarlierWrites: one run with IgnoreLocalWrites overrides the rows and tombstones that were here
// before it, such as those of a test or of nodetool refresh. It still leaves alone what is written after it began.
func TestImportIgnoresEarlierWrites(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	from, to := e2e.StartCluster(t, 1).Nodes[0], e2e.StartCluster(t, 1).Nodes[0]
	source, app := e2e.Dial(t, from), e2e.Dial(t, to)
	const table = "CREATE TABLE shop.orders (a int, b int, l list<int>, PRIMARY KEY (a, b))"
	e2e.Exec(t, source, e2e.ImportSchema[0], table, "INSERT INTO shop.orders (a, b) VALUES (1, 1)",
		"INSERT INTO shop.orders (a, b, l) VALUES (2, 1, [1])")
	e2e.Exec(t, app, e2e.ImportSchema[0], table, "DELETE FROM shop.orders USING TIMESTAMP 1000 WHERE a = 1",
		"UPDATE shop.orders SET l = l + [7] WHERE a IN (2, 3) AND b = 1", "INSERT INTO shop.orders (a, b) VALUES (4, 1)")
	const all = "SELECT * FROM shop.orders"
	run := func(ignore bool) {
		t.Helper()
		_, err := migrate.Run(t.Context(), migrate.Options{Only: []string{"shop"}, IgnoreLocalWrites: ignore,
			From: session.Options{Hosts: []string{from.Address}}, To: session.Options{Hosts: []string{to.Address}}})
		if err != nil {
			t.Fatal(err)
		}
	}
	run(false)
	run(false)
	run(true)
	e2e.WantRows(t, e2e.Ask(t, to, consistency.One, all), e2e.Ask(t, from, consistency.One, all))

	e2e.Exec(t, app, "DELETE FROM shop.orders WHERE a = 1", "INSERT INTO shop.orders (a, b) VALUES (4, 1)")
	want := e2e.Ask(t, to, consistency.One, all)
	run(false)
	e2e.WantRows(t, e2e.Ask(t, to, consistency.One, all), want)
}

// TestFollowProtectsWritesAfterItsFirstPass: an import that began with IgnoreLocalWrites is left running across the
// switch. The application's counters and lists stay, and so do its rows after a late write to the source.
func TestFollowProtectsWritesAfterItsFirstPass(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	from, to := e2e.StartCluster(t, 1).Nodes[0], e2e.StartCluster(t, 1).Nodes[0]
	source, app := e2e.Dial(t, from), e2e.Dial(t, to)
	e2e.Exec(t, source, e2e.ImportSchema[0], "CREATE TABLE shop.orders (a int, b int, v int, PRIMARY KEY (a, b))",
		"CREATE TABLE shop.hits (a int PRIMARY KEY, n counter)", "CREATE TABLE shop.carts (a int PRIMARY KEY, l list<int>)",
		"INSERT INTO shop.orders (a, b, v) VALUES (1, 1, 1)", "UPDATE shop.hits SET n = n + 1 WHERE a = 1",
		"INSERT INTO shop.carts (a, l) VALUES (1, [1, 2])")
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	passed := func(s migrate.Summary) {
		switch s.Passes {
		case 1:
			e2e.Exec(t, app, "INSERT INTO shop.orders (a, b, v) VALUES (1, 2, 1)", "UPDATE shop.hits SET n = n + 1 WHERE a = 1",
				"UPDATE shop.carts SET l = l - [2] WHERE a = 1")
			e2e.Exec(t, source, "UPDATE shop.orders SET v = 2 WHERE a = 1 AND b = 1")
		case 3:
			stop()
		}
	}
	_, err := migrate.Run(ctx, migrate.Options{Only: []string{"shop"}, IgnoreLocalWrites: true, Follow: true, Passed: passed,
		From: session.Options{Hosts: []string{from.Address}}, To: session.Options{Hosts: []string{to.Address}}})
	if err != nil {
		t.Fatal(err)
	}
	e2e.Exec(t, source, "INSERT INTO shop.orders (a, b, v) VALUES (1, 2, 1)", "UPDATE shop.hits SET n = n + 1 WHERE a = 1",
		"UPDATE shop.carts SET l = l - [2] WHERE a = 1")
	for _, table := range []string{"orders", "hits", "carts"} {
		t.Run(table, func(t *testing.T) {
			all := "SELECT * FROM shop." + table
			e2e.WantRows(t, e2e.Ask(t, to, consistency.One, all), e2e.Ask(t, from, consistency.One, all))
		})
	}
}

// TestImportFolderWithKeyspacePermissions: a role needs no permission on nodedb_import to import a folder.
func TestImportFolderWithKeyspacePermissions(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	c := e2e.StartCluster(t, 1)
	n := c.Nodes[0]
	e2e.Exec(t, e2e.Dial(t, n), "CREATE ROLE root WITH PASSWORD = 'root' AND LOGIN = true AND SUPERUSER = true")
	e2e.Kill(t, n)
	n.Flags = map[string]string{"authenticator": "PasswordAuthenticator", "authorizer": "CassandraAuthorizer"}
	c.Connect.User, c.Connect.Password = "root", "root"
	e2e.Start(t, c, n)
	e2e.Exec(t, e2e.Dial(t, n), "CREATE KEYSPACE formats WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
		"CREATE ROLE app WITH PASSWORD = 'app' AND LOGIN = true", "GRANT ALL ON KEYSPACE formats TO app")
	to := session.Options{Hosts: []string{n.Address}, Connect: wire.ClientOptions{User: "app", Password: "app"}}
	options := migrate.Options{To: to, Only: []string{"formats.wide"}}
	summary, err := migrate.RunFolder(t.Context(), options, "../../../../query/client/sstable/testdata/da.snapshot")
	if err != nil || summary.Rows == 0 || !strings.Contains(strings.Join(summary.Notes, "\n"), "nodedb_import") {
		t.Errorf("got %+v, %v; want rows and a note on nodedb_import", summary, err)
	}

	// But only a superuser may keep a timestamp in the future.
	dir := t.TempDir()
	putSchema(t, dir, "formats.future", "v int")
	handmade{dir: dir}.write(t, func(h *handmade) { // a batch first, and each alone if that is refused
		h.row(1, writtenAt*1000, 0, intValue(1))
		h.row(2, writtenAt*1000, 0, intValue(2))
	})
	for role, mayKeep := range map[string]bool{"app": false, "root": true} {
		to.Connect = wire.ClientOptions{User: role, Password: role}
		summary, err := migrate.RunFolder(t.Context(), migrate.Options{To: to, Future: migrate.KeepFuture}, dir)
		if err != nil || (summary.Written > 0) != mayKeep || (summary.Rejected == 0) != mayKeep {
			t.Errorf("keep as %s: got %+v, %v", role, summary, err)
		}
	}
}
