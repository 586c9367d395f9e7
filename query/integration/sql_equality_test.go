package integration

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// equalValues are columns, each with two values that are equal and differ in their bytes.
var equalValues = [][3]string{
	{"decimal", "1.0", "1.00"},
	{"double", "0.0", "-0.0"},
	{"float", "NaN", "blob_as_float(0xffc00001)"},
	{"varint", "1", "blob_as_varint(0x0001)"},
	{"duration", "1d", "24h"},
	{"list<decimal>", "[1.0]", "[1.00]"},
	{"frozen<map<varint, tuple<boolean, double>>>", "{1: (true, NaN)}",
		"{blob_as_varint(0x0001): (blob_as_boolean(0x02), blob_as_double(0xfff8000000000001))}"},
	{"frozen<u>", "{a: 1}", "{a: 1}"}, // the second is written after the type got another field
}

// fillEqual writes 20 rows, whose values are all equal in each column.
func (c *sqlClient) fillEqual() {
	c.must("CREATE TYPE u (a int)")
	c.must("CREATE TABLE e (k int PRIMARY KEY)")
	for i, v := range equalValues {
		c.must("ALTER TABLE e ADD v%d %s", i, v[0])
	}
	for k := range 20 {
		if k == 10 {
			c.must("ALTER TYPE u ADD b int")
		}
		for i, v := range equalValues {
			c.must("UPDATE e SET v%d = %s WHERE k = %d", i, v[1+k/10], k)
		}
	}
}

func TestEqualValuesGroupAndJoinAcrossNodes(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c := startSQL(t, 3, 1)[0]
	c.params.Level = consistency.One
	c.fillEqual()
	for i, v := range equalValues {
		for _, q := range [][2]string{
			{"SELECT count(*) FROM e x GROUP BY V", "20"},
			{"SELECT count(DISTINCT V), approx_count_distinct(V) FROM e x", "1 | 1"},
			{"SELECT count(*) FROM e x JOIN e y USING (V)", "400"},
			{"SELECT count(*) FROM e x JOIN e y USING (V) WHERE y.k = 0", "20"},
			{"SELECT count(*) FROM e x WHERE V IN (SELECT V FROM e WHERE k = 0)", "20"},
			{"SELECT count(*) FROM (SELECT V FROM e EXCEPT SELECT V FROM e WHERE k = 0)", "0"},
			{"SELECT min(n) FROM (SELECT count(*) OVER (PARTITION BY V) n FROM e)", "20"},
			// A condition that tells the forms apart takes or leaves the whole group.
			{"SELECT count(*) FROM (SELECT V, count(*) n FROM e GROUP BY 1) WHERE n < 20 AND CAST(V AS text) IN ('1.0', '0', '[1.0]')", "0"},
			// A correlated subquery sees each row's own form.
			{"SELECT count(*) FROM e x WHERE CAST(V AS text) = (SELECT CAST(x.V AS text))", "20"},
		} {
			text := strings.NewReplacer("OVER", "OVER", "V", fmt.Sprint("v", i)).Replace(q[0])
			if got := c.must("%s", text); got != q[1] {
				t.Errorf("%s of %s: got %q, want %s", text, v[0], got, q[1])
			}
		}
	}
}

func TestDecimalsOfExtremeScalesCompare(t *testing.T) {
	c := startSQL(t, 1, 1)[0]
	const text = "SELECT a > b, a = b FROM (SELECT CAST('1e100000' AS decimal) a, CAST('1e-100000' AS decimal) b)"
	if got := c.must("%s", text); got != "true | false" {
		t.Errorf("got %s", got)
	}
}

func TestDurationsCompareExactly(t *testing.T) {
	c := startSQL(t, 1, 1)[0]
	const text = "WITH p AS (SELECT CAST('%s' AS duration) a, CAST('%s' AS duration) b) " +
		"SELECT a < b, a = b, (SELECT count(*) FROM (SELECT a FROM p UNION SELECT b FROM p)) FROM p"
	for _, pair := range [][3]string{
		{"1y", "1y1ns", "true | false | 2"},
		{"-200d1ns", "-200d", "true | false | 2"},
		{"-25h", "-1d", "true | false | 2"},
		{"107d999999999ns", "2568h999999999ns", "false | true | 1"},
	} {
		if got := c.must(text, pair[0], pair[1]); got != pair[2] {
			t.Errorf("%s and %s: got %s, want %s", pair[0], pair[1], got, pair[2])
		}
	}
}

func TestEqualValuesGroupAndJoinInSpills(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c := startSQL(t, 1, 1, "sql_query_memory=4MiB")[0]
	c.fillEqual()
	const with = "WITH a AS (SELECT n, k, v0, v1, v5, v7 FROM e, generate_series(1, 15000) n WHERE k IN (0, 10)) "
	for text, want := range map[string]string{
		"SELECT count(*) FROM (SELECT DISTINCT n, v0, v1, v5, v7 FROM a)":                          "15000",
		"SELECT count(*) FROM a JOIN a b USING (n, v0, v1, v5, v7) WHERE a.k + b.k IN (0, 10, 20)": "60000",
	} {
		if got, plan := c.must("%s", with+text), c.must("EXPLAIN ANALYZE %s", with+text); got != want || strings.Contains(plan, "spilled: 0 ") {
			t.Errorf("%s: got %s, want %s\n%s", text, got, want, plan)
		}
	}
}
