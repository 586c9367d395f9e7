package integration

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// TestDatabaseAsPostgreSQL compares sessions in a database of CREATE DATABASE with those of a real PostgreSQL.
func TestDatabaseAsPostgreSQL(t *testing.T) {
	testscale.Require(t, testscale.CI)
	server := "TimeZone=UTC host=" + *record
	if *record == "" {
		open(t)
		server = "port=15432 host=" + address
	}
	for _, name := range []string{"database", "foreignkeys", "effects", "ddl", "labels", "views"} {
		c := eval.Must(pgconn.Connect(t.Context(), server+" dbname=postgres user=postgres sslmode=disable"))
		for _, statement := range []string{"DROP DATABASE IF EXISTS app WITH (FORCE)", "CREATE DATABASE app"} {
			eval.Must(c.Exec(t.Context(), statement).ReadAll())
		}
		eval.Check(c.Close(t.Context()))
		replay(t, "testdata/pgwire/"+name+".txt", server+" dbname=app")
	}
}

// pg_dump copies these definitions, and PostgreSQL would run a part of each comment. Only the language auto accepts all.
func TestDefinitionsHaveNoComments(t *testing.T) {
	e := nodetest.Start(t).Nodes[0].Engine()
	author, reader := connectAs(t, e, "", dialect.Client{Interface: dialect.Direct}), connect(t, e, "")
	for _, comment := range []string{"// ; hidden\n", "-- \r; hidden\n", "/* hidden/*.csv */"} {
		for statement := range strings.Lines(`DROP SCHEMA IF EXISTS app CASCADE
			CREATE SCHEMA app
			CREATE TABLE app.t (a int DEFAULT random() @ + 1)
			ALTER TABLE app.t ADD b int GENERATED ALWAYS AS (a @ + 1) STORED
			ALTER TABLE app.t ADD CHECK (a @ < b)
			CREATE INDEX ON app.t ((a @ + 1))
			CREATE INDEX ON app.t (b) WHERE a @ > 0
			CREATE VIEW app.v AS SELECT '//' AS kept @ FROM app.t`) {
			eval.Must(author.run(strings.ReplaceAll(statement, "@", comment)))
		}
		got := eval.Must(reader.run(`SELECT string_agg(d, ' ') FROM (SELECT pg_get_viewdef('app.v'::regclass) AS d
			UNION ALL SELECT pg_get_expr(adbin, adrelid) FROM pg_attrdef UNION ALL SELECT pg_get_constraintdef(oid) FROM pg_constraint
			UNION ALL SELECT concat(pg_get_indexdef(indexrelid), indexprs, indpred) FROM pg_index) t`))
		if strings.Contains(got, "hidden") || !strings.Contains(got, "'//' AS kept FROM") {
			t.Errorf("the definitions are %q", got)
		}
	}
}

func TestViolationsNameTheirTable(t *testing.T) {
	open(t)
	connect := func(database, script string) *pgconn.PgConn {
		c := eval.Must(pgconn.Connect(t.Context(), "port=15432 sslmode=disable user=postgres host="+address+" dbname="+database))
		t.Cleanup(func() { _ = c.Close(context.Background()) })
		eval.Must(c.Exec(t.Context(), script).ReadAll())
		return c
	}
	connect("postgres", "CREATE DATABASE fields")
	c := connect("fields", `CREATE TABLE p (id int PRIMARY KEY, n int NOT NULL CHECK (n > 0)); CREATE SCHEMA s;
		CREATE TABLE s.c (id int PRIMARY KEY, p int REFERENCES p); INSERT INTO p VALUES (1, 1); INSERT INTO s.c VALUES (1, 1)`)
	for statement, want := range map[string]string{
		"INSERT INTO p VALUES (2, NULL)": "23502 public p n",
		"INSERT INTO p VALUES (NULL, 1)": "23502 public p id",
		"INSERT INTO p (id) VALUES (2)":  "23502 public p n",
		"UPDATE p SET n = nullif(n, n)":  "23502 public p n",
		"INSERT INTO p VALUES (2, 0)":    "23514 public p ",
		"INSERT INTO p VALUES (1, 1)":    "23505 public p ",
		"DELETE FROM p":                  "23503 s c ",
	} {
		_, err := c.Exec(t.Context(), statement).ReadAll()
		e, ok := errors.AsType[*pgconn.PgError](err)
		if !ok || strings.Join([]string{e.Code, e.SchemaName, e.TableName, e.ColumnName}, " ") != want {
			t.Errorf("%s: %#v, want %s", statement, err, want)
		}
	}
}
