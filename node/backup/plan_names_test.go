package backup

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/dbname"
	"github.com/nodedb/nodedb/vnodes/schema"
)

func TestAnAcceptedNameReachesItsTable(t *testing.T) {
	const create = "CREATE KEYSPACE %s WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}"
	full := schema.Empty()
	for _, statement := range []string{
		fmt.Sprintf(create, "app"),
		fmt.Sprintf(create, "shop") + " AND " + schema.SQLSchemaOption + " = true AND database = {'name': 'shop', 'schema': 'public'}",
		fmt.Sprintf(create, "shop__s2") + " AND " + schema.SQLSchemaOption + " = true AND database = {'name': 'shop', 'schema': 's2'}",
		"CREATE TABLE app.t (k int PRIMARY KEY)", "CREATE TABLE shop__s2.t (k int PRIMARY KEY)",
	} {
		var err error
		full, err = dryRun(full, statement)
		must(t, err)
	}
	for _, c := range []struct{ from, as, refusal string }{
		{"shop__s2", "app.x.o", "app is a keyspace"},
		{"shop__s2", "app.public.o", "app is a keyspace"},
		{"shop__s2", "shp.s2.o", "CREATE DATABASE shp"},
		{"app", "shp.public.t", "CREATE DATABASE shp"},
		{"app", "app.old.t", "app is a keyspace"},
		{"app", "shop.old.t", "CREATE SCHEMA old"},
		{"app", "shop.s2.o", ""},
		{"shop__s2", "shop.s3.o", ""},
		{"shop__s2", "shp.public.o", ""},
	} {
		name, err := dbname.ParseTable("", c.as)
		must(t, err)
		table, _ := full.Table(c.from, "t")
		_, err = planRestore(request{backup: full, live: full, tables: []*schema.Table{table}, as: name.Stored(), reach: []dbname.Table{name}})
		if (err == nil) != (c.refusal == "") || err != nil && !strings.Contains(err.Error(), c.refusal) {
			t.Errorf("%s.t as %s: got %v, want %q", c.from, c.as, err, c.refusal)
		}
	}
	table, _ := full.Table("shop__s2", "t")
	for what, r := range map[string]request{
		"restore": {reach: []dbname.Table{{Database: "shop", Schema: "s2", Name: "t"}}}, "mount": {unlogged: true},
	} {
		r.backup, r.live, r.tables = full, schema.Empty(), []*schema.Table{table}
		p, err := planRestore(r)
		must(t, err)
		if !p.outcome.HasDatabase("shop") {
			t.Errorf("a %s of one table leaves its schema without a database", what)
		}
	}
}
