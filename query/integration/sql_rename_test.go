package integration

import (
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/vnodes/schema"
)

func TestStoredTextFollowsARenamedField(t *testing.T) {
	c := startSQL(t, 1, 1)[0]
	for _, text := range []string{
		"CREATE TYPE p (x int, y text)",
		"CREATE TABLE t (id int, c frozen<p>, d int, l list<frozen<p>> MASKED WITH mask_replace([{x: 7}]), PRIMARY KEY (id, c, d))",
		"CREATE FUNCTION f(s p, v int) CALLED ON NULL INPUT RETURNS p LANGUAGE javascript AS 'return s'",
		"CREATE AGGREGATE a(int) SFUNC f STYPE p INITCOND {x: 0, y: 'it''s'}",
		"CREATE MATERIALIZED VIEW one AS SELECT * FROM t WHERE c IN ({x: 1}, (p){x: 2}) AND d > 0 AND id > 0 PRIMARY KEY (id, c, d)",
		"CREATE MATERIALIZED VIEW two AS SELECT * FROM t WHERE (c, d) > ({x: 1}, 2) AND id IS NOT NULL PRIMARY KEY (id, c, d)",
		"CREATE VIEW reads_x AS SELECT c.x AS n FROM t",
		"CREATE VIEW reads_c AS SELECT c FROM t",
	} {
		c.must("%s", text)
	}
	for _, pairs := range []string{"x TO y AND y TO x", "x TO z"} {
		c.refuses("ALTER TYPE p RENAME "+pairs, nil, "because view ks.reads_x reads it")
	}
	c.must(`ALTER TYPE p RENAME y TO "Y"`)
	c.must("DROP VIEW reads_x")
	for _, pairs := range []string{`x TO "Y" AND "Y" TO x`, `x TO "Y" AND "Y" TO x`, "x TO z"} {
		c.must("ALTER TYPE p RENAME %s", pairs)
	}
	c.must("CREATE VIEW reads_x AS SELECT c.z AS n FROM t")
	c.must("ALTER TYPE p ADD x int")

	for text, want := range map[string]string{
		"SELECT initcond FROM system_schema.aggregates":                        `{z: 0, "Y": 'it''s', x: null}`,
		"SELECT function_argument_values FROM system_schema.column_masks":      "{z: 7,",
		"SELECT where_clause FROM system_schema.views WHERE view_name = 'two'": `(c, d) > ({z: 1, "Y": null, x: null}, 2)`,
	} {
		if got := c.must("%s", text); !strings.Contains(got, want) {
			t.Errorf("%s gave %s, want %s in it", text, got, want)
		}
	}
	described, err := c.rest("DESCRIBE KEYSPACE ks", nil)
	if err != nil {
		t.Fatal(err)
	}
	c.must("DROP KEYSPACE ks")
	for _, row := range described {
		c.must("%s", row[3])
	}
	if again := c.must("DESCRIBE KEYSPACE ks"); again != lines(described) {
		t.Errorf("DESCRIBE gave\n%s\nand after running that\n%s", lines(described), again)
	}

	// A node has to be able to read its own catalog, though CREATE MATERIALIZED VIEW would now refuse these keys.
	c.must("ALTER TYPE p ADD long duration")
	if _, err := schema.DecodeCatalog(c.Engine().SQL().Cluster.View().Catalog.Append(nil)); err != nil {
		t.Error(err)
	}
}

// The view is too long to be rewritten with the columns of its *.
func TestNewColumnThatWouldChangeAViewIsRefused(t *testing.T) {
	e := nodetest.Start(t).Nodes[0].Engine()
	connect(t, e, "").script("CREATE DATABASE d")
	c := connect(t, e, "d")
	c.script("CREATE TABLE t (k int PRIMARY KEY, " + strings.Repeat("a", 60) + " int, " + strings.Repeat("b", 60) + " int)")
	c.script("CREATE VIEW v AS SELECT * FROM t WHERE '" + strings.Repeat("x", schema.MaxDefinitionBytes-100) + "' <> ''")
	if got := c.refusal("ALTER TABLE t ADD z int"); !strings.Contains(got, "would make view d.public.v read other columns") {
		t.Errorf("got %q", got)
	}
	c.want("SELECT z FROM t", "42703")
}
