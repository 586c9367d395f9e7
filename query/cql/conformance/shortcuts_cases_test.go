package conformance

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/vnodes/base/fault"
)

// expect checks the rows of a statement, separated by spaces, or a part of its error.
func (c *comparison) expect(text, want string) {
	c.t.Helper()
	rows, err := c.ask(&trial{Step: Step{Statement: text}, level: consistency.One})
	if err != nil && !strings.Contains(err.Error(), want) || err == nil && strings.Join(rows, " ") != want {
		c.t.Errorf("%s: got %v, %v; want %s", text, rows, err, want)
	}
}

func TestCountByAnIndexOnAKeyColumn(t *testing.T) {
	c := &comparison{t: t, nodes: startCluster(t, 1)}
	c.must("CREATE TABLE t (k int, c int, PRIMARY KEY (k, c))")
	c.must("CREATE INDEX ON t (c) USING 'sai'")
	// A read of a view waits for its build, which comes after that of the index.
	c.must("CREATE MATERIALIZED VIEW mv AS SELECT * FROM t WHERE k IS NOT NULL AND c IS NOT NULL PRIMARY KEY (c, k)")
	c.must("SELECT * FROM mv")
	for _, values := range []string{"1, 1", "2, 1", "2, 2"} {
		c.must("INSERT INTO t (k, c) VALUES (" + values + ")")
	}
	c.expect("SELECT count(*) FROM t WHERE c = 1", "0x0000000000000002")
	c.expect("SELECT count(*) FROM t WHERE c >= 1", "0x0000000000000003")
	c.expect("SELECT count(*) FROM t WHERE c >= 1 GROUP BY k", "0x0000000000000001 0x0000000000000002")
}

func TestDistinctAfterADroppedColumn(t *testing.T) {
	c := &comparison{t: t, nodes: startCluster(t, 1)}
	c.must("CREATE TABLE t (k tinyint, c int, s int static, dropped int, v int, PRIMARY KEY (k, c))")
	c.must("UPDATE t SET dropped = 1 WHERE k IN (1, 3) AND c = 1")
	c.must("UPDATE t SET s = 1 WHERE k = 2")
	c.must("UPDATE t SET v = 1 WHERE k IN (1, 2) AND c = 2")
	c.must("ALTER TABLE t DROP (dropped, s)")
	c.expect("SELECT DISTINCT k FROM t WHERE k IN (1, 2, 3)", "0x01 0x02")
}

func TestVectorsThatAreNotFinite(t *testing.T) {
	c := &comparison{t: t, nodes: startCluster(t, 1)}
	for _, measure := range []string{"cosine", "euclidean", "dot_product"} {
		c.must("CREATE TABLE t (k tinyint PRIMARY KEY, v vector<float, 2>)")
		for _, values := range []string{"1, [1, 0]", "2, [NaN, 0]", "3, [Infinity, 0]"} {
			c.must("INSERT INTO t (k, v) VALUES (" + values + ")")
		}
		c.must("CREATE INDEX ON t (v) USING 'sai' WITH OPTIONS = {'similarity_function': '" + measure + "'}")
		c.expect("SELECT k FROM t ORDER BY v ANN OF [1, 0] LIMIT 3", "0x01")
		c.expect("SELECT k FROM t ORDER BY v ANN OF [NaN, 0] LIMIT 1", "NaN or infinity")
		c.expect("INSERT INTO t (k, v) VALUES (4, [0, NaN])", "NaN or infinity")
		c.expect("UPDATE t SET v = [-Infinity, 0] WHERE k = 1 IF EXISTS", "NaN or infinity")
		c.expect(`BEGIN BATCH INSERT INTO t JSON '{"k": 4, "v": ["NaN", 0]}' APPLY BATCH`, "NaN or infinity")
		// These are finite, but sums of float32 underflow or overflow.
		c.must("INSERT INTO t (k, v) VALUES (5, [1e-30, 1e-30])")
		c.must("INSERT INTO t (k, v) VALUES (6, [-3e38, 3e38])")
		c.expect("SELECT k FROM t ORDER BY v ANN OF [4, 2] LIMIT 1", map[bool]string{true: "0x05", false: "0x01"}[measure == "cosine"])
		c.expect("SELECT k FROM t ORDER BY v ANN OF [1, 0] LIMIT 1", "0x01")
		c.must("DROP TABLE t")
	}
}

// indexedVectors compares searches by an approximate index. Random tables don't wait for theirs to be built.
func (c *comparison) indexedVectors() {
	c.must("CREATE TABLE t (k int PRIMARY KEY, n int, v vector<float, 2>)")
	for k := range 40 {
		c.must(fmt.Sprintf("INSERT INTO t (k, n, v) VALUES (%d, %d, [%d, %d])", k, k%7, k%9, k/9))
	}
	c.must("CREATE INDEX ON t (v) USING 'sai' WITH OPTIONS = {'exact_rows': '0'}")
	building := trial{Step: Step{Statement: "SELECT percent FROM system_views.index_builds"}, level: consistency.One}
	for look, late := time.Tick(time.Millisecond), time.Now().Add(time.Minute); ; <-look {
		rows, err := c.ask(&building)
		if slices.Equal(rows, []string{"0x00000064"}) {
			break
		}
		if err != nil || time.Now().After(late) {
			c.t.Fatalf("the vector index is not built: %v, %v", rows, err)
		}
	}
	mix := rand.New(rand.NewPCG(c.seed, 1))
	for _, where := range []string{"", "WHERE n = 3", "WHERE token(k) > 0"} {
		s := statement("vector search", "SELECT * FROM t %s ORDER BY v ANN OF [3, 1] LIMIT 3 ALLOW FILTERING", where)
		s.level = consistency.One
		c.compare(&s, mix)
	}
	c.must("DROP TABLE t")
}

// soleReplica runs the same LWTs on two tables, of which one gets the usual steps of a round.
func (c *comparison) soleReplica() {
	c.must("CREATE TABLE alone (k int PRIMARY KEY, v int)")
	c.must("CREATE TABLE stepwise (k int PRIMARY KEY, v int)")
	forms := []string{
		"INSERT INTO %s (k, v) VALUES (%d, %d) IF NOT EXISTS",
		"UPDATE %s SET v = 1 WHERE k = %d IF v = %d",
		"DELETE FROM %s WHERE k = %d IF v = %d",
	}
	mix := rand.New(rand.NewPCG(c.seed, 2))
	for range 100 {
		form, k, v := forms[mix.IntN(len(forms))], mix.IntN(3), mix.IntN(3)
		run := func(table string, off ...*fault.Shortcut) []string {
			return c.without(off, trial{Step: Step{Statement: fmt.Sprintf(form, table, k, v)}, level: consistency.Quorum})
		}
		if got, want := run("alone"), run("stepwise", fault.SoleReplica); !slices.Equal(got, want) {
			c.t.Fatalf("seed %d: %s with %d and %d: got %v, want %v", c.seed, form, k, v, got, want)
		}
	}
}
