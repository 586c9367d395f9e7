package backup

import (
	"strings"
	"testing"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/vnodes/schema"
)

var longName = strings.Repeat("n", 70)

// viewsOf06 are definitions as release 0.6.0 stored them, with their rows.
var viewsOf06 = map[string]struct{ definition, rows string }{
	"slashes":  {"AS SELECT 4 AS n // 2\n FROM t", "4"},
	"hex":      {"(n) AS SELECT length(coalesce(NULL::bytea, '0x41'))", "1"},
	"digits":   {"AS SELECT extract(year FROM '20240102030405'::timestamptz) AS y", "2611"},
	"nanos":    {"AS SELECT '01:02:03.123456789'::time::text AS n", "01:02:03.123456789"},
	"address":  {"AS SELECT '::ffff:10.0.0.1'::inet::text AS a", "10.0.0.1"},
	"computed": {"as SELECT extract(year FROM s::timestamptz) AS y FROM t", "2611"},
	"star":     {"AS SELECT * FROM t", "1 20240102030405"},
	"long":     {"AS SELECT row_to_json(x)::text AS j FROM (SELECT 1 AS " + longName + ") x", `{"` + longName + `":1}`},
}

// createDatabaseOf06 creates the database shop as an upgrade from release 0.6.0 leaves it.
func (c *cluster) createDatabaseOf06() {
	c.connect("system").do("CREATE ROLE bob", "CREATE DATABASE shop")
	c.connect("shop").do("CREATE TABLE t (k int PRIMARY KEY, s text)", "INSERT INTO t VALUES (1, '20240102030405')")
	property := schema.Property{Key: schema.PropertyKey{Kind: schema.DatabaseSetting, Name: "compatibility"}, Text: "compatibility=0.6"}
	changes := []schema.Change{{Op: schema.SetProperties, Keyspace: "shop", More: schema.More{Properties: []schema.Property{property}}}}
	for name, v := range viewsOf06 {
		options := map[string]string{schema.DefinitionOption: v.definition}
		changes = append(changes, schema.Change{Op: schema.CreateSQLView, Keyspace: "shop", Name: name, Options: options})
	}
	for _, ch := range changes {
		_, _, err := c.node.Engine().Executor().Cluster().ChangeSchema(c.Context(), &ch)
		must(c.T, err)
	}
}

func TestViewsOf06KeepTheirMeaning(t *testing.T) {
	t.Parallel()
	c, place := startPostgres(t), t.TempDir()
	c.createDatabaseOf06()
	check := func(database string) {
		t.Helper()
		s := c.connect(database)
		for name, v := range viewsOf06 {
			if got, err := s.try("TABLE " + name); got != v.rows || err != nil {
				t.Errorf("%s.%s has %q, %v; want %q", database, name, got, err, v.rows)
			}
		}
		if got := s.do("TABLE later"); got != "10.0.0.1 01:02:03.123457" {
			t.Errorf("%s.later has %q", database, got)
		}
	}
	s := c.connect("shop")
	s.do("CREATE VIEW later AS SELECT a, '01:02:03.123456789'::time::text AS n FROM address",
		"ALTER VIEW digits OWNER TO bob")
	check("shop")
	for _, refused := range []string{
		"SHOW compatibility", "ALTER DATABASE shop SET compatibility = 0.7", "SELECT s::timestamptz FROM t",
		"CREATE OR REPLACE VIEW digits " + viewsOf06["digits"].definition,
	} {
		if _, err := s.try(refused); err == nil {
			t.Errorf("%s has succeeded", refused)
		}
	}
	s.do("ALTER DATABASE shop RESET ALL", "ALTER TABLE t ADD more int DEFAULT 7", "ALTER TABLE t RENAME TO u",
		"ALTER VIEW nanos RENAME TO n", "ALTER VIEW n RENAME TO nanos")
	check("shop")

	c.mustCommand("backup", place)
	c.mustCommand("restore", "--as", "copy", place, "shop")
	check("copy")
	c.connect("system").do("DROP DATABASE shop")
	c.mustCommand("restore", "--roles", place)
	check("shop")
	if owner := c.catalog().Roles.OwnerOf(schema.TableResource("shop", "digits")); owner != "bob" {
		t.Errorf("the restored view has the owner %q", owner)
	}

	c.connect("system").do("CREATE DATABASE dumped")
	dumped := c.connect("dumped")
	dumped.do("CREATE VIEW address AS\n " + c.connect("shop").do("SELECT pg_get_viewdef('address'::regclass)"))
	if got := dumped.do("TABLE address"); got != viewsOf06["address"].rows {
		t.Errorf("from a dump, the view has %q", got)
	}

	again := t.TempDir()
	c.mustCommand("backup", again)
	c.mustCommand("restore", "--as", "second", again, "copy")
	check("second")
}

func TestDatabasesInABackupOfVersion16AreFrom06(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	c.exec("CREATE DATABASE shop", "CREATE SCHEMA plain")
	if catalog := c.catalog(); !isFrom06(catalog, 16, "shop") || isFrom06(catalog, 17, "shop") || isFrom06(catalog, 16, "plain") {
		t.Error("only the databases of a backup of cluster version 16 are from 0.6.0")
	}
}

func TestViewsOf06AreRestoredOnlyAfterTheUpgrade(t *testing.T) {
	t.Parallel()
	c := startPostgres(t)
	c.createDatabaseOf06()
	catalog := c.catalog()
	plan, err := planRestore(request{
		backup: catalog, tables: allTables(catalog), whole: []string{"shop"}, live: schema.Empty(),
		from06: map[string]bool{"shop": true},
	})
	must(t, err)
	r := &restoring{restorePlan: plan}
	if before, after := r.checkOldViews(metalog.PreviousVersion), r.checkOldViews(metalog.EntryVersion); before == nil || after != nil {
		t.Errorf("during the upgrade: %v; after it: %v", before, after)
	}
}

// Earlier releases stored cdc = true on a materialized view, where it had no effect and is refused now.
func TestViewWithIgnoredCDCIsRestored(t *testing.T) {
	t.Parallel()
	c, place := startCluster(t), t.TempDir()
	c.exec(oneReplica, "CREATE TABLE ks.t (k int PRIMARY KEY, v int)",
		"CREATE MATERIALIZED VIEW ks.by_v AS SELECT * FROM ks.t WHERE k IS NOT NULL AND v IS NOT NULL PRIMARY KEY (v, k)")
	ignored := schema.Change{Op: schema.AlterView, Keyspace: "ks", Name: "by_v", Options: map[string]string{schema.OptionCDC: "true"}}
	_, _, err := c.node.Engine().Executor().Cluster().ChangeSchema(t.Context(), &ignored)
	must(t, err)
	c.mustCommand("backup", place)
	c.exec("DROP KEYSPACE ks")
	c.mustCommand("restore", place)
	if c.catalog().Keyspaces["ks"].View("by_v") == nil {
		t.Error("the view is missing")
	}
}
