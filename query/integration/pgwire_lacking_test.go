package integration

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/nodedb/nodedb/query/sql/eval"
)

func openDatabase(t *testing.T, setup string) *pgconn.PgConn {
	open(t)
	connect := func(database string) *pgconn.PgConn {
		c := eval.Must(pgconn.Connect(t.Context(), "port=15432 sslmode=disable user=postgres host="+address+" dbname="+database))
		t.Cleanup(func() { _ = c.Close(context.Background()) })
		return c
	}
	outside := connect("postgres")
	eval.Must(outside.Exec(t.Context(), "CREATE DATABASE app").ReadAll())
	eval.Must(outside.Exec(t.Context(), setup).ReadAll())
	return connect("app")
}

func TestLackingFeaturesAreNamed(t *testing.T) {
	c := openDatabase(t, "CREATE TABLE app.t (k int PRIMARY KEY, s text)")
	for feature, statements := range map[string][]string{
		"triggers": {"CREATE TRIGGER g BEFORE INSERT ON t EXECUTE FUNCTION f()", "ALTER TABLE t ENABLE ALWAYS TRIGGER g"},
		"PL/pgSQL": {
			"DO $$ BEGIN NULL; END $$", "DO LANGUAGE plpgsql 'BEGIN END'", "CALL f()", "ALTER FUNCTION f() OWNER TO x",
			"CREATE FUNCTION f() RETURNS trigger AS $f$ BEGIN RETURN NEW; END $f$ LANGUAGE 'plpgsql'",
		},
		"LISTEN": {"LISTEN c", "NOTIFY c, 'x'", "SELECT pg_notify('c', 'x')"},
		"tsvector": {
			"ALTER TABLE t ADD v tsvector", "SELECT 'a'::tsquery", "CREATE INDEX ON t USING gin (to_tsvector('english', s))",
			"SELECT k FROM t WHERE to_tsvector(s) @@ plainto_tsquery('a')",
		},
		"partition": {
			"CREATE TABLE p (k int) PARTITION BY RANGE (k)", "CREATE TABLE p PARTITION OF t DEFAULT",
			"ALTER TABLE t ATTACH PARTITION p DEFAULT",
		},
		"inheritance":        {"CREATE TABLE p () INHERITS (t)", "ALTER TABLE t INHERIT p"},
		"row-level security": {"ALTER TABLE t ENABLE ROW LEVEL SECURITY"},
		"materialized views": {"CREATE MATERIALIZED VIEW v AS SELECT k FROM t", "REFRESH MATERIALIZED VIEW v"},
		"views":              {"CREATE VIEW v WITH (security_barrier) AS TABLE t", "CREATE VIEW v AS TABLE t WITH CHECK OPTION"},
		"SET SCHEMA":         {"ALTER SEQUENCE q SET SCHEMA s", "ALTER TYPE e SET SCHEMA s"},
		"MERGE":              {"MERGE INTO t USING t s ON t.k = s.k WHEN MATCHED THEN DELETE"},
		"foreign keys":       {"SET session_replication_role = origin; SET session_replication_role = replica"},
		"INCLUDE":            {"ALTER TABLE t ADD UNIQUE (s) INCLUDE (k)"},
		"replication":        {"CREATE PUBLICATION p FOR ALL TABLES"},
	} {
		for _, statement := range statements {
			_, err := c.Exec(t.Context(), statement).ReadAll()
			if e, ok := errors.AsType[*pgconn.PgError](err); !ok || e.Code != "0A000" || !strings.Contains(e.Message, feature) {
				t.Errorf("%s: got %v, want 0A000 about %s", statement, err, feature)
			}
		}
	}
}

// A session outside the database stores names whole, as earlier releases did.
func TestStoredLongNamesStayReachable(t *testing.T) {
	long := strings.NewReplacer("#", strings.Repeat("n", 63)).Replace
	c := openDatabase(t, long("CREATE TABLE app.#t (#a int, #b int CONSTRAINT #c CHECK (#b > 0)); CREATE INDEX #i ON app.#t (#b); "+
		"CREATE VIEW app.v AS SELECT 1 AS #v"))
	script := "ALTER TABLE #t DROP CONSTRAINT #c; DROP INDEX #i; INSERT INTO #t (#a, #b) SELECT #v, 0 FROM v"
	if _, err := c.Exec(t.Context(), long(script)).ReadAll(); err != nil {
		t.Error(err)
	}
}

// wantLastValue runs a script, and checks the first value of its last statement.
func wantLastValue(t *testing.T, c *pgconn.PgConn, script, want string) {
	t.Helper()
	results, err := c.Exec(t.Context(), script).ReadAll()
	if err != nil {
		t.Fatal(err)
	}
	if got := string(results[len(results)-1].Rows[0][0]); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestLongNamesInStringsFindTruncatedOnes(t *testing.T) {
	script := "CREATE TABLE t# (c# serial); CREATE SEQUENCE s#; " +
		"SELECT nextval(pg_get_serial_sequence('t#', 'c#')) + nextval('s' || '#')"
	wantLastValue(t, openDatabase(t, "SELECT 1"), strings.ReplaceAll(script, "#", strings.Repeat("n", 63)), "2")
}

// pg_dump requires the dependency, and a name without the database.
func TestCatalogShowsTheSequenceThatLikeShares(t *testing.T) {
	script := "CREATE SCHEMA s; CREATE TABLE s.t (id serial); CREATE TABLE copied (LIKE s.t INCLUDING ALL); " +
		"SELECT min(pg_get_expr(adbin, adrelid)) FROM pg_attrdef a JOIN pg_depend ON objid = a.oid " +
		"WHERE adrelid = 'copied'::regclass AND refobjid = 's.t_id_seq'::regclass"
	wantLastValue(t, openDatabase(t, "SELECT 1"), script, "nextval('s.t_id_seq'::regclass)")
}
