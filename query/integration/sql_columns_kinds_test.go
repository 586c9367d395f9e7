package integration

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// The columnar cache decodes stored rows itself, when it builds a block and when it reads a changed row.
func TestColumnsOfAllKindsEqualTheTable(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c := startSQL(t, 1, 1)[0]
	c.must("CREATE TYPE pair (a int, b text)")
	for _, kind := range []struct {
		columns, options string
		steps            []string // The first runs for 20 values of #.
	}{
		{`k text PRIMARY KEY, "a""b" int, l list<int>, m map<text, int>, u pair, b blob, n varint, d decimal`, "", []string{
			`INSERT INTO @ (k, "a""b", l, m, u, d) VALUES ('#', #, [#, 1], {'x': #}, {a: #}, -#000.5)`,
			`INSERT INTO @ (k, "a""b", b, n) VALUES ('1', blobAsInt(0x), 0x, 123456789012345678901234567890)`,
			"UPDATE @ SET u.b = '', l = l + [3] WHERE k = 'new'",
		}},
		{"k int, c text, n counter, s counter STATIC, PRIMARY KEY (k, c)", "", []string{
			"UPDATE @ SET n = n + # WHERE k = # AND c = ''", "UPDATE @ SET s = s + 1 WHERE k IN (1, 99)",
			"DELETE FROM @ WHERE k = 1 AND c = ''", "UPDATE @ SET n = n - 1 WHERE k = 99 AND c = 'a'",
		}},
		{"k int, c decimal, v int, w int, s int STATIC, PRIMARY KEY (k, c)", "AND CLUSTERING ORDER BY (c DESC)", []string{
			"INSERT INTO @ (k, c, v) VALUES (0, #.50, #)", "UPDATE @ SET v = 0 WHERE k = 0 AND c IN (2.5, 7.500, 30.0)",
			"UPDATE @ SET w = 1, s = 1 WHERE k = 1 AND c IN (1, 2)", "ALTER TABLE @ DROP w", "ALTER TABLE @ DROP s",
			"UPDATE @ USING TIMESTAMP 5 SET v = 1 WHERE k = 2 AND c = 1", "ALTER TABLE @ DROP v USING TIMESTAMP 9",
			"ALTER TABLE @ ADD v int",
		}},
		{"k int, c int, d text, v int, PRIMARY KEY (k, c, d)", "AND COMPACT STORAGE", []string{
			"INSERT INTO @ (k, c, d, v) VALUES (0, #, 'd', #)", "INSERT INTO @ (k, c, v) VALUES (0, 3, 1)",
			"DELETE FROM @ WHERE k = 0 AND c = 4",
		}},
		{"k text, j int, v text, PRIMARY KEY ((k, j))", "", []string{
			"INSERT INTO @ (k, j, v) VALUES ('#', #, '#')", "INSERT INTO @ (k, j) VALUES ('', 0)",
			"DELETE FROM @ WHERE k = '7' AND j = 7",
		}},
	} {
		c.must("CREATE TABLE t (%s) WITH column_blocks = true %s", kind.columns, kind.options)
		c.must("CREATE TABLE plain (%s) WITH column_blocks = false %s", kind.columns, kind.options)
		for i := 1; i < 20; i++ {
			c.both(strings.ReplaceAll(kind.steps[0], "#", fmt.Sprint(i)))
		}
		built := c.cacheMetric("built_rows_total")
		for _, step := range kind.steps {
			c.both(strings.ReplaceAll(step, "#", "20"))
			for _, query := range []string{"SELECT count(*) FROM %s x", "SELECT * FROM %s x ORDER BY k::text || ''"} {
				if got, want := c.must(query, "t"), c.must(query, "plain"); got != want {
					t.Errorf("after %s, the cache has\n%s\nand the table\n%s", step, got, want)
				}
			}
		}
		if c.cacheMetric("built_rows_total") == built {
			t.Errorf("%s: the cache was not used", kind.columns)
		}
		c.both("DROP TABLE @")
	}
}
