package integration

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/query/sql/distributed"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// without returns a query's sorted rows while some shortcuts are off.
func (c *sqlClient) without(text string, shortcuts ...*fault.Shortcut) []string {
	for _, s := range shortcuts {
		s.Switch(false)
		defer s.Reset()
	}
	return sorted(c.must("%s", text))
}

func TestExistsBecomesAJoin(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c := shop(t, 2)[0]
	for from, plan := range map[string]string{
		"t x WHERE %s (SELECT FROM names y WHERE y.v = x.v)":                          "join .* with 8 rows broadcast",
		"heads x WHERE %s (SELECT FROM t y WHERE y.k = x.k AND y.c %% 7 = 1)":         "join .* co-located with ks.t",
		"t x WHERE %s (SELECT FROM heads y WHERE y.k = x.k AND y.kind = x.v)":         "join .* co-located with ks.heads",
		"(SELECT id AS k, v FROM names) x WHERE %s (SELECT FROM t y WHERE y.v = x.v)": "(Semi|Anti) join",
		"t x WHERE %s (SELECT FROM names y WHERE y.v = x.v AND y.id > 100)":           "(Semi|Anti) join",
		"t x WHERE %s (SELECT FROM names y WHERE y.v = x.v AND y.id > x.k)":           "Subquery",
	} {
		for _, test := range []string{"EXISTS", "NOT EXISTS"} {
			text := "SELECT x.k FROM " + fmt.Sprintf(from, test)
			c.moves(distributed.MoveAll, text, plan)
			if got, want := sorted(c.must("%s", text)), c.without(text, fault.SemiJoin); !slices.Equal(got, want) {
				t.Errorf("%s: %d rows, want %d", text, len(got), len(want))
			}
		}
	}
}

func TestSemiJoinsSpillWithOneHeavyKey(t *testing.T) {
	c := startSQL(t, 1, 1, "sql_query_memory=1MiB")[0]
	const side = "(SELECT CASE WHEN n %% 10 = 0 THEN n * %d ELSE 1 END AS k FROM generate_series(1, 200000) n)"
	for test, want := range map[string]string{"EXISTS": "190000", "NOT EXISTS": "10000"} {
		got := c.must("SELECT count(*) FROM "+side+" x WHERE %s (SELECT FROM "+side+" y WHERE x.k = y.k)", 1, test, 2)
		if got != want {
			t.Errorf("%s: %s rows, want %s", test, got, want)
		}
	}
}

func TestJoinsOnIntegersAtTheirLimits(t *testing.T) {
	c := startSQL(t, 1, 1)[0]
	values := []string{"NULL", "0", "1", "-1", "70", "4294967296", "9223372036854775807", "-9223372036854775807 - 1"}
	for from := range values {
		for to := from + 1; to <= len(values); to++ {
			list := func(v []string) string {
				return "(SELECT a, b FROM unnest(ARRAY[" + strings.Join(v, ", ") + "]::bigint[]) a, " +
					"unnest(ARRAY[" + strings.Join(v, ", ") + "]::bigint[]) b)"
			}
			for _, on := range []string{"x.a = y.a", "x.a = y.a AND x.b = y.b", "x.a IS NOT DISTINCT FROM y.a AND x.b = y.b"} {
				text := fmt.Sprintf("SELECT * FROM %s x JOIN %s y ON %s", list(values[from:to]), list(values), on)
				if got, want := sorted(c.must("%s", text)), c.without(text, fault.HashJoin); !slices.Equal(got, want) {
					t.Fatalf("%s: got %v, want %v", text, got, want)
				}
			}
		}
	}
}

// The condition on kinds reaches t through names, which has ended before, and through a subquery's select list.
func TestSievesPassFromInputToInput(t *testing.T) {
	c := startSQL(t, 1, 1)[0]
	c.fill(12000, 3000)
	const text = `SELECT count(*) FROM (SELECT n, n % 40 AS kind FROM generate_series(1, 12000, 2) n) names
		JOIN (SELECT c AS n, k + 1 FROM t) big USING (n)
		JOIN (SELECT n AS kind FROM generate_series(1, 9000) n WHERE n = 1 OR n > 40) kinds USING (kind)`
	c.Engine().SQL().Moves = distributed.MoveNone
	plan := c.must("EXPLAIN ANALYZE %s", text)
	given, _ := strconv.Atoi(regexp.MustCompile(`Scan ks.t .*\[(\d+) rows`).FindStringSubmatch(plan)[1])
	if got := c.must("%s", text); got != "300" || given > 3000 {
		t.Errorf("%s rows by\n%s", got, plan)
	}
}

// The first four partitions by token are in one slice of the ring, so pages end within them.
func TestHavingAndJoinsWherePagesCutPartitions(t *testing.T) {
	c := startSQL(t, 1, 1)[0]
	c.must("CREATE TABLE keys PRIMARY KEY (k) AS SELECT * FROM generate_series(1, 400) k")
	c.must(`CREATE TABLE a PRIMARY KEY (k, c) AS SELECT k, c
		FROM (SELECT k, row_number() OVER () AS place FROM (SELECT k FROM keys x ORDER BY token(k) LIMIT 8)) x
		JOIN generate_series(1, 9000) c ON c <= CASE place %% 2 WHEN 0 THEN 9000 ELSE 10 END`)
	for having, want := range map[string]string{"> 8999": "4 | 36000", "< 8999": "4 | 40"} {
		text := "SELECT count(*), sum(n) FROM (SELECT k, count(*) n FROM a GROUP BY k HAVING count(*) " + having + ")"
		if got, plan := c.must("%s", text), c.must("EXPLAIN %s", text); got != want || !strings.Contains(plan, " having ") {
			t.Errorf("got %s, want %s, by\n%s", got, want, plan)
		}
	}
	c.moves(distributed.MoveAll, "SELECT count(*), sum(c) FROM a LEFT JOIN keys USING (k) WHERE keys.k > 0", "co-located")
}
