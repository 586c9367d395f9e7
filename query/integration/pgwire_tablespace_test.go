package integration

import (
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/nodedb/nodedb/query/sql/eval"
)

func TestTablespaceClauses(t *testing.T) {
	c := open(t)
	says(t, c, "CREATE SCHEMA s", "CREATE SCHEMA")
	const lookup = `SELECT coalesce(t.tablespace, '-') FROM pg_tables t
		JOIN pg_class c ON c.relname = t.tablename LEFT JOIN pg_tablespace s ON s.oid = c.reltablespace
		WHERE t.tablename = $1 AND s.spcname IS NOT DISTINCT FROM t.tablespace`
	for _, step := range []struct{ statements, table, want string }{
		{"CREATE TABLE s.a (k int, v text) WITH (fillfactor = 90) TABLESPACE cold", "a", "cold"},
		{"ALTER TABLE s.a ADD PRIMARY KEY (k)", "a", "cold"},
		{"ALTER TABLE s.a SET TABLESPACE warm, ADD w int", "a", "warm"},
		{"ALTER TABLE s.a SET TABLESPACE pg_default", "a", "-"},
		{"CREATE TABLE s.b TABLESPACE cold AS SELECT k FROM s.a", "b", "cold"},
		{"CREATE TABLE s.c (k int PRIMARY KEY) TABLESPACE cold WITH ordered = true", "c", "cold"},
		{"CREATE TABLE ks.d (k text, at timestamp, v double, PRIMARY KEY (k, at)) TABLESPACE cold WITH series = {'window': '1d'}", "d", "cold"},
		{"ALTER TABLE ks.d WITH tablespace_after = '30d'", "d", "-"},
		{"ALTER TABLE ks.t SET TABLESPACE cold", "t", "cold"},
		{"SET default_tablespace = cold; CREATE TABLE s.e (k int PRIMARY KEY)", "e", "cold"},
		{"CREATE TABLE s.f (k int PRIMARY KEY) TABLESPACE pg_default", "f", "-"},
		{"SET default_tablespace = ''; CREATE TABLE s.g (k int PRIMARY KEY)", "g", "-"},
	} {
		if _, err := c.Exec(t.Context(), step.statements); err != nil {
			t.Fatalf("%s: %v", step.statements, err)
		}
		got, err := pgx.CollectOneRow(eval.Must(c.Query(t.Context(), lookup, step.table)), pgx.RowTo[string])
		if got != step.want {
			t.Errorf("%s: the tablespace is %q, %v; want %q", step.statements, got, err, step.want)
		}
	}
	for _, refused := range []string{
		"CREATE INDEX ON s.a (v) TABLESPACE cold", "CREATE TABLE s.h (k int PRIMARY KEY USING INDEX TABLESPACE cold)",
		"CREATE TABLESPACE cold LOCATION '/mnt'",
	} {
		says(t, c, refused, "0A000")
	}
}
