package integration

import (
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// The random statements of TestShortcutsChangeNoAnswer read too few rows to reach these paths.
func TestShortcutsOfFullPages(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c := startSQL(t, 1, 1)[0]
	c.must("CREATE TABLE t (k int, c int, v int, small smallint, big bigint, s text, few text, PRIMARY KEY (k, c))")
	c.must(`INSERT INTO t (k, c, v, small, big, s, few)
		SELECT n %% 3, n, nullif(n * 7919 %% 9001, 5), n %% 32000, 9223372036854775807 - n %% 50,
			nullif('text ' || n * 31 %% 12007, 'text 9'), nullif(repeat('é', n %% 4) || n %% 90, '8')
		FROM generate_series(1, 20000) n`)
	queries := []string{
		"SELECT v, count(*), avg(small), sum(big::decimal), avg(big), min(s) FROM t GROUP BY v ORDER BY 2 DESC, 3 DESC, v LIMIT 5 OFFSET 2",
		"SELECT count(*), sum(n), max(n) FROM (SELECT s, count(v) AS n FROM t GROUP BY s, few) g",
		"SELECT count(DISTINCT v), sum(DISTINCT v), count(*), avg(v), max(s) FROM t",
		"SELECT count(DISTINCT v), count(*), sum(small + 1) FROM t WHERE c < 0",
		"SELECT few, count(DISTINCT s), avg(big), count(v) FROM t GROUP BY few ORDER BY few",
		"SELECT sum(small + 1), sum(small - 70000), sum(v + 3) FILTER (WHERE c > 9), sum(v::bigint + 1) FROM t",
		"SELECT length(few), upper(few), count(*) FROM t GROUP BY 1, 2 ORDER BY 2",
		"SELECT count(*) FROM t WHERE s LIKE '%12%' AND s NOT LIKE 'text 1%' AND few <> '4' AND s >= 'text 3'",
		"SELECT count(*) FROM t WHERE few ILIKE 'É_' AND v <> 7",
		"SELECT c FROM t ORDER BY v, c LIMIT 7",
		"SELECT c FROM t ORDER BY v DESC, c LIMIT 7",
		"SELECT c FROM t ORDER BY big DESC, c DESC LIMIT 7 OFFSET 3",
		"SELECT c FROM t WHERE v > 100 ORDER BY s NULLS FIRST, c LIMIT 7",
		"SELECT c FROM t ORDER BY few DESC NULLS LAST, c LIMIT 7",
	}
	var fast []string
	for _, q := range queries {
		c.must("%s", q) // fills the cache
		fast = append(fast, c.must("%s", q))
	}
	for _, s := range fault.Shortcuts {
		s.Switch(false)
		defer s.Reset()
	}
	for i, q := range queries {
		if want := c.must("%s", q); fast[i] != want {
			t.Errorf("%s\ngot\n%s\nwant\n%s", q, fast[i], want)
		}
	}
	if got := c.must("SELECT c FROM t ORDER BY big DESC, c DESC LIMIT 2"); got != "20000\n19950" {
		t.Errorf("the last rows of the largest value are %s", got)
	}
}
