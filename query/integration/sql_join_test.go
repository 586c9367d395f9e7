package integration

import (
	"context"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/sql/distributed"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// shop has t of 12,000 rows, heads with one for most of its partitions, and two small tables that v finds.
func shop(t testing.TB, replicas int, settings ...string) []*sqlClient {
	nodes := startSQL(t, 3, replicas, append(settings, "num_tokens=4")...)
	c := nodes[0]
	c.params.Level = consistency.All
	partitions := bySizes(3000, 120)
	c.fill(4*partitions, partitions)
	c.must("CREATE TABLE heads PRIMARY KEY (k) AS SELECT n::int AS k, n %% 4 AS kind FROM generate_series(%d, %d) n",
		partitions/30, partitions/30+partitions-1)
	c.must("CREATE TABLE names PRIMARY KEY (id) AS SELECT n AS id, nullif(n %% 6, 3) AS v, 'n' || n AS name FROM generate_series(0, 7) n")
	c.must("CREATE TABLE copies (v int PRIMARY KEY, name text) WITH replicated = 'everywhere'")
	c.must("INSERT INTO copies SELECT n AS v, 'c' || n %% 2 AS name FROM generate_series(1, 5) n")
	c.params.Level = consistency.One
	return nodes
}

// under gives a query's sorted rows and its plan under a policy.
func (c *sqlClient) under(policy distributed.JoinPolicy, text string) (rows []string, plan string) {
	c.t.Helper()
	c.Engine().SQL().Moves = policy
	defer func() { c.Engine().SQL().Moves = distributed.MoveWhatPays }()
	return sorted(c.must("%s", text)), c.must("EXPLAIN ANALYZE %s", text)
}

// moves holds a query against the same on the asked node, and its plan against a pattern.
func (c *sqlClient) moves(policy distributed.JoinPolicy, text, pattern string) (here, there string) {
	c.t.Helper()
	want, here := c.under(distributed.MoveNone, text)
	got, there := c.under(policy, text)
	if !slices.Equal(got, want) || !regexp.MustCompile(pattern).MatchString(there) || strings.Contains(here, "on the replicas") {
		c.t.Errorf("%s: got %d rows %.200s\nwant %d rows %.200s\nand %s in\n%s", text, len(got), fmt.Sprint(got), len(want), fmt.Sprint(want), pattern, there)
	}
	return here, there
}

func received(plan string) int {
	n, _ := strconv.Atoi(regexp.MustCompile(`(\d+) received`).FindStringSubmatch(plan)[1])
	return n
}

// freed waits until no node holds memory for a query. That is sooner than owners forget a join by themselves.
func freed(t *testing.T, nodes []*sqlClient) {
	t.Helper()
	for tick, end := time.Tick(time.Millisecond), time.Now().Add(5*time.Second); slices.ContainsFunc(nodes, func(c *sqlClient) bool { return c.Engine().SQL().Pool.Used() != 0 }); {
		if (<-tick).After(end) {
			t.Fatal("a node keeps memory")
		}
	}
}

const byName = "SELECT name, count(*), sum(c) FROM t JOIN names USING (v) GROUP BY name"

func TestJoinsRunAtTheOwners(t *testing.T) {
	testscale.Require(t, testscale.CI)
	nodes := shop(t, 2)
	c := nodes[0]
	for text, where := range map[string]string{
		byName: `on the replicas of ks.t, with 8 rows broadcast; per page: Group(?s:.*) [1-9]\d* bytes of rows sent`,
		"SELECT DISTINCT name, t.s FROM t JOIN names ON t.v = names.v AND c > id":                  "on the replicas of ks.t, with 8 rows broadcast",
		"SELECT c, id FROM names JOIN t USING (v) ORDER BY id - c, c LIMIT 3":                      "on the replicas of ks.t, with 8 rows broadcast; per page: Top-N",
		"SELECT sum(c), count(*) FROM t LEFT JOIN names USING (v) WHERE name IS NULL":              "Left join .* on the replicas of ks.t, with 8 rows broadcast",
		"SELECT name, max(c) FROM t LEFT JOIN copies ON copies.v = t.v GROUP BY name":              `with their local copy of ks.copies(?s:.*) 0 bytes of rows sent`,
		"SELECT kind, sum(c) FROM heads JOIN t USING (k) GROUP BY kind":                            `on the replicas of ks.t, co-located with ks.heads;(?s:.*) 0 bytes of rows sent`,
		"SELECT kind, sum(c) FROM t LEFT JOIN heads USING (k) GROUP BY kind":                       "on the replicas of ks.t, co-located with ks.heads;",
		"SELECT kind, name, sum(c) FROM t JOIN heads USING (k) JOIN names USING (v) GROUP BY 1, 2": "co-located with ks.heads, with 8 rows broadcast",
	} {
		if here, there := c.moves(distributed.MoveWhatPays, text, where); 2*received(there) > received(here) {
			t.Errorf("as much travels:\n%s\n%s", here, there)
		}
	}
	for _, text := range []string{
		"SELECT count(*) FROM t FULL JOIN names USING (v)",
		"SELECT count(*) FROM names LEFT JOIN t USING (v)",
		"SELECT count(*) FROM t a JOIN t b ON a.c = b.k",
		"SELECT count(*) FROM t JOIN names ON k = id",
		"SELECT count(*) FROM t JOIN (SELECT n, repeat('x', 9000) AS wide FROM generate_series(1, 1000) n) w ON c = n AND wide > s",
	} {
		if _, plan := c.moves(distributed.MoveWhatPays, text, ""); strings.Contains(plan, "on the replicas") {
			t.Error(plan)
		}
	}
	c.params.Level = consistency.Quorum
	c.moves(distributed.MoveWhatPays, "SELECT name, max(c) FROM t LEFT JOIN copies USING (v) GROUP BY name", "with 5 rows broadcast")
	freed(t, nodes)
}

// Pages of both tables end within partitions, and between them.
func TestJoinsRangeByRangeOverManyPages(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c := startSQL(t, 1, 1)[0]
	c.must("CREATE TABLE keys PRIMARY KEY (k) AS SELECT * FROM generate_series(1, 200) k")
	// The first four by token are in one slice of the ring.
	const keys = "(SELECT k, row_number() OVER () AS place FROM (SELECT k FROM keys x ORDER BY token(k) LIMIT 4)) x JOIN (SELECT * FROM generate_series(1, 20000) c) y"
	c.must("CREATE TABLE a PRIMARY KEY (k, c) AS SELECT k, c FROM %s ON c <= CASE place WHEN 3 THEN 20000 ELSE 9000 END", keys)
	c.must("CREATE TABLE b PRIMARY KEY (k, c) AS SELECT k, c FROM %s ON c <= CASE place WHEN 2 THEN 5000 ELSE 17000 END", keys)
	for _, from := range []string{"a JOIN b", "a LEFT JOIN b", "b LEFT JOIN a"} {
		c.moves(distributed.MoveAll, "SELECT count(*), sum(a.c), sum(b.c) FROM "+from+" ON a.k = b.k AND a.c = b.c", "co-located")
	}
}

func TestRandomJoinsAreTheSameWhereverTheyRun(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c, r := shop(t, 2)[0], rand.New(rand.NewPCG(2, 2))
	oneOf := func(list ...string) string { return list[r.IntN(len(list))] }
	moved := 0
	for range bySizes(60, 20) {
		from := oneOf("t", "t", "(SELECT k, c, v + 1 AS v, s FROM t WHERE c % 3 > 0) t") + oneOf(" ", " ", " LEFT ", " RIGHT ") + "JOIN " +
			oneOf("names x ON x.v = t.v", "copies x ON x.v = t.v", "(SELECT k, kind AS v, 'h' AS name FROM heads) x ON x.k = t.k", "names x ON x.v > t.v + 2") + oneOf("", " AND x.v < t.c % 5") +
			oneOf("", "", " JOIN heads h ON h.k = t.k", " JOIN copies y ON y.v = x.v", " LEFT JOIN names y ON y.v = t.v") + oneOf("", " WHERE t.s > 's1'", fmt.Sprint(" WHERE x.v IS NULL OR t.c < ", bySizes(900, 36)))
		text := fmt.Sprintf(oneOf("SELECT x.name, count(*), avg(t.c), min(t.s) FROM %s GROUP BY 1", "SELECT count(x.v), sum(t.c) FROM %s", "SELECT DISTINCT t.s, x.v FROM %s",
			"SELECT t.c, x.v FROM %s ORDER BY 1 DESC, 2 LIMIT 9", "SELECT t.c, x.name FROM %s", "SELECT count(DISTINCT t.c + x.v) FROM %s"), from)
		if _, plan := c.moves(distributed.MoveAll, text, ""); strings.Contains(plan, "on the replicas") {
			moved++
		}
	}
	if moved < 30 && sizes.Current() == "" {
		t.Errorf("%d joins have moved", moved)
	}
}

func TestJoinsWhileOwnersFail(t *testing.T) {
	testscale.Require(t, testscale.CI)
	nodes := shop(t, 3)
	c, want := nodes[0], sorted(nodes[0].must(byName))
	const fanOut = "SELECT c, n, length(wide || s) FROM t JOIN (SELECT n, repeat('y', 3000) AS wide FROM generate_series(1, 12) n) w ON n > v AND wide > s"
	c.moves(distributed.MoveAll, fanOut, `but [1-9]\d* of \d+ pages on this node`)
	c.moves(distributed.MoveAll, "SELECT count(*) FROM t, (SELECT * FROM generate_series(1, 9000) n) x", `but [1-9]\d* of \d+ pages on this node`)

	pool := nodes[1].Engine().SQL().Pool
	most := pool.Query
	pool.Query = 100 // it has no room for the small side
	if got, plan := c.under(distributed.MoveAll, byName); !slices.Equal(got, want) || strings.Contains(plan, " 0 retried") {
		t.Errorf("beside an owner without memory: %v\n%s", got, plan)
	}
	pool.Query = most
	freed(t, nodes)

	nodes[1].Engine().SQL().Release = "another"
	if got, plan := c.under(distributed.MoveAll, byName+" "); !slices.Equal(got, want) || strings.Contains(plan, " 0 retried") {
		t.Errorf("beside another release: %v\n%s", got, plan)
	}

	const rows = "SELECT c, kind, name FROM t JOIN heads USING (k) JOIN names USING (v)"
	want, _ = c.under(distributed.MoveNone, rows)
	c.params.PageSize = 10
	first, err := c.page(rows, nil)
	if err != nil {
		t.Fatal(err)
	}
	nodes[2].stop()
	c.params.PageSize = 5000
	if rest, err := c.rest(rows, first.PageState); err != nil || !slices.Equal(sorted(lines(append(cells(first), rest...))), want) {
		t.Errorf("%d more rows of %d after a node has gone: %v", len(rest), len(want), err)
	}
}

func TestOwnersLetGoOfACancelledJoin(t *testing.T) {
	testscale.Require(t, testscale.CI)
	nodes := shop(t, 1)
	c := nodes[0]
	c.Engine().SQL().Moves = distributed.MoveAll
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() {
		_, err := c.Engine().Query(ctx, &c.session, "SELECT count(*) FROM t, (SELECT * FROM generate_series(1, 2000) n) x WHERE md5(s || n) < s", &c.params)
		ended <- err
	}()
	for tick := time.Tick(time.Millisecond); nodes[1].Engine().SQL().Pool.Used()+nodes[2].Engine().SQL().Pool.Used() == 0; {
		select {
		case err := <-ended:
			t.Fatal(err)
		case <-tick:
		}
	}
	if cancel(); <-ended == nil {
		t.Error("no error")
	}
	freed(t, nodes)
}

func TestOwnersJoinWhatMasksShow(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c := shop(t, 2, "authenticator=PasswordAuthenticator", "authorizer=CassandraAuthorizer")[0]
	for _, text := range []string{"ALTER TABLE copies ALTER name MASKED WITH DEFAULT", "ALTER TABLE t ALTER s MASKED WITH DEFAULT", "ALTER TABLE heads ALTER k MASKED WITH DEFAULT",
		"CREATE ROLE a", "GRANT SELECT ON KEYSPACE ks TO a", "GRANT SELECT_MASKED ON heads TO a"} {
		c.must("%s", text)
	}
	a := *c
	a.session = query.Session{Keyspace: "ks", Identity: "a"}
	const text = "SELECT DISTINCT name, s FROM t JOIN copies ON copies.v + 0 = t.v"
	if rows, plan := a.under(distributed.MoveAll, text); fmt.Sprint(rows) != "[**** | ****]" || !strings.Contains(plan, "their local copy of ks.copies") {
		t.Errorf("%v\n%s", rows, plan)
	}
	if rows, _ := a.under(distributed.MoveAll, "SELECT count(*) FROM t JOIN heads USING (k)"); rows[0] != "12000" { // each key shows as 0, which four rows have
		t.Errorf("%v rows by a masked key", rows)
	}
}

// A side that has gone to disk still narrows a larger one, which then need not be spilled whole.
func TestSpilledSideNarrowsTheOthers(t *testing.T) {
	c := startSQL(t, 1, 1, "sql_query_memory=2MiB")[0]
	c.must("CREATE TABLE wide (k int PRIMARY KEY, v int)")
	c.must("INSERT INTO wide (k, v) SELECT n, n FROM generate_series(1, 40000) n")
	const text = "SELECT count(*), sum(w.v), max(length(s.pad)) FROM wide w JOIN " +
		"(SELECT 10 * n AS k, repeat('x', 150) || n AS pad FROM generate_series(1, 4000) n) s ON s.k = w.k"
	c.Engine().SQL().Moves = distributed.MoveNone
	if got := c.must(text); got != "4000 | 80020000 | 154" {
		t.Errorf("got %s", got)
	}
	plan := c.must("EXPLAIN ANALYZE " + text)
	scanned := regexp.MustCompile(`Scan ks.wide .*\[(\d+) rows`).FindStringSubmatch(plan)
	if n, _ := strconv.Atoi(scanned[1]); n > 25000 || strings.Contains(plan, "spilled: 0 KiB") {
		t.Errorf("the table was not narrowed by a spilled side:\n%s", plan)
	}
}
