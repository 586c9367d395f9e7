package node_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

const pressTables = `CREATE TYPE press.stage AS ENUM ('draft'); CREATE SEQUENCE press.numbers;
	CREATE TABLE press.authors (id int PRIMARY KEY);
	CREATE TABLE press.books (id int PRIMARY KEY DEFAULT nextval('press.numbers'), price int NOT NULL DEFAULT 1 CHECK (price < id * 10),
		author int REFERENCES press.authors ON DELETE CASCADE ON UPDATE CASCADE DEFERRABLE);
	INSERT INTO press.authors VALUES (1), (2); INSERT INTO press.books (author) VALUES (1), (1), (2)`

func newPress(t *testing.T, address string) rights {
	r := newRights(t, address)
	admin := r.sqlAs("admin", r.password)
	r.must(admin.Exec(t.Context(), "CREATE SCHEMA press").Close())
	r.must(admin.Exec(t.Context(), pressTables).Close())
	return r
}

// TestRightsOfConstraints: each statement is refused without any one of its grants, and runs with all.
func TestRightsOfConstraints(t *testing.T) {
	r := newPress(t, "127.52.1.1")
	for _, c := range []struct{ statement, grants string }{
		{"CREATE DATABASE blog", "CREATE ON ALL KEYSPACES"},
		{"ALTER DATABASE blog SET point_in_time_recovery = on", "ALTER ON KEYSPACE blog"},
		{"ALTER DATABASE blog SET allow_lost_updates = on", "ALTER ON KEYSPACE blog"},
		{"DROP DATABASE blog", "DROP ON KEYSPACE blog"},
		{"CREATE TYPE press.colour AS ENUM ('red')", "CREATE ON KEYSPACE press"},
		{"ALTER TYPE press.colour ADD VALUE 'blue'", "ALTER ON KEYSPACE press"},
		{"DROP TYPE press.colour", "DROP ON KEYSPACE press"},
		{"CREATE SEQUENCE press.other", "CREATE ON KEYSPACE press"},
		{"SELECT nextval('press.other')", "MODIFY ON press.other"},
		{"SELECT setval('press.other', 5)", "MODIFY ON press.other"},
		{"ALTER SEQUENCE press.other OWNED BY press.books.id", "ALTER ON press.other, ALTER ON press.books"},
		{"ALTER TABLE press.books ADD CHECK (price <> id + 50)", "ALTER ON press.books, SELECT ON press.books"},
		{"ALTER TABLE press.books ADD gross int GENERATED ALWAYS AS (price * 2) STORED",
			"ALTER ON press.books, SELECT ON press.books, MODIFY ON press.books"},
		{"ALTER TABLE press.books ADD FOREIGN KEY (price) REFERENCES press.authors",
			"ALTER ON press.books, SELECT ON press.books, ALTER ON press.authors"},
		{"INSERT INTO press.books (author) VALUES (2)", "MODIFY ON press.books"},
		{"WITH a AS (INSERT INTO press.authors VALUES (3) RETURNING id), b AS (INSERT INTO press.books (author) VALUES (2)) TABLE a",
			"MODIFY ON press.authors, SELECT ON press.authors, MODIFY ON press.books"},
		{"DELETE FROM press.authors WHERE id = 2", "MODIFY ON press.authors, SELECT ON press.authors"},
	} {
		grants := strings.Split(c.grants, ", ")
		for without := range len(grants) + 1 {
			var given []string
			for i, grant := range grants {
				if i != without {
					given = append(given, grant)
				}
			}
			r.run(r.recreate(given...)...)
			err := r.sqlAs("ann", "ann").Exec(t.Context(), c.statement).Close()
			if refused := strings.Contains(fmt.Sprint(err), "42501"); refused != (without < len(grants)) || !refused && err != nil {
				t.Errorf("with %q, %s: got %v", given, c.statement, err)
			}
		}
		if c.statement == "CREATE DATABASE blog" { // its owner can't be dropped
			r.must(r.sqlAs("admin", r.password).Exec(t.Context(), "ALTER DATABASE blog OWNER TO admin").Close())
		}
	}
}

func TestConstraintsAreCounted(t *testing.T) {
	testscale.Require(t, testscale.CI)
	r := newPress(t, "127.52.2.1")
	r.run(r.recreate()...)
	for _, statement := range []string{
		"INSERT INTO press.books (price) VALUES (NULL)", "INSERT INTO press.books (price) VALUES (10000)",
		"INSERT INTO press.authors VALUES (1)", "INSERT INTO press.books (author) VALUES (9)",
		"BEGIN; SET CONSTRAINTS ALL DEFERRED; INSERT INTO press.books (author) VALUES (9); COMMIT",
		"ALTER TABLE press.books ADD CHECK (price > id)", // is no write
	} {
		if r.sqlAs("admin", r.password).Exec(t.Context(), statement).Close() == nil {
			t.Errorf("%s was accepted", statement)
		}
	}
	r.want(r.admin, "INSERT INTO press.books (id, price, author) VALUES (50, 1, 9)", "foreign key")
	r.run("DELETE FROM press.authors WHERE id = 1")
	r.must(r.sqlAs("admin", r.password).Exec(t.Context(), "UPDATE press.authors SET id = 3 WHERE id = 2").Close())
	got := r.scrape()
	for name, want := range map[string]float64{
		`constraint_violations_total{kind="not_null"}`: 1, `constraint_violations_total{kind="check"}`: 1,
		`constraint_violations_total{kind="unique"}`: 1, `constraint_violations_total{kind="foreign_key"}`: 3,
		`cascaded_rows_total{change="delete"}`: 2, `cascaded_rows_total{change="update"}`: 1,
	} {
		if got["nodedb_"+name] != want {
			t.Errorf("%s is %v, want %v", name, got["nodedb_"+name], want)
		}
	}
}
