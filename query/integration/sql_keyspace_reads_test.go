package integration

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

func TestTheFirstRowsOfAKeyspacesPartition(t *testing.T) {
	c := startSQL(t, 1, 1)[0]
	for table, options := range map[string]string{
		"up": "", "down": " WITH CLUSTERING ORDER BY (c DESC, d ASC)", "whole": " WITH transactional_mode = 'full'",
		"compact": " WITH COMPACT STORAGE", "compact_down": " WITH COMPACT STORAGE AND CLUSTERING ORDER BY (c DESC, d DESC)",
		"kept": " WITH history = '1d'",
	} {
		c.must("CREATE TABLE %s (k int, c int, d text, v int, PRIMARY KEY (k, c, d))%s", table, options)
		c.must("INSERT INTO %s (k, c, d, v) SELECT 1, n / 2 - 20, repeat('x', n %% 2), n FROM generate_series(1, 300) n", table)
		c.must("INSERT INTO %s (k, c, d, v) VALUES (1, blobAsInt(0x), 'empty', 0)", table)
	}
	c.must("INSERT INTO compact (k, c, v) VALUES (1, 7, -1)")
	c.must("INSERT INTO compact_down (k, c, v) VALUES (1, 7, -1)")
	c.must("ALTER TABLE compact DROP COMPACT STORAGE")
	c.must("CREATE TABLE named (k int, name text, more text, v int, PRIMARY KEY (k, name, more)) WITH COMPACT STORAGE")
	c.must("INSERT INTO named (k, name, v) SELECT 1, repeat('x', n), n FROM generate_series(1, 9) n")
	c.refuses("INSERT INTO named (k, v) VALUES (1, 1)", nil, "name")
	c.must("CREATE MATERIALIZED VIEW seen AS SELECT * FROM up WHERE k IS NOT NULL AND c IS NOT NULL AND d IS NOT NULL " +
		"AND v IS NOT NULL PRIMARY KEY (k, c, d, v)")
	for _, table := range []string{"up", "down", "whole", "compact", "compact_down", "seen", "kept FOR SYSTEM_TIME ALL"} {
		for _, where := range []string{"", "AND c > -5", "AND c <= 90 AND c IS NOT NULL", "AND c IN (3, 4, 5)", "AND c = 7", "AND v % 50 = 0"} {
			for _, order := range []string{
				"c, d", "c DESC, d DESC", "c DESC, d", "c, d DESC", "c NULLS FIRST, d", "c DESC NULLS LAST, d DESC",
				"c NULLS FIRST, d DESC", "c DESC NULLS LAST, d", "c NULLS FIRST, d NULLS FIRST", "c DESC NULLS LAST, d DESC NULLS LAST",
			} {
				text := fmt.Sprintf("SELECT c, d, v FROM %s x WHERE k = 1 %s ORDER BY %s", table, where, order)
				all := strings.Split(c.must("%s", text), "\n")
				if got, want := c.must("%s LIMIT 2", text), strings.Join(all[:min(2, len(all))], "\n"); got != want {
					t.Errorf("%s LIMIT 2:\n%s\nwant\n%s", text, got, want)
				}
			}
		}
	}
	c.must("CREATE TABLE points (k int, at timestamp, v int, PRIMARY KEY (k, at)) WITH series = {'rollup': '1h'}")
	c.must("INSERT INTO points (k, at, v) SELECT 1, CAST(CAST(n AS bigint) AS timestamp), n FROM generate_series(1, 300) n")
	if got := c.must("SELECT v FROM points x WHERE k = 1 AND v %% 100 = 0 LIMIT 2"); got != "100\n200" {
		t.Errorf("the points after the first page: %q", got)
	}
	for _, limit := range []int{255, 256, 257, 301} { // from 256 on, the first page is one of chunks
		got := c.must("SELECT v FROM points x WHERE k = 1 LIMIT %d", limit)
		if want := c.must("SELECT n FROM generate_series(1, %d) n", min(limit, 300)); got != want {
			t.Errorf("the first %d points: %q", limit, got)
		}
	}
	for _, from := range []string{
		"up x WHERE k = 1 AND c <= 90 ORDER BY c DESC", "down x WHERE k = 1 AND c > 0 ORDER BY c",
		"named x WHERE k = 1 ORDER BY name DESC", "up x WHERE k = 1 ORDER BY c DESC NULLS LAST", "points x WHERE k = 1",
	} {
		plan := c.must("EXPLAIN ANALYZE SELECT v FROM %s LIMIT 3", from)
		if sizes.Current() == "" && !strings.Contains(plan, ": 3 rows in 1 pages") {
			t.Errorf("%s:\n%s", from, plan)
		}
	}
}

func TestOneRowOfAKeyspaceIsReadWithoutOperators(t *testing.T) {
	c := startSQL(t, 1, 1)[0]
	defer fault.OneRow.Reset()
	values := map[string]string{
		"int": "7", "tinyint": "-1", "varint": "12345678901234567890", "decimal": "1.50", "float": "-0.0", "double": "NaN",
		"boolean": "true", "text": "'é'", "ascii": "'a'", "blob": "0x00", "date": "'1969-12-31'", "time": "'01:02:03.000000004'",
		"timestamp": "-1", "inet": "'::1'", "uuid": "uuid()", "timeuuid": "now()",
	}
	for kind, value := range values {
		c.params.SQLValues = false
		c.must("CREATE TABLE of_%s (k int, c text, v %[1]s, PRIMARY KEY (k, c))", kind)
		for i, v := range []string{value, "null", "blobAs" + kind + "(0x)"} {
			if kind != "blob" || i < 2 {
				_, _ = c.page(fmt.Sprintf("INSERT INTO of_%s (k, c, v) VALUES (%d, 'c', %s)", kind, i, v), nil) // some have no empty value
			}
		}
		c.params.SQLValues = true
		for k := range 4 {
			text := fmt.Sprintf("SELECT v, c FROM of_%s x WHERE k = %d AND c = 'c'", kind, k)
			fault.OneRow.Switch(false)
			want := c.must("%s", text)
			fault.OneRow.Switch(true)
			before := fault.OneRow.Taken()
			if got := c.must("%s", text); got != want || k == 0 && got == "" || fault.OneRow.Taken() == before {
				t.Errorf("%s: %q, want %q; shortcuts taken: %d", text, got, want, fault.OneRow.Taken()-before)
			}
		}
	}
}
