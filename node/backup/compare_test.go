package backup

import (
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes/schema"
)

const twice = "CREATE FUNCTION util.twice(n int) RETURNS NULL ON NULL INPUT RETURNS int LANGUAGE javascript AS 'return 2 * n'"

func TestRestoreBringsBackAllOfTheSchema(t *testing.T) {
	t.Parallel()
	c, place := startCluster(t), t.TempDir()
	c.exec(strings.Replace(oneReplica, "ks", "util", 1), twice, "CREATE TYPE util.p (x int)",
		`CREATE TYPE util."p.v-2" (x int)`, `CREATE TABLE util.u (k int PRIMARY KEY, p "p.v-2") WITH cdc = true`,
		"INSERT INTO util.u (k, p) VALUES (1, {x: 1})",
		"CREATE SCHEMA app", "CREATE SCHEMA reports", "CREATE SCHEMA vacant",
		"CREATE TABLE app.t (id int PRIMARY KEY) WITH (history = '1d')", "INSERT INTO app.t (id) VALUES (1)",
		"CREATE VIEW app.versions AS SELECT id FROM app.t FOR SYSTEM_TIME ALL", "CREATE VIEW app.near AS SELECT id FROM t",
		"CREATE VIEW reports.total AS SELECT count(*) AS n FROM app.t")
	c.mustCommand("backup", place)
	if s := c.mustCommand("verify", place); s.Notes != nil {
		t.Errorf("verify noted %q", s.Notes)
	}
	for _, flags := range [][]string{nil, {"--to", "latest"}} {
		c.exec("DROP SCHEMA reports, app, util, vacant CASCADE")
		c.mustCommand(slices.Concat([]string{"restore"}, flags, []string{place})...)
		for _, query := range []string{
			"SELECT n FROM reports.total", "SELECT util.twice(id) FROM app.t", "SELECT id FROM app.versions", "SELECT p.x FROM util.u",
		} {
			if result, err := c.query(query); err != nil || result.RowCount == 0 {
				t.Errorf("after a restore %s, %s: %v", flags, query, err)
			}
		}
		if k := c.catalog().Keyspaces; k["vacant"] == nil || k["util"].Types["p"] == nil {
			t.Errorf("a restore %s left out a keyspace or a type", flags)
		}
	}
	c.exec("DROP SCHEMA reports CASCADE")
	c.mustCommand("restore", place, "reports")
	c.exec("SELECT n FROM reports.total")

	c.mustCommand("restore", "--as", "copy", place, "app")
	c.exec("SELECT id FROM copy.near", "SELECT id FROM copy.versions")
	c.mustCommand("restore", "--as", "app.u", place, "app.t")
}

func TestViewsOfACopyReadTheCopy(t *testing.T) {
	t.Parallel()
	c, place := startCluster(t), t.TempDir()
	c.exec("CREATE SCHEMA app", "CREATE SCHEMA other", strings.Replace(twice, "util", "app", 1),
		"CREATE TABLE app.t (id int PRIMARY KEY)", "CREATE TABLE other.t (id int PRIMARY KEY)", "INSERT INTO other.t (id) VALUES (1)",
		"INSERT INTO app.t (id) VALUES (1)",
		`CREATE VIEW app.b AS SELECT app.t.id, 'app.t' AS label FROM "app" . t WHERE id IN (SELECT id FROM other.t)`,
		"CREATE VIEW app.a AS SELECT app.twice(t.id) AS n, app.label FROM APP.b app JOIN t ON t.id = app.id")
	c.mustCommand("backup", place, "app")
	for _, name := range []string{"copy", "window"} {
		c.mustCommand("restore", "--as", name, place)
	}
	if notes := c.mustCommand("restore", "--as", "copy", "--merge", place).Notes; notes != nil {
		t.Errorf("the notes are %q", notes)
	}
	c.exec("DROP SCHEMA app CASCADE")
	for _, name := range []string{"copy", `"window"`} {
		c.wantRows(name+".a WHERE n = 2 AND label = 'app.t'", 1)
	}
}

// Whichever statement of a restore has no effect, the comparison names what is missing.
func TestComparisonFindsAnyStatementThatIsLeftOut(t *testing.T) {
	apply := func(catalog *schema.Catalog, statements []string) *schema.Catalog {
		for _, statement := range statements {
			if next, err := dryRun(catalog, statement); err == nil {
				catalog = next
			}
		}
		return catalog
	}
	backup := apply(schema.Empty(), []string{
		oneReplica, strings.Replace(oneReplica, "ks", "util", 1), twice, "CREATE TYPE util.p (x int)",
		"CREATE TABLE ks.t (k int PRIMARY KEY, v int) WITH comment = 'kept'", "CREATE INDEX ON ks.t (v)",
		"CREATE MATERIALIZED VIEW ks.m AS SELECT * FROM ks.t WHERE k IS NOT NULL AND v IS NOT NULL PRIMARY KEY (v, k)",
		"CREATE VIEW util.keys AS SELECT k FROM ks.t",
	})
	p, err := planRestore(request{backup: backup, tables: allTables(backup), whole: []string{"ks", "util"}, live: schema.Empty()})
	must(t, err)
	statements := slices.Concat(p.before, p.after)
	if missing, _ := p.compare(apply(schema.Empty(), statements)); missing != nil || len(statements) != 9 {
		t.Fatalf("%q is missing after %q", missing, statements)
	}
	for i, statement := range statements {
		if missing, _ := p.compare(apply(schema.Empty(), slices.Delete(slices.Clone(statements), i, i+1))); missing == nil {
			t.Errorf("nothing is missing without %s", statement)
		}
	}
}
