package faults

import (
	"errors"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

const orphans = `SELECT (SELECT count(*) FROM kept c WHERE NOT EXISTS (SELECT FROM parents p WHERE p.code = c.code)) +
	(SELECT count(*) FROM cascaded c WHERE NOT EXISTS (SELECT FROM parents p WHERE p.id = c.parent))`

// races are statements about the parent $1.
var races = []string{
	"INSERT INTO parents VALUES ($1, $1)", "INSERT INTO parents VALUES ($1, $1)", "DELETE FROM parents WHERE id = $1",
	"INSERT INTO cascaded (parent) VALUES ($1)", "INSERT INTO cascaded (parent) VALUES ($1), ($1)",
	"INSERT INTO kept VALUES ($1, $1)", "DELETE FROM kept WHERE id = $1", "UPDATE kept SET code = $1 + 1 WHERE id = $1",
}

// TestForeignKeysUnderFaults: no query sees a child without its parent, while clients insert and delete both. A million
// statements at the full scale.
func TestForeignKeysUnderFaults(t *testing.T) {
	testscale.Require(t, testscale.Campaign)
	if !isolated(t) {
		return
	}
	began, s := begins(), newSQLClients(t, "CREATE TABLE parents (id int PRIMARY KEY, code int UNIQUE)",
		"CREATE TABLE cascaded (id bigserial PRIMARY KEY, parent int REFERENCES parents ON DELETE CASCADE)",
		"CREATE TABLE kept (id int PRIMARY KEY, code int REFERENCES parents (code))")
	var statements, queries atomic.Int64
	s.start(32, func(conn *pgx.Conn, random *rand.Rand) error {
		_, err := conn.Exec(t.Context(), races[random.IntN(len(races))], random.IntN(300))
		if e, ok := errors.AsType[*pgconn.PgError](err); err == nil || ok && strings.HasPrefix(e.Code, "23") {
			statements.Add(1)
		}
		return err
	})
	s.start(1, func(conn *pgx.Conn, _ *rand.Rand) error {
		e2e.Pass(100 * time.Millisecond)
		n, err := sumOf(t.Context(), conn, []string{orphans + " + 0 * $1::int"}, 0)
		if err == nil && queries.Add(1) > 0 && n != 0 {
			t.Errorf("%d orphans", n)
		}
		return err
	})
	faults := s.until(&statements, count(5000, 1_000_000))
	if s.errors["23503"] == 0 || queries.Load() == 0 {
		t.Errorf("%d queries, and the errors %v: the foreign keys were not tried", queries.Load(), s.errors)
	}
	report(t, 39, began, "%d statements, %d queries without an orphan, %d faults; errors by SQLSTATE: %v", statements.Load(),
		queries.Load(), faults, s.errors)
}

// expect runs statements, each followed by its SQLSTATE or the text of its one value.
func expect(t *testing.T, conn *pgx.Conn, pairs ...string) {
	t.Helper()
	for i := 0; i < len(pairs); i += 2 {
		results, err := conn.PgConn().Exec(t.Context(), pairs[i]).ReadAll()
		got := ""
		if e, ok := errors.AsType[*pgconn.PgError](err); ok {
			got = e.Code
		} else if err != nil {
			t.Fatal(err)
		} else if rows := results[len(results)-1].Rows; len(rows) > 0 {
			got = string(rows[0][0])
		}
		if got != pairs[i+1] {
			t.Errorf("%s: got %q (%v), want %q", pairs[i], got, err, pairs[i+1])
		}
	}
}

// TestDatabaseKeepsItsConstraints writes to a database over CQL, undoes a deletion, and restores the database.
func TestDatabaseKeepsItsConstraints(t *testing.T) {
	testscale.Require(t, testscale.CI)
	s := newSQLClients(t, "CREATE DATABASE shop")
	n, folder := s.c.Nodes[0], t.TempDir()
	open := func(database string) *pgx.Conn {
		conn, err := pgx.Connect(t.Context(), "user=app host="+n.IP+" port="+sqlPort+" dbname="+database)
		if err != nil {
			t.Fatal(err)
		}
		return conn
	}
	shop := open("shop")
	expect(t, shop, `CREATE TYPE mood AS ENUM ('a', 'b'); CREATE SEQUENCE s START 100; CREATE SCHEMA marts;
		CREATE TABLE p (id serial CONSTRAINT pk PRIMARY KEY, code text UNIQUE, m mood DEFAULT 'a', n int DEFAULT nextval('s'),
			twice int GENERATED ALWAYS AS (n * 2) STORED, CHECK (n > 0 OR m = 'b'));
		CREATE UNIQUE INDEX ON p (lower(code)) WHERE n > 0; CREATE VIEW v AS SELECT code FROM p;
		CREATE TABLE c (id int PRIMARY KEY, p int REFERENCES p ON DELETE CASCADE); CREATE TABLE marts.d (code text REFERENCES p (code));
		INSERT INTO p (code) VALUES ('x'), ('y'), ('z'); INSERT INTO c VALUES (1, 1), (2, 2); INSERT INTO marts.d VALUES ('z');
		CREATE TEMP TABLE scratch (id int)`, "")
	e2e.Operate(t, 0, "5 tables", "backup", folder, "shop", e2e.HostFlag(n))
	for statement, refusal := range map[string]string{
		"INSERT INTO shop.c (id, p) VALUES (9, 99)":             "violates foreign key",
		"DELETE FROM shop.p WHERE id = 3":                       "still referenced",
		"UPDATE shop.p USING TTL 9 SET code = 'z' WHERE id = 3": "cannot get a TTL",
		"INSERT INTO shop.p (id, n) VALUES (9, -1)":             "violates check",
		"TRUNCATE shop.p": "foreign key",
	} {
		if _, err := e2e.TryAsk(t, n, consistency.Quorum, statement); err == nil || !strings.Contains(err.Error(), refusal) {
			t.Errorf("%s: %v", statement, err)
		}
	}
	e2e.Ask(t, n, consistency.Quorum, "ALTER TABLE shop.c WITH history = '1h'")
	from := time.Now().UTC().Format("2006-01-02T15:04:05.000000Z")
	e2e.Ask(t, n, consistency.Quorum, "DELETE FROM shop.p WHERE id = 1")
	e2e.Operate(t, 2, "foreign key", "undo", "shop.c", "--from", from, "--deletions", "--yes", e2e.HostFlag(n))
	expect(t, shop, "SELECT count(*) FROM c", "1")
	e2e.Ask(t, n, consistency.Quorum, "ALTER TABLE shop.p ALTER n MASKED WITH DEFAULT")

	e2e.Operate(t, 1, "merged rows could violate", "restore", folder, "shop", "--merge", e2e.HostFlag(n))
	e2e.Operate(t, 0, "", "restore", folder, "shop", "--as", "copied", e2e.HostFlag(n))
	expect(t, s.mustConnect(0), "DROP DATABASE shop", "")
	e2e.Operate(t, 0, "", "restore", folder, e2e.HostFlag(n))
	for _, database := range []string{"shop", "copied"} {
		expect(t, open(database),
			"INSERT INTO p (code) VALUES ('w') RETURNING id > 3 AND n > 102 AND twice = 2 * n", "t",
			"INSERT INTO p (code) VALUES ('X')", "23505", "INSERT INTO p (n) VALUES (-1)", "23514", "INSERT INTO p (m) VALUES ('c')", "22P02",
			"DELETE FROM p WHERE id = 3", "23503", "DELETE FROM p WHERE id = 1; SELECT count(*) FROM c", "1",
			"SELECT count(*) FROM v", "3", "SELECT conname FROM pg_constraint WHERE conrelid = 'p'::regclass AND contype = 'p'", "pk")
	}
}
