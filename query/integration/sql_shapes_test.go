package integration

import (
	"encoding/json"
	"strconv"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

func TestShapesSpill(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c := startSQL(t, 1, 1, "sql_query_memory=4MiB")[0]
	const with = "WITH a AS (SELECT n, n % 2 AS odd FROM generate_series(1, 60000) n) "
	for text, want := range map[string]string{
		"SELECT count(*), sum(c) FROM (SELECT count(*) c FROM a GROUP BY ROLLUP (odd, n))":                       "60003 | 180000",
		"SELECT count(*), sum(m) FROM a, LATERAL (SELECT max(b.odd) m FROM a b WHERE b.n = a.n + 1) x":           "60000 | 29999",
		"SELECT count(*), count(m) FROM a LEFT JOIN LATERAL (SELECT n m FROM a b WHERE b.n = 2 * a.n) x ON true": "60000 | 30000",
		"SELECT count(*) FROM a WHERE (n, odd) IN (SELECT n + 1, 0 FROM a)":                                      "30000",
		"SELECT count(CASE WHEN odd = 1 THEN (SELECT n FROM a b WHERE b.n = a.n) END) FROM a":                    "30000",
		"SELECT count(*) FROM (SELECT DISTINCT ROW(n, odd) FROM a)":                                              "60000",
		"SELECT count(s) FROM (SELECT repeat('x', 30) s FROM a ORDER BY odd FETCH FIRST ROW WITH TIES)":          "30000",
	} {
		got, plan := c.must("%s", with+text), c.must("EXPLAIN ANALYZE %s", with+text)
		if got != want || strings.Contains(plan, "spilled: 0 ") {
			t.Errorf("%s: got %s, want %s\n%s", text, got, want, plan)
		}
	}
	if used := c.Engine().SQL().Pool.Used(); used != 0 {
		t.Errorf("%d bytes are left", used)
	}
}

func TestShapesOnReplicas(t *testing.T) {
	nodes := startSQL(t, 3, 1, "num_tokens=2")
	c := nodes[0]
	c.fill(2000, 100)
	const rollup = "SELECT s, v, count(*) FROM t GROUP BY ROLLUP (s, v) ORDER BY 3 DESC LIMIT 2"
	plan := c.must("EXPLAIN ANALYZE " + rollup)
	if !strings.Contains(plan, "per page: Group by") || strings.Contains(plan, "; 0 of them on other") {
		t.Errorf("the replicas don't group their pages:\n%s", plan)
	}
	if got := c.must(rollup); !strings.HasPrefix(got, "null | null | 2000\n") || !strings.HasSuffix(got, " | null | 400") {
		t.Error(got)
	}
	sample := func(c *sqlClient, seed int) string {
		return c.must("SELECT count(*), sum(c) FROM t TABLESAMPLE BERNOULLI (25) REPEATABLE (%d)", seed)
	}
	first := sample(c, 1)
	if n, _ := strconv.Atoi(strings.Fields(first)[0]); n < 400 || n > 600 {
		t.Errorf("a quarter of 2000 rows: %s", first)
	}
	if again, other := sample(nodes[1], 1), sample(c, 2); again != first || other == first {
		t.Errorf("seed 1 gives %s and %s, and seed 2 gives %s", first, again, other)
	}
}

func TestExplainOptionsAndNames(t *testing.T) {
	c := startSQL(t, 1, 1)[0]
	c.fill(10, 2)
	type node struct {
		Type  string `json:"Node Type"`
		Rows  int    `json:"Actual Rows"`
		Plans []node
	}
	var plans []struct{ Plan node }
	text := c.must("EXPLAIN (ANALYZE, COSTS off, FORMAT JSON) SELECT v FROM t x LIMIT 3")
	if err := json.Unmarshal([]byte(text), &plans); err != nil {
		t.Fatal(err)
	}
	if top := plans[0].Plan; top.Type != "Limit" || top.Rows != 3 || top.Plans[0].Type != "Scan" {
		t.Error(text)
	}
	if got, want := c.must("EXPLAIN (ANALYZE false, VERBOSE) SELECT 1 + 1"), c.must("EXPLAIN (SELECT 1 + 1)"); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	c.refuses("EXPLAIN (FORMAT XML) SELECT 1", nil, "expected TEXT or JSON")
	c.refuses("CREATE VIEW locked AS SELECT v FROM t x FOR UPDATE", nil, "a view cannot have FOR UPDATE")
	c.must("CREATE VIEW totals AS SELECT k, sum(c) FROM t GROUP BY k")
	if got := c.must(`SELECT ks.totals.k, "sum(c)", sum FROM ks.totals ORDER BY 1`); got != "0 | 30 | 30\n1 | 25 | 25" {
		t.Error(got)
	}
}

func TestColumnNames(t *testing.T) {
	c := startSQL(t, 1, 1)[0]
	for style, want := range map[string]string{
		"expression": "max(n), 1 + 1, '1'::int, min(n)::text",
		"postgresql": "max, ?column?, int4, min",
	} {
		c.session.Settings = &settings.Session{Postgres: true, Values: map[string]string{settings.ColumnNames: style}}
		const text = "SELECT max(n), 1 + 1, '1'::int, min(n)::text FROM generate_series(1, 2) n"
		p, err := c.Engine().PlanSQL(t.Context(), &c.session, text, nil)
		if err != nil {
			t.Fatal(err)
		}
		var names []string
		for _, column := range p.Columns {
			names = append(names, column.Name)
		}
		if got := strings.Join(names, ", "); got != want {
			t.Errorf("%s: got %s, want %s", style, got, want)
		}
	}
}
