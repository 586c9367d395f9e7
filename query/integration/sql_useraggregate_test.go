package integration

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/sql/distributed"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

func TestUserAggregatesRunOnTheReplicas(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c := startSQL(t, 3, 1, "num_tokens=4", "authenticator=PasswordAuthenticator", "authorizer=CassandraAuthorizer")[0]
	c.params.Level = consistency.All
	c.fill(300, 100)
	const javascript = "RETURNS NULL ON NULL INPUT RETURNS %s LANGUAGE javascript AS '%s'"
	c.must("CREATE FUNCTION step(s tuple<int, int>, v int) "+javascript, "tuple<int, int>", "return [s[0] + v, s[1] + 1]")
	c.must("CREATE FUNCTION merge(a tuple<int, int>, b tuple<int, int>) "+javascript, "tuple<int, int>", "return [a[0] + b[0], a[1] + b[1]]")
	c.must("CREATE FUNCTION shown(s tuple<int, int>) "+javascript, "text", "return s.join(\"/\")")
	c.must("CREATE AGGREGATE mean(int) SFUNC step STYPE tuple<int, int> COMBINEFUNC merge FINALFUNC shown INITCOND (0, 0)")
	c.must("CREATE AGGREGATE serial_mean(int) SFUNC step STYPE tuple<int, int> FINALFUNC shown INITCOND (0, 0)")
	for _, text := range [][3]string{
		{"SELECT s, ", "(nullif(v, 3)::int)", " FROM t x GROUP BY s ORDER BY 1"},
		{"SELECT ", "(a.v)", ", count(*) FROM t a JOIN t b USING (k)"},
		{"SELECT ", "(v) FILTER (WHERE c > 9)", " FROM t x"},
		{"SELECT ", "(DISTINCT v)", ", count(DISTINCT v) FROM t x"},
		{"SELECT ", "(v)", " FROM t x WHERE c < 0"},
	} {
		before, call, after := text[0], text[1], text[2]
		want := c.must("%s", before+"coalesce(sum"+call+", 0) || '/' || count"+call+after)
		for _, name := range []string{"mean", "ks.mean", "serial_mean"} {
			for _, rows := range []int{0, distributed.ShuffleAll} {
				if got := c.withShuffles(rows, before+name+call+after); got != want {
					t.Errorf("%s with %s: got %s, want %s", text, name, got, want)
				}
			}
		}
	}
	plan := c.must("EXPLAIN ANALYZE SELECT s, mean(v) FROM t x GROUP BY s")
	if !strings.Contains(plan, "per page: Group by (s), state of mean") || strings.Contains(plan, "; 0 of them on other") ||
		!strings.Contains(plan, ", 0 retried") {
		t.Errorf("the replicas don't aggregate:\n%s", plan)
	}
	if plan := c.must("EXPLAIN SELECT s, serial_mean(v) FROM t x GROUP BY s"); strings.Contains(plan, "per page") {
		t.Errorf("states without a combine function are made by page:\n%s", plan)
	}
	c.refuses("(SELECT mean(v ORDER BY c) FROM t x)", nil, "does not accept ORDER BY")
	c.refuses("(SELECT mean(s) FROM t x)", nil, "mean")
	c.must("CREATE OR REPLACE FUNCTION merge(a tuple<int, int>, b tuple<int, int>) "+javascript, "tuple<int, int>", "throw \"no luck\"")
	c.refuses("SELECT s, mean(v) FROM t x GROUP BY s", nil, "no luck")

	c.must("CREATE ROLE ann")
	c.must("GRANT SELECT ON t TO ann")
	ann := *c
	ann.session = query.Session{Keyspace: "ks", Identity: "ann"}
	for _, function := range []string{"mean(int)", "step(tuple<int, int>, int)", "shown(tuple<int, int>)", "merge(tuple<int, int>, tuple<int, int>)"} {
		ann.refuses("(SELECT mean(v) FROM t x WHERE c < 0)", nil, "EXECUTE")
		c.must("GRANT EXECUTE ON FUNCTION %s TO ann", function)
	}
	ann.must("(SELECT mean(v) FROM t x WHERE c < 0)")
}

const plus = "CREATE FUNCTION plus(a int, b int) RETURNS NULL ON NULL INPUT RETURNS int LANGUAGE javascript AS 'return a + b'"

func TestUserAggregateWithBuiltInName(t *testing.T) {
	c := startSQL(t, 1, 1)[0]
	c.must("%s", plus)
	for _, name := range []string{"median", "rank"} {
		c.must("CREATE AGGREGATE %s(int) SFUNC plus STYPE int INITCOND 0", name)
		if got := c.must("SELECT ks.%s(n::int) FROM generate_series(1, 4) n", name); got != "10" {
			t.Errorf("ks.%s is %s", name, got)
		}
		c.refuses("SELECT ks."+name+"(n::int) OVER () FROM generate_series(1, 4) n", nil, "does not accept OVER")
	}
	if got := c.must("SELECT rank() OVER ()"); got != "1" {
		t.Errorf("the built-in rank is %s", got)
	}
}

// A full page takes seconds. If its task timed out, the replica would count as failed.
func TestUserAggregateHasTimeForItsPage(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c := startSQL(t, 2, 1, "num_tokens=4")[0]
	c.fill(20, 10)
	c.must("%s", plus)
	c.must("CREATE AGGREGATE total(int) SFUNC plus STYPE int COMBINEFUNC plus INITCOND 0")
	var timeout atomic.Int64
	r := c.Engine().SQL()
	r.Transport = tap{r.Transport, func(call *rpc.Call) {
		if len(membersOf(t, call.Body)["Task"]) > 1 {
			timeout.Store(int64(call.Timeout))
		}
	}}
	for name, want := range map[string]time.Duration{"total": time.Minute, "sum": 5 * time.Second} {
		if c.must("(SELECT %s(v) FROM t x)", name); time.Duration(timeout.Load()) != want {
			t.Errorf("a task of %s has %v, want %v", name, time.Duration(timeout.Load()), want)
		}
	}
}
