package integration

import (
	"context"
	"errors"
	"runtime/metrics"
	"testing"
	"time"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/budget"
)

var sqlSeeds = []string{
	"SELECT time_bucket_gapfill(2, a.c), locf(last(b.v, b.at)), rate(a.c, a.at) FROM t a ASOF JOIN t b USING (k, c) GROUP BY 1",
	"SELECT k, grouping(v), count(DISTINCT (c, d)) FROM t TABLESAMPLE SYSTEM (5) GROUP BY k, CUBE (v, (c, at))",
	"SELECT t, unnest(l), x.* FROM t LEFT JOIN LATERAL (TABLE t ORDER BY c FETCH FIRST ROW WITH TIES) x ON (x.k, 1) > (t.k, 2)",
	`SELECT E'\u00e9\x41', U&'\0061', $a$ $a$, l[1:k], v LIKE ANY ( SELECT v ), (ROW(k)).f1, '1'::numeric(3)[] FROM t`,
	"SELECT k, sum(d) FILTER (WHERE v LIKE 'a%') FROM t GROUP BY 1 HAVING count(*) > $1 ORDER BY 2 DESC LIMIT 3 OFFSET 1",
	"WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 5) SELECT * FROM n NATURAL JOIN t",
	"SELECT rank() OVER (PARTITION BY k ORDER BY c ROWS BETWEEN 1 PRECEDING AND CURRENT ROW), m['a'], writetime(v) FROM t",
	"EXPLAIN SELECT * FROM t a LEFT JOIN t b USING (k) WHERE EXISTS (SELECT 1 FROM t WHERE c = a.c) AND a.k NOT IN (1, ?)",
	"SELECT CASE v WHEN 'a' THEN 1.5e3 ELSE nullif(d, 0) END, CAST(at AS date), extract(year FROM at + interval '1 day') FROM t",
	"(VALUES (1, 'a'), (2, NULL)) EXCEPT ALL SELECT k, regexp_replace(v, '(a)', '\\1', 'g') FROM t",
	"INSERT INTO t (k, c) SELECT i, i FROM generate_series(1, 3) i", "CREATE VIEW w (a) AS SELECT trim(both 'x' FROM v) FROM t",
	"CREATE TABLE n PRIMARY KEY (k) AS SELECT k, string_agg(v, ',' ORDER BY c) FROM t, unnest(l) e GROUP BY k",
	"SELECT $$a$$, \"q\"\"\", 0x0a, 123e4567-e89b-12d3-a456-426614174000 /* open", nest("nullif(%s, 1)", "1", 30), nest("(%s)", "1", 300),
}

// capped fails the test if f takes more time or memory than any input of the fuzzer's size may.
func capped(t *testing.T, f func()) {
	allocated := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
	metrics.Read(allocated)
	before := allocated[0].Value.Uint64()
	watchdog := time.AfterFunc(time.Minute, func() { panic("an input has taken a minute") })
	defer watchdog.Stop()
	f()
	metrics.Read(allocated)
	if n := allocated[0].Value.Uint64() - before; n > 1<<30 {
		t.Errorf("an input allocated %d MiB", n>>20)
	}
}

// FuzzSQLParse checks that any text gives a statement or an error that can be shown.
func FuzzSQLParse(f *testing.F) {
	for _, s := range sqlSeeds {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, text string) {
		capped(t, func() {
			parsed, bad := syntax.Parse(text)
			if (parsed == nil) == (bad == nil) || bad != nil && bad.Error() == "" {
				t.Errorf("statement %v, error %v", parsed, bad)
			}
			syntax.Words(syntax.NameMarkers(text), 16)
		})
	})
}

// FuzzSQLBind checks that any statement gives a plan or an error with a code, within a request's memory.
func FuzzSQLBind(f *testing.F) {
	for _, s := range sqlSeeds {
		f.Add(s)
	}
	c := startSQL(f, 1, 1, "request_memory_limit=32MiB")[0]
	c.must("CREATE TABLE t (k int, c int, v text, d decimal, at timestamp, l list<int>, m map<text, int>, PRIMARY KEY (k, c))")
	catalog := c.Engine().SQL().Cluster.View().Catalog
	f.Fuzz(func(t *testing.T, text string) {
		parsed, bad := syntax.Parse(text)
		if bad != nil {
			return
		}
		m := budget.NewMeter(context.Background(), c.Engine().Memory())
		defer m.Reset()
		capped(t, func() {
			_, err := sql.Prepare(text, parsed, &plan.Schema{Catalog: catalog, Memory: m, CompileFormula: sql.CompileFormula}, "ks", nil)
			if _, coded := errors.AsType[*wire.Error](err); err != nil && !coded {
				t.Errorf("an error without a code: %v", err)
			}
		})
	})
}
