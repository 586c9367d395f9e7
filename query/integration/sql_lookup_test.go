package integration

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/sql/distributed"
)

func TestLookupTables(t *testing.T) {
	nodes := startSQL(t, 3, 1)
	c := nodes[0]
	c.params.Level = consistency.All
	c.must("CREATE TABLE l (k int PRIMARY KEY) WITH replicated = 'Everywhere'")
	c.must("INSERT INTO l (k) SELECT * FROM generate_series(1, 100)")
	if got := c.must("DESCRIBE TABLE l"); !strings.Contains(got, "replicated = 'everywhere'") || strings.Contains(got, "column_blocks") {
		t.Error(got)
	}
	c.refuses("ALTER TABLE l WITH replicated = 'keyspace'", nil, "only in CREATE TABLE")
	c.refuses("CREATE TABLE m (k int PRIMARY KEY) WITH replicated = 'often'", nil, "'everywhere' or 'keyspace'")
	c.refuses("CREATE MATERIALIZED VIEW v AS SELECT * FROM l WHERE k IS NOT NULL PRIMARY KEY (k)", nil, "use an index")
	c.params.Level = consistency.One
	for _, blocks := range []bool{true, false} {
		c.must("ALTER TABLE l WITH column_blocks = %v", blocks)
		plan := ""
		for range 3 {
			plan = c.must("EXPLAIN ANALYZE SELECT * FROM l")
		}
		if !strings.Contains(plan, "; 0 of them on other") || strings.Contains(plan, " 0 from the columnar cache") == blocks {
			t.Error(plan)
		}
	}
	for i, level := range []consistency.Level{consistency.LocalQuorum, consistency.One} {
		nodes[i+1].stop()
		if c.params.Level = level; c.must("SELECT count(*) FROM l x") != "100" {
			t.Errorf("rows are missing at %v", level)
		}
	}
	c.params.Level = consistency.Quorum
	c.refuses("SELECT * FROM l", nil, "QUORUM")
}

// The keys of a join's small side reach the owners of the large one, with column blocks and without.
func TestSievesReachTheScan(t *testing.T) {
	c := startSQL(t, 3, 2)[0]
	c.fill(7000, 1000)
	c.Engine().SQL().Moves = distributed.MoveNone
	for _, c.params.Level = range []consistency.Level{consistency.One, consistency.Quorum} {
		for on, want := range map[string]int{"c = n * 10": 600, "v = n + 5 AND s = 's' || n": 200} {
			from := "SELECT count(*) FROM generate_series(1, 600) n %s JOIN t ON " + on
			plan := c.must("EXPLAIN ANALYZE "+from, "")
			given, _ := strconv.Atoi(regexp.MustCompile(`Scan ks.t .*\[(\d+) rows`).FindStringSubmatch(plan)[1])
			if given > 3500 || c.must(from, "") != fmt.Sprint(want) || c.must(from, "RIGHT") != "7000" {
				t.Error(plan)
			}
		}
	}
}

func TestSubqueryNarrowsItsSideOfAJoin(t *testing.T) {
	c := startSQL(t, 1, 1)[0]
	c.fill(100, 10)
	const text = "SELECT count(*) FROM t a, t b WHERE a.k = b.k AND a.c NOT IN (SELECT c FROM t WHERE c > 3)"
	if plan := c.must("EXPLAIN " + text); strings.Index(plan, "Join") > strings.Index(plan, "Subquery") || c.must(text) != "30" {
		t.Error(plan)
	}
}
