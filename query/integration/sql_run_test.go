package integration

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/types"
)

const endless = "SELECT count(*) FROM generate_series(1, 1000000000000)"

func (c *sqlClient) fill(rows, partitions int) {
	c.must("CREATE TABLE t (k int, c int, v int, s text, shared int STATIC, PRIMARY KEY (k, c))")
	c.must("INSERT INTO t (k, c, v, s) SELECT n %% %d, n, n %% 7, 's' || n %% 5 FROM generate_series(1, %d) n", partitions, rows)
}

func sorted(text string) []string { return slices.Sorted(strings.SplitSeq(text, "\n")) }

func TestPagesOfAnyNodeWhileOneGoes(t *testing.T) {
	testscale.Require(t, testscale.CI)
	nodes := startSQL(t, 3, 3)
	a, b := nodes[0], nodes[1]
	a.params.Level = consistency.All
	a.fill(4200, 500)
	a.params.Level, a.params.PageSize = consistency.One, 10
	const text = "SELECT k, c, v FROM t x"
	if plan := a.must("EXPLAIN ANALYZE " + text); strings.Contains(plan, "; 0 of them on other") || !strings.Contains(plan, ", 0 retried") {
		t.Errorf("the owners don't do the work:\n%s", plan)
	}
	if got := a.must("SELECT c FROM t ORDER BY v DESC, -c LIMIT 2 OFFSET 1") + " " + a.must("SELECT count(*), avg(v) FROM (SELECT DISTINCT v, s FROM t)"); got != "4192\n4185 35 | 3" {
		t.Errorf("of the owners' parts: %s", got)
	}
	first, err := a.page(text, nil)
	if err != nil {
		t.Fatal(err)
	}
	nodes[2].Engine().SQL().Close() // it is believed alive, and answers no task
	if plan := a.must("EXPLAIN ANALYZE " + text); strings.Contains(plan, ", 0 retried") || !strings.Contains(plan, ": 4200 rows") {
		t.Errorf("no task was repeated:\n%s", plan)
	}
	if _, err := a.page(text, first.PageState); err != nil { // the client loses this page, and asks another node
		t.Fatal(err)
	}
	b.refuses("SELECT s FROM t x", first.PageState, "another statement")
	nodes[2].stop()
	rest, err := b.rest(text, first.PageState)
	if got := sorted(lines(append(cells(first), rest...))); err != nil || !slices.Equal(got, sorted(b.must("SELECT k, c, v FROM t"))) {
		t.Errorf("%d rows, %v", len(got), err)
	}
	if again, err := b.rest(text, first.PageState); err != nil || lines(again) != lines(rest) {
		t.Errorf("%d rows the second time, %v", len(again), err)
	}
	b.params.Level = consistency.All
	b.refuses(text, nil, "ALL")
}

// TestBlocksAreNeverStale holds SQL against CQL's scan after each change, with short partitions and with one that is longer than a block.
func TestBlocksAreNeverStale(t *testing.T) {
	testscale.Require(t, testscale.CI)
	for _, size := range [][3]int{{bySizes(600, 120), bySizes(200, 40), bySizes(200, 120)}, {bySizes(17000, 600), 1, 12}} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			c, r := startSQL(t, 1, 1)[0], rand.New(rand.NewPCG(1, 2))
			c.params.HasNow, c.params.NowSeconds = true, time.Now().Unix()
			c.fill(size[0], size[1])
			changes := []string{"INSERT INTO t (k, c, v) VALUES (%d, %d, 9)", "UPDATE t USING TTL 5 SET s = 'brief' WHERE k = %d AND c = %d", "DELETE FROM t WHERE k = %d AND c = %d",
				"UPDATE t USING TTL 9 SET shared = %[2]d WHERE k = %[1]d", "DELETE v FROM t WHERE k = %d AND c = %d", "INSERT INTO t (k, c, s) VALUES (-%d, %d, 'new')",
				"DELETE FROM t WHERE k = %d AND c > %d"}
			for step := range size[2] {
				n := r.IntN(size[0])
				c.must(changes[step%len(changes)], n%size[1], n)
				if c.params.NowSeconds += r.Int64N(4) - 1; step == 100 {
					c.must("ALTER TABLE t DROP v")
					c.must("ALTER TABLE t ADD v int")
				}
				columns := []string{"k, c, v", "*"}[min(step, 1)]
				if !slices.Equal(sorted(c.must("SELECT %s FROM t x", columns)), sorted(c.must("SELECT %s FROM t", columns))) {
					t.Fatalf("step %d differs", step)
				}
			}
			if plan := c.must("EXPLAIN ANALYZE SELECT v FROM t"); sizes.Current() == "" && strings.Contains(plan, " 0 from the columnar cache") {
				t.Error(plan)
			}
			if c.must("TRUNCATE t"); c.must("SELECT count(*) FROM t x") != "0" {
				t.Error("rows after TRUNCATE")
			}
		})
	}
}

func TestJoinFindsByKey(t *testing.T) {
	c := startSQL(t, 1, 1)[0]
	c.fill(1000, 500)
	if plan := c.must("EXPLAIN ANALYZE SELECT * FROM generate_series(1, 3) n JOIN t ON k = n"); !strings.Contains(plan, "Scan ks.t (k, c, shared, s, v) [6 rows") {
		t.Error(plan)
	}
}

func TestEachReadsHisWrites(t *testing.T) {
	c := startSQL(t, 1, 1)[0]
	c.fill(200, 200)
	var all sync.WaitGroup
	for writer := range 4 {
		all.Go(func() {
			for n := range 50 {
				_, written := c.rest(fmt.Sprintf("INSERT INTO t (k, c) VALUES (%d, %d)", n, -1-writer), nil)
				if rows, err := c.rest(fmt.Sprintf("SELECT count(*) FROM t x WHERE c = %d", -1-writer), nil); lines(rows) != fmt.Sprint(n+1) {
					t.Errorf("%v of %d rows: %v, %v", rows, n+1, written, err)
				}
			}
		})
	}
	all.Wait()
}

func TestLittleMemory(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c := startSQL(t, 1, 1, "sql_query_memory=4MiB")[0]
	const with = "WITH a AS (SELECT n, CASE WHEN n % 2 = 0 THEN 0 ELSE n END AS skewed FROM generate_series(1, 100000) n) "
	for text, want := range map[string]string{
		"SELECT count(*), sum(c) FROM (SELECT count(*) c FROM a GROUP BY skewed)":                               "50001 | 100000",
		"SELECT count(*), count(b.n) FROM a LEFT JOIN a b ON a.skewed = b.n - 1":                                "100000 | 100000",
		"SELECT count(*) FROM a FULL JOIN a b ON a.n = b.skewed":                                                "150000",
		"SELECT n FROM a ORDER BY skewed DESC, n LIMIT 1 OFFSET 99998":                                          "99998",
		"SELECT count(*) FROM a WHERE EXISTS (SELECT 1 FROM a b WHERE b.skewed = a.n)":                          "50000",
		"SELECT sum(r) FROM (SELECT row_number() OVER (PARTITION BY n % 1000 ORDER BY n) r FROM a) WHERE r < 3": "3000",
	} {
		if got, plan := c.must("%s", with+text), c.must("EXPLAIN ANALYZE %s", with+text); got != want || strings.Contains(plan, "spilled: 0 ") {
			t.Errorf("%s: got %s, want %s\n%s", text, got, want, plan)
		}
	}
	c.refuses("WITH a AS (SELECT * FROM generate_series(1, 500000) n) SELECT max(a.n + b.n) FROM a, a b", nil, "sql_query_memory")
	c.refuses("SELECT DISTINCT n, repeat('x', 9000000) FROM generate_series(1, 9000) n", nil, "a column may hold")
	pool := c.Engine().SQL().Pool
	pool.Disk = 1 << 10
	c.refuses(with+"SELECT * FROM a ORDER BY 2", nil, "sql_spill_size")
	if files, err := c.FS.List("data/spill"); pool.Used() != 0 || len(files) > 0 || err != nil {
		t.Errorf("%d bytes and %v are left: %v", pool.Used(), files, err)
	}
}

func TestACrossJoinIsBounded(t *testing.T) {
	c := startSQL(t, 1, 1)[0]
	pool := c.Engine().SQL().Pool
	if pool.CrossPairs == 0 {
		t.Error("a node has no bound")
	}
	pool.CrossPairs = 100_000
	const with = "WITH a AS (SELECT * FROM generate_series(1, 1000) n) "
	c.refuses(with+"SELECT count(*) FROM a, a b WHERE a.n < b.n", nil, "without an equality")
	if got := c.must("%s", with+"SELECT count(*) FROM a, a b WHERE a.n % 2 = b.n % 2"); got != "500000" {
		t.Errorf("with an equality: %s", got)
	}
	if got := c.must("%s", with+"SELECT count(*) FROM (SELECT 1 FROM a, a b LIMIT 5)"); got != "5" {
		t.Errorf("with a limit: %s", got)
	}
}

func TestEnds(t *testing.T) {
	c := startSQL(t, 1, 1)[0]
	c.fill(4200, 500)
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	if _, err := c.Engine().Query(ctx, &c.session, endless, &c.params); err == nil {
		t.Error("no error")
	}
	c.refuses("SELECT "+strings.Repeat("CASE WHEN ", 5000), nil, "nested")
	c.params.PageSize = 1
	var states [][]byte
	for range 130 { // clients that stop reading keep nobody out
		res, err := c.page("SELECT v FROM t x", nil)
		if err != nil {
			t.Fatal(err)
		}
		states = append(states, res.PageState)
	}
	if got := c.must("SELECT count(*) FROM system_views.sql_queries WHERE waits_for_client = true AND rows_read > 0 ALLOW FILTERING"); got != "128" {
		t.Errorf("%s results are shown", got)
	}
	c.params.PageSize = 5000
	if rest, err := c.rest("SELECT v FROM t x", states[129]); err != nil || len(rest) != 4199 {
		t.Errorf("%d more rows, %v", len(rest), err)
	}
	c.must("ALTER TABLE t DROP s")
	c.refuses("SELECT v FROM t x", states[127], "was altered")
	c.Engine().SQL().Timeout = 20 * time.Millisecond
	c.refuses(endless, nil, "sql_request_timeout")
}

func TestMarkersAndKeys(t *testing.T) {
	c := startSQL(t, 1, 1, "allow_filtering_enabled=false")[0]
	c.fill(100, 10)
	c.refuses("SELECT * FROM t x", nil, "allow_filtering")
	p, err := c.Engine().Prepare(t.Context(), &c.session, "SELECT c FROM t x WHERE k = ? AND c > :low AND s LIKE ? ORDER BY c LIMIT ?", "")
	if err != nil || fmt.Sprint(p.Markers) != "[{  p1 int 0 } {  low int 0 } {  p3 text 0 } {  p4 bigint 0 }]" {
		t.Fatal(p, err)
	}
	params := c.params
	params.Values = [][]byte{types.AppendInt32(nil, 3), types.AppendInt32(nil, 13), []byte("s%"), types.AppendInt64(nil, 2)}
	if res, err := c.Engine().Execute(t.Context(), &c.session, p.ID, &params); err != nil || lines(cells(res)) != "23\n33" {
		t.Error(res, err)
	}
	if plan := c.must("EXPLAIN ANALYZE SELECT * FROM t WHERE k IN (1, 2) AND c < 30"); !strings.Contains(plan, ": 6 rows in 2 pages") {
		t.Error(plan)
	}
	c.must("CREATE INDEX ON t (s)")
	if got := c.must("SELECT count(*) FROM t x WHERE s = 's1' AND c > 50"); got != "10" {
		t.Errorf("%s rows by the index", got)
	}
	c.params.Values = [][]byte{types.AppendElement(types.AppendCount(nil, 1), types.AppendInt32(nil, 3))}
	if got := c.must("SELECT min(c) FROM t x WHERE k IN ?"); got != "3" {
		t.Errorf("%s by a bound list", got)
	}
}

func TestPermissionsAndAudit(t *testing.T) {
	log := filepath.Join(t.TempDir(), "audit")
	c := startSQL(t, 1, 1, "authenticator=PasswordAuthenticator", "authorizer=CassandraAuthorizer", "audit_log="+log)[0]
	c.fill(5, 5)
	for _, text := range []string{"CREATE TABLE secret (k int PRIMARY KEY)", "CREATE ROLE a", "CREATE ROLE b", "GRANT SELECT ON t TO a", "GRANT a TO b"} {
		c.must("%s", text)
	}
	a := *c
	a.session, a.params.PageSize = query.Session{Keyspace: "ks", Identity: "a"}, 1
	for _, text := range []string{"SELECT * FROM t JOIN secret USING (k)", "SELECT (SELECT max(k) FROM secret)", "WITH t AS (SELECT * FROM secret) SELECT * FROM t",
		"EXPLAIN SELECT * FROM secret", "INSERT INTO t SELECT * FROM t", "CREATE TABLE u PRIMARY KEY (k) AS SELECT k FROM t", "SELECT * FROM system_auth.roles r"} {
		a.refuses(text, nil, "User a has no")
	}
	res, err := a.page("SELECT * FROM t x", nil)
	if err != nil {
		t.Fatal(err)
	}
	b := a
	b.session.Identity = "b"
	b.refuses("SELECT * FROM t x", res.PageState, "another statement")
	c.must("REVOKE SELECT ON t FROM a")
	a.refuses("SELECT * FROM t x", res.PageState, "User a has no")
	written, err := os.ReadFile(log)
	for _, want := range []string{`"category":"QUERY","kind":"SELECT","names":["ks.t","ks.secret"],"error"`, `"category":"DML","kind":"INSERT"`} {
		if !strings.Contains(string(written), want) {
			t.Errorf("no %s in %s: %v", want, written, err)
		}
	}
}

func TestMasksAndViews(t *testing.T) {
	c := startSQL(t, 1, 1, "authenticator=PasswordAuthenticator", "authorizer=CassandraAuthorizer")[0]
	c.fill(1, 1)
	for _, text := range []string{"CREATE TABLE pay (k int PRIMARY KEY, n int MASKED WITH DEFAULT)", "CREATE MATERIALIZED VIEW paid AS SELECT * FROM pay WHERE k > 0 PRIMARY KEY (k)",
		"INSERT INTO pay (k, n) VALUES (1, 7)", "CREATE ROLE a", "GRANT SELECT ON pay TO a"} {
		c.must("%s", text)
	}
	a := *c
	a.session = query.Session{Keyspace: "ks", Identity: "a"}
	for _, from := range []string{"pay", "pay", "paid"} { // the second time it is known to be small
		text := "SELECT * FROM " + from + " x WHERE n + 1 = 8"
		if res, err := c.page(text, nil); err != nil || res.RowCount != 1 {
			t.Errorf("%s, unmasked: %+v, %v", text, res, err)
		}
		if res, err := a.page(text, nil); err != nil || res.RowCount != 0 {
			t.Errorf("%s, masked: %+v, %v", text, res, err)
		}
	}
}

func TestPagesKeepTheirColumns(t *testing.T) {
	nodes := startSQL(t, 2, 1)
	a := nodes[0]
	a.fill(9, 3)
	const text = "SELECT * FROM t x ORDER BY v"
	a.params.PageSize, nodes[1].params.PageSize = 2, 2
	res, err := a.page(text, nil)
	if err != nil {
		t.Fatal(err)
	}
	first := res.Columns
	sameName := func(a, b query.ColumnSpec) bool { return a.Name == b.Name }
	for i, c := range nodes {
		c.must("ALTER TABLE t ADD a%d int", i)
		if res, err = c.page(text, res.PageState); err != nil || !slices.EqualFunc(res.Columns, first, sameName) {
			t.Fatalf("node %d: %+v, %v", i, res, err)
		}
	}
	a.must("ALTER TABLE t DROP s")
	a.refuses(text, res.PageState, "columns changed")
}

func TestALimitReadsOnlyItsRows(t *testing.T) {
	c := startSQL(t, 1, 1)[0]
	c.must("CREATE TABLE wide (k int, c int, PRIMARY KEY (k, c))")
	c.must("CREATE TABLE ranged (k int PRIMARY KEY, c int) WITH ordered = true")
	for _, insert := range []string{"wide (k, c) SELECT 1, n", "ranged (k, c) SELECT n, n"} {
		c.must("INSERT INTO %s FROM generate_series(1, 300) n", insert)
	}
	for _, from := range []string{"wide x WHERE k = 1 AND c >= 5", "ranged x WHERE k >= 5"} {
		if plan := c.must("EXPLAIN ANALYZE SELECT c + 1 FROM %s LIMIT 2 OFFSET 1", from); sizes.Current() == "" && !strings.Contains(plan, ": 3 rows in 1 pages") {
			t.Errorf("%s:\n%s", from, plan)
		}
		if got, want := c.must("SELECT c FROM %s AND c %% 100 = 0 LIMIT 2", from), c.must("VALUES (100), (200)"); got != want {
			t.Errorf("%s, with a filter: %q, want %q", from, got, want)
		}
	}
}
