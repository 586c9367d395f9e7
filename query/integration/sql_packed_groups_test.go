package integration

import (
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// The table plain has no columnar cache, so its groups are made of vectors. One partition gives a block of several batches.
func TestGroupsOfPackedRowsEqualThoseOfVectors(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c := startSQL(t, 1, 1)[0]
	const columns = "(k int, c int, n int, v int, big bigint, d decimal, huge decimal, mixed decimal, s text, PRIMARY KEY (k, c))"
	c.must("CREATE TABLE t %s", columns)
	c.must("CREATE TABLE plain %s WITH column_blocks = false", columns)
	c.both("INSERT INTO @ (k, c, n, v, big, d, huge, mixed, s) SELECT 1, i, i % 5 - 2, nullif(i % 7, 3), " +
		"(i % 3 - 1) * 9000000000000000000 + i, (i - 4000) * 0.25, 90000000000000000.00 - i, " +
		"CASE WHEN i % 2 = 0 THEN 1.5 ELSE 2.25 END, nullif('s' || i % 4, 's0') FROM generate_series(1, 9000) i")
	fault.PackedGroups.Switch(true)
	defer fault.PackedGroups.Reset()
	const calls = "count(*), count(v), count(d), sum(n), sum(v), sum(big)::text, sum(d), sum(huge), avg(d), sum(mixed), " +
		"sum(d * (1 - d) * (2 + d)), sum(d * d - d), sum(d * huge), sum(d + mixed), sum(d * v), sum(c * 1000), " +
		"min(c), max(c), min(v), max(big), max(s), min(c) FILTER (WHERE c > 5000), max(c) FILTER (WHERE c < 5000), " +
		"sum(d) FILTER (WHERE s = 's1')"
	for _, keys := range []string{"", "s", "n", "v", "s, n", "c / 1000", "c"} {
		for _, where := range []string{"", " WHERE c % 9 > 1 AND d < 1000", " WHERE d > 1000000"} {
			text := "SELECT " + calls + " FROM @" + where
			if keys != "" {
				text = "SELECT " + keys + ", " + calls + " FROM @" + where + " GROUP BY " + keys + " ORDER BY " + keys + " LIMIT 40"
			}
			got, want := c.must("%s", strings.ReplaceAll(text, "@", "t")), c.must("%s", strings.ReplaceAll(text, "@", "plain"))
			if got != want {
				t.Errorf("by (%s)%s:\n%s\nwant\n%s", keys, where, got, want)
			}
		}
	}
	if fault.PackedGroups.Taken() == 0 {
		t.Error("no group read packed rows")
	}
}

func TestASelectiveScanLoadsOnlyTheBlocksThatMatch(t *testing.T) {
	c := startWithColumns(t, 8000)
	c.compare("b")
	bytesRead := func(where string) float64 {
		c.restart(nil)
		before := c.cacheMetric("read_bytes_total")
		const text = "SELECT c, b FROM %s WHERE %s ORDER BY c"
		if c.must(text, "t", where) != c.must(text, "plain", where) {
			t.Errorf("%s: the cached rows differ from the table's", where)
		}
		return c.cacheMetric("read_bytes_total") - before
	}
	if few, all := bytesRead("d = 100 AND length(b) > 0"), bytesRead("d >= 0 AND length(b) > 0"); few > all/4 {
		t.Errorf("read %v bytes of columns for one row, and %v for all", few, all)
	}
	bytesRead("d = -1")
	c.both("UPDATE @ SET d = -1 WHERE k = 5 AND c = 21")
	if got := c.must("SELECT c, s FROM t x WHERE d = -1 ORDER BY c + 0"); !strings.Contains(got, "21") {
		t.Errorf("a block that was ruled out hides a later write: %q", got)
	}
}
