package pgwire_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/nodedb/nodedb/query/sql/eval"
)

// TestDatabaseAsPostgreSQL compares sessions in a database of CREATE DATABASE with those of a real PostgreSQL.
func TestDatabaseAsPostgreSQL(t *testing.T) {
	server := "TimeZone=UTC host=" + *record
	if *record == "" {
		open(t)
		server = "port=15432 host=" + address
	}
	for _, name := range []string{"database", "foreignkeys", "effects", "labels"} {
		c := eval.Must(pgconn.Connect(t.Context(), server+" dbname=postgres user=postgres sslmode=disable"))
		for _, statement := range []string{"DROP DATABASE IF EXISTS app WITH (FORCE)", "CREATE DATABASE app"} {
			eval.Must(c.Exec(t.Context(), statement).ReadAll())
		}
		eval.Check(c.Close(t.Context()))
		replay(t, "testdata/"+name+".txt", server+" dbname=app")
	}
}

// pg_dump copies these definitions, and PostgreSQL would run a part of each comment.
func TestDefinitionsHaveNoComments(t *testing.T) {
	open(t)
	c := eval.Must(pgconn.Connect(t.Context(), "port=15432 user=postgres sslmode=disable host="+address))
	defer func() { eval.Check(c.Close(t.Context())) }()
	for _, comment := range []string{"// ; hidden\n", "-- \r; hidden\n", "/* hidden/*.csv */"} {
		for statement := range strings.Lines(`DROP SCHEMA IF EXISTS app CASCADE
			CREATE SCHEMA app
			CREATE TABLE app.t (a int DEFAULT random() @ + 1)
			ALTER TABLE app.t ADD b int GENERATED ALWAYS AS (a @ + 1) STORED
			ALTER TABLE app.t ADD CHECK (a @ < b)
			CREATE INDEX ON app.t ((a @ + 1))
			CREATE INDEX ON app.t (b) WHERE a @ > 0
			CREATE VIEW app.v AS SELECT '//' AS kept @ FROM app.t`) {
			eval.Must(c.Exec(t.Context(), strings.ReplaceAll(statement, "@", comment)).ReadAll())
		}
		rows := eval.Must(c.Exec(t.Context(), `SELECT pg_get_viewdef('app.v'::regclass)
			UNION ALL SELECT pg_get_expr(adbin, adrelid) FROM pg_attrdef UNION ALL SELECT pg_get_constraintdef(oid) FROM pg_constraint
			UNION ALL SELECT concat(pg_get_indexdef(indexrelid), indexprs, indpred) FROM pg_index`).ReadAll())[0].Rows
		if got := fmt.Sprintf("%s", rows); strings.Contains(got, "hidden") || !strings.Contains(got, "'//' AS kept FROM") {
			t.Errorf("the definitions are %q", got)
		}
	}
}
