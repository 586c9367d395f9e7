package integration

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// startPeople returns a client of a table with a key, a unique index, an index of two columns, and a column without one.
func startPeople(t *testing.T, rows int, options ...nodetest.Option) *client {
	e := nodetest.Start(t, options...).Nodes[0].Engine()
	connect(t, e, "").must("CREATE DATABASE shop")
	c := connect(t, e, "shop")
	c.must("CREATE TABLE p (id int PRIMARY KEY, u int UNIQUE, a int, v int); CREATE INDEX ON p (a, id)")
	c.must(fmt.Sprintf("INSERT INTO p SELECT g, nullif(g + 1, 9), nullif(g / 3, 4), g %% 5 FROM generate_series(1, %d) g", rows))
	return c
}

var rowsReadLine = regexp.MustCompile(`Read at \w+: (\d+) rows`)

func (c *client) readsAtMost(most int, text string) {
	c.t.Helper()
	c.must("BEGIN")
	plan := c.must("EXPLAIN ANALYZE " + text)
	c.must("ROLLBACK")
	if rows, err := strconv.Atoi(rowsReadLine.FindStringSubmatch(plan)[1]); err != nil || rows > most {
		c.t.Errorf("%.200s has read %d rows, want at most %d: %.2000q", text, rows, most, plan)
	}
}

func TestLookupsReadFewRows(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c := startPeople(t, 300)
	noScans := startPeople(t, 10, nodetest.Setting("allow_filtering_enabled", "false"))
	for _, where := range []string{
		"id = 7 OR u = 20",
		"v >= 0 AND (id IN (1, 2) OR u IS NULL OR a = 9 AND v = 2 OR u = NULL OR 1 = 2)",
		"id > 298 OR v = 1 AND (u = 7 OR a = 30)",
		"id = ANY (ARRAY(SELECT id FROM p WHERE id < 3))",
		"id = ANY ((SELECT array_agg(id) FROM p WHERE id < 3)::int[])",
		"id > (SELECT max(id) - 2 FROM p)",
		"u BETWEEN (SELECT 100) AND (SELECT 100) + 2",
		"id = (SELECT 5) OR u IN (SELECT id FROM p WHERE a = 50)",
		"a > 99 OR a = 99 AND id > 298",
	} {
		for _, form := range []string{
			"SELECT count(*) FROM p WHERE %s", "SELECT * FROM p WHERE %s ORDER BY id LIMIT 1",
			"SELECT * FROM p WHERE %s FOR UPDATE",
		} {
			c.readsAtMost(20, fmt.Sprintf(form, where))
		}
		noScans.must("BEGIN; UPDATE p SET v = v + 1 WHERE " + where + "; DELETE FROM p WHERE " + where + "; ROLLBACK")
	}
	for where, want := range map[string]string{
		"id = 7 OR u = 20":    "by key or by p_u_key where",
		"id = 7 OR v = 1":     "(id, v) where",
		"u > 0 OR a > 0":      "(id, u, a) where",
		"id > (SELECT 1 / 0)": "looks up (id > subquery)",
	} {
		if plan := c.must("EXPLAIN SELECT id FROM p WHERE " + where); !strings.Contains(plan, want) {
			t.Errorf("the plan for %s lacks %q: %q", where, want, plan)
		}
	}

	t.Run("a subquery runs once, and fails only if a row needs it", func(*testing.T) {
		const count = "SELECT count(*)::text FROM p WHERE "
		c.must("CREATE SEQUENCE s START 3; EXPLAIN " + count + "id < (SELECT nextval('s'))")
		c.want(count+"id < (SELECT nextval('s'))", "2")
		c.want("SELECT nextval('s')::text", "4")
		c.want(count+"id > 0 OR id = (SELECT 1 / 0)", "300")
		c.want(count+"v = 9 AND id > (SELECT id FROM p)", "0")
		c.want(count+"id > (SELECT id FROM p)", "21000")
		c.want(count+"id > (SELECT 1 / 0)", "22012")
	})
	t.Run("a list may have more tokens than the rest of a statement", func(*testing.T) {
		c.want("SELECT count(*)::text FROM p WHERE id::bigint IN ("+strings.Repeat("1, -2, ", 50_000)+"3)", "2")
	})
}

// A batch has more keys than a join looks up in a table of any size.
func TestABatchCostsByItsRows(t *testing.T) {
	const batch = "SELECT id FROM p WHERE id > 100 ORDER BY id LIMIT 520"
	c := connect(t, startShop(t).Nodes[0].Engine(), "shop")
	c.must("CREATE TABLE p (id int PRIMARY KEY, v int); INSERT INTO p SELECT generate_series(1, 12000)")
	c.readsAtMost(1200, "SELECT * FROM p WHERE v IS NULL AND id IN ("+batch+")")
	c.readsAtMost(1200, "SELECT * FROM p WHERE id = ANY (ARRAY("+batch+"))")
	c.readsAtMost(1200, "WITH b AS ("+batch+") SELECT * FROM p JOIN b USING (id)")
}

func randomCondition(r *rand.Rand, depth int) string {
	pick := func(list ...string) string { return list[r.IntN(len(list))] }
	if depth > 0 && r.IntN(5) > 0 {
		return "(" + randomCondition(r, depth-1) + pick(" OR ", " OR ", " AND ") + randomCondition(r, depth-1) + ")"
	}
	value := func() string {
		n := strconv.Itoa(r.IntN(16))
		return pick(n, n, n, "NULL", "(SELECT "+n+")", "(SELECT a FROM p WHERE id = "+n+")", "(SELECT "+n+".5)")
	}
	list := fmt.Sprintf("(SELECT u FROM p WHERE a = %d)", r.IntN(6))
	return pick("id", "id", "u", "u", "a", "a", "v") + pick(" = "+value(), " = "+value(), " < "+value(), " >= "+value(), " IS NULL",
		" IN (3, "+value()+")", " IN "+list, " NOT IN "+list, " = ANY (ARRAY"+list+")", " = ANY (ARRAY"+list+" || 1)")
}

func TestLookupsFindWhatScansFind(t *testing.T) {
	c, r := startPeople(t, 30), rand.New(rand.NewPCG(1, 2))
	for i := range 80 {
		if i == 40 {
			c.must("BEGIN; DELETE FROM p WHERE id = 5; INSERT INTO p VALUES (0, 6, 2, 1)")
		}
		where := randomCondition(r, 2)
		for _, form := range []string{
			"SELECT concat(count(*), ' ', sum(id * id)) FROM p WHERE %s",
			"SELECT id::text FROM p WHERE %s ORDER BY p.id DESC LIMIT 3 FOR UPDATE",
		} {
			c.want(fmt.Sprintf(form, where), c.must(fmt.Sprintf(form, "coalesce("+where+", false)")))
		}
		if i >= 40 {
			want := c.must("SELECT count(*)::text FROM p WHERE coalesce(" + where + ", false)")
			c.want("WITH w AS (UPDATE p SET a = (a + 1) % 10 WHERE "+where+" RETURNING id) SELECT count(*)::text FROM w", want)
		}
	}
}
