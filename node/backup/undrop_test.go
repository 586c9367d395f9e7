package backup

import (
	"errors"
	"fmt"
	"math"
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

// startShop returns a session in a database whose tables have rows, and each kind of constraint.
func startShop(t *testing.T) *session {
	c := startCluster(t, func(c *config.Config) { c.PostgresPort = loopback.Ports() })
	c.connect("system").do("CREATE DATABASE shop")
	shop := c.connect("shop")
	shop.do("CREATE TABLE p (id serial PRIMARY KEY, code text UNIQUE, n int CHECK (n > id), twice int GENERATED ALWAYS AS (2 * n) STORED)",
		"CREATE TABLE c (id int PRIMARY KEY, code text REFERENCES p (code))",
		"INSERT INTO p (code, n) VALUES ('a', 5), ('b', 6)", "INSERT INTO c VALUES (1, 'a')")
	return shop
}

// wantShop checks the rows and the constraints of startShop.
func (s *session) wantShop() {
	s.Helper()
	if got, want := s.do("SELECT * FROM p ORDER BY id; SELECT * FROM c"), "1 a 5 10 2 b 6 12 1 a"; got != want {
		s.Errorf("the rows are %q, want %q", got, want)
	}
	for statement, code := range map[string]string{
		"INSERT INTO p (code) VALUES ('b')": "23505", "INSERT INTO p (n) VALUES (0)": "23514",
		"INSERT INTO c VALUES (2, 'z')": "23503", "DELETE FROM p WHERE code = 'a'": "23503",
	} {
		if _, err := s.try(statement); err == nil || !strings.Contains(err.Error(), code) {
			s.Errorf("%s: %v, want %s", statement, err, code)
		}
	}
	for _, name := range []string{"shop.p", "shop.c"} {
		if o := s.table(name).Options; o.Comment != "" || o.GCGraceSeconds == math.MaxInt32 {
			s.Errorf("%s is still marked: %q, with a grace of %d", name, o.Comment, o.GCGraceSeconds)
		}
	}
}

func TestUndropRefillsTruncatedTablesWithConstraints(t *testing.T) {
	t.Parallel()
	shop := startShop(t)
	shop.do("TRUNCATE c")
	shop.undrop(RestoreOptions{Merge: true}, "shop.c")
	shop.wantShop()

	shop.do("TRUNCATE p RESTART IDENTITY CASCADE")
	transport := &watchedPages{table: "shop.p", before: func() error { return errors.New("cut off") }}
	defer transport.CloseIdleConnections()
	n := remote.New(shop.node.Endpoints().HTTP, 0, credentials.Me{}, &http.Client{Transport: transport})
	_, _, err := Undrop(t.Context(), n, RestoreOptions{Merge: true, ReadOptions: ReadOptions{Tables: []string{"shop"}}})
	if err == nil || !strings.Contains(err.Error(), "cut off") {
		t.Fatalf("the command was not cut off: %v", err)
	}
	shop.undrop(RestoreOptions{Merge: true}, "shop")
	shop.wantShop()
}

func TestUndropLeavesTruncatedTablesThatHaveChanged(t *testing.T) {
	t.Parallel()
	for _, change := range []string{"INSERT INTO c VALUES (7, NULL)", "ALTER TABLE c ADD CHECK (id > length(code))"} {
		shop := startShop(t)
		shop.do("TRUNCATE c", change)
		before := shop.table("shop.c").Epoch
		_, _, err := Undrop(t.Context(), shop.remote(), RestoreOptions{Merge: true, ReadOptions: ReadOptions{Tables: []string{"shop.c"}}})
		if err == nil || !strings.Contains(err.Error(), "--as") || shop.table("shop.c").Epoch != before {
			t.Errorf("after %s: %v", change, err)
		}
	}
}

// The only notes are those on the foreign keys, because the serial column goes on from its position.
func TestUndropNamesTheForeignKeysThatACascadeDropped(t *testing.T) {
	t.Parallel()
	shop := startShop(t)
	shop.do("CREATE TABLE later (id int PRIMARY KEY REFERENCES p)", "DROP TABLE p CASCADE")
	s, _, err := Undrop(t.Context(), shop.remote(), RestoreOptions{ReadOptions: ReadOptions{Tables: []string{"shop.p"}}})
	must(t, err)
	if len(s.Notes) != 2 {
		t.Fatalf("the notes are %q, want one for each foreign key", s.Notes)
	}
	for _, note := range s.Notes {
		_, statement, _ := strings.Cut(note, "run: ")
		shop.do(statement)
	}
	shop.wantShop()
}
