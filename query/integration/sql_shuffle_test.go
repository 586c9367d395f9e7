package integration

import (
	"bytes"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/sql/distributed"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// withShuffles runs a statement with another sql_shuffle_rows.
func (c *sqlClient) withShuffles(rows int, text string) string {
	c.t.Helper()
	r := c.Engine().SQL()
	defer func(before int) { r.ShuffleRows = before }(r.ShuffleRows)
	r.ShuffleRows = rows
	return c.must("%s", text)
}

// shuffles compares a query's rows with those without a shuffle, and its plan with a pattern.
func (c *sqlClient) shuffles(rows int, text, pattern string) {
	c.t.Helper()
	want, got := sorted(c.withShuffles(0, text)), sorted(c.withShuffles(rows, text))
	if !slices.Equal(got, want) {
		c.t.Errorf("%s:\ngot %d rows %.200s\nwant %d rows %.200s", text, len(got), fmt.Sprint(got), len(want), fmt.Sprint(want))
	}
	if plan := c.withShuffles(rows, "EXPLAIN ANALYZE "+text); sizes.Current() == "" && !regexp.MustCompile(pattern).MatchString(plan) {
		c.t.Errorf("%s: want %s in\n%s", text, pattern, plan)
	}
}

// orders has a and b of so many rows, whose x and y are no keys. Half of a's rows have the same heavy value.
func orders(t testing.TB, rows, replicas int, settings ...string) []*sqlClient {
	nodes := startSQL(t, 3, replicas, append(settings, "num_tokens=4")...)
	c := nodes[0]
	c.params.Level = consistency.All
	c.must("CREATE TABLE a PRIMARY KEY (id) AS SELECT n AS id, nullif(n %% %d, 7) AS x, n %% 2 * n AS heavy, "+
		"(n %% 50)::decimal AS d, 'text ' || n %% 1000 AS s FROM generate_series(1, %d) n", rows*3/4, rows)
	c.must("CREATE TABLE b PRIMARY KEY (id) AS SELECT -n AS id, nullif(n - %d, 8) AS y, n %% 5 AS kind, "+
		"(n %% 600) * 1.00 AS d FROM generate_series(1, %d) n", rows/4, rows)
	c.must("CREATE TABLE kinds PRIMARY KEY (id) AS SELECT n AS id, n %% 5 AS kind FROM generate_series(1, 7) n")
	c.params.Level = consistency.One
	return nodes
}

const (
	largeJoin  = "SELECT a.id, b.id, s FROM a JOIN b ON x = y"
	onAllNodes = `(?m)^Shuffle by .*: 3 nodes, 1 stages, [^;]*$`
)

func TestShufflesChangeNoAnswer(t *testing.T) {
	testscale.Require(t, testscale.CI)
	rows, least := bySizes(4800, 240), bySizes(1600, distributed.ShuffleAll)
	nodes := orders(t, rows, 2)
	c := nodes[0]
	for _, text := range []string{
		largeJoin,
		"SELECT count(*) FROM a JOIN b ON a.d = b.d AND a.id > kind",
		"SELECT kinds.id, count(*), sum(x) FROM a JOIN b ON x = y JOIN kinds USING (kind) GROUP BY 1",
		"SELECT a.id, b.id FROM a LEFT JOIN b ON x = y AND kind > 1",
		"SELECT a.id, b.id FROM a RIGHT JOIN b ON x = y WHERE s IS NULL",
		"SELECT a.id, b.id FROM a FULL JOIN b ON x + 1 = y",
		"SELECT count(*), count(a.id) FROM kinds LEFT JOIN a ON kinds.id = x",
		"SELECT a.id, b.id FROM a JOIN b ON x IS NOT DISTINCT FROM y ORDER BY x NULLS FIRST, 1 LIMIT 5",
		"SELECT id FROM a WHERE EXISTS (SELECT 1 FROM b WHERE y = x AND kind = 1 OR y = x AND kind > 1)",
		"SELECT id FROM a WHERE NOT EXISTS (SELECT 1 FROM b WHERE y = x)",
		"SELECT id FROM a WHERE x IN (SELECT y FROM b)",
		"SELECT x, count(*), avg(id), min(s) FROM a GROUP BY x",
		"SELECT x, sum(id) FROM a GROUP BY x HAVING count(*) > 1 ORDER BY 2 DESC LIMIT 3 OFFSET 2",
		"SELECT x, median(id), array_agg(id ORDER BY id) FROM a GROUP BY x",
		"SELECT DISTINCT x, s FROM a",
		"SELECT id, rank() OVER w, sum(id) OVER w FROM a WINDOW w AS (PARTITION BY s ORDER BY id)",
		"SELECT id FROM (SELECT id, row_number() OVER (PARTITION BY x ORDER BY id) n FROM a) WHERE n = 2",
	} {
		c.shuffles(least, text, onAllNodes)
	}
	c.shuffles(least, "SELECT count(*), sum(o.x) FROM a JOIN b ON a.x = y JOIN a o ON o.heavy = -b.id", ", 2 stages")
	if sizes.Current() == "" {
		checkWhatIsShuffled(t, nodes, least)
	}
	dividesByZero := fmt.Sprintf("SELECT count(*) FROM a JOIN b ON x = y AND 1 / (a.id + b.id + %d) > 0", rows/4)
	if _, err := c.rest(dividesByZero, nil); err == nil {
		t.Error("no division by zero without a shuffle")
	}
	c.Engine().SQL().ShuffleRows = least
	c.refuses(dividesByZero, nil, "division by zero")
	c.refuses("SELECT count(*) FROM a JOIN b ON x = 1 / (y - 50)", nil, "division by zero")
	freed(t, nodes)
}

// checkWhatIsShuffled checks that shuffles are left out where they don't pay, and that each node has taken part in some.
func checkWhatIsShuffled(t *testing.T, nodes []*sqlClient, least int) {
	c := nodes[0]
	for _, text := range []string{largeJoin + " LIMIT 1", "SELECT x, array_agg(id) FROM a GROUP BY x", "SELECT kind, count(*) FROM b GROUP BY kind"} {
		if plan := c.withShuffles(least, "EXPLAIN ANALYZE "+text); strings.Contains(plan, "Shuffle") {
			t.Errorf("%s is shuffled:\n%s", text, plan)
		}
	}
	if plan := c.must("EXPLAIN ANALYZE " + largeJoin); strings.Contains(plan, "Shuffle") {
		t.Errorf("a small join is shuffled by default:\n%s", plan)
	}
	for i, n := range nodes {
		if stats := &n.Engine().SQL().ShuffleStats; stats.Parts.Load() == 0 || stats.Bytes.Load() == 0 {
			t.Errorf("node %d has computed %d parts, of %d bytes from others", i, stats.Parts.Load(), stats.Bytes.Load())
		}
	}
}

func TestHeavyKeyIsDivided(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c := orders(t, 4800, 1)[0]
	c.must("CREATE TABLE skewed PRIMARY KEY (id) AS SELECT n AS id, n %% 20 / 19 * n AS x FROM generate_series(1, 16000) n")
	c.shuffles(1600, "SELECT count(*), sum(skewed.id) FROM b JOIN skewed ON x = y", ", 1 heavy")
	c.shuffles(1600, "SELECT count(*), count(y) FROM skewed LEFT JOIN b ON x = y", ", 1 heavy")
	c.shuffles(1600, "SELECT count(*), count(x) FROM b LEFT JOIN skewed ON x = y", ", 0 heavy") // b's rows would be doubled
}

func TestShuffleSpills(t *testing.T) {
	testscale.Require(t, testscale.CI)
	nodes := orders(t, 6000, 1, "sql_query_memory=4MiB", "sql_memory=64MiB")
	text := "SELECT count(*), min(w || kind) FROM (SELECT x, repeat(s, 120) w FROM a) JOIN b ON x = y"
	nodes[0].shuffles(1600, text, `(?m), [1-9]\d* KiB spilled$`)
	freed(t, nodes)
}

// onShuffle calls f once, before the first request of a shuffle that has a member. It returns whether that has happened.
func (c *sqlClient) onShuffle(member string, f func(*rpc.Call)) (happened *atomic.Bool) {
	var once sync.Once
	happened = &atomic.Bool{}
	r := c.Engine().SQL()
	r.Transport = tap{r.Transport, func(call *rpc.Call) {
		request := membersOf(c.t, call.Body)
		value := membersOf(c.t, request["Shuffle"])[member]
		if member == "Into" {
			value = membersOf(c.t, request["Task"])[member]
		}
		if len(value) > 1 {
			once.Do(func() { f(call); happened.Store(true) })
		}
	}}
	return happened
}

func TestShuffleRunsAgainWithoutLostNode(t *testing.T) {
	testscale.Require(t, testscale.CI)
	for _, step := range []string{"Into", "Seal", "Part", "Read"} {
		t.Run(step, func(t *testing.T) {
			nodes := orders(t, 1200, 2)
			c := nodes[0]
			want := sorted(c.must(largeJoin))
			lost := c.onShuffle(step, func(*rpc.Call) { nodes[2].Engine().SQL().Close() })
			if got := sorted(c.withShuffles(200, largeJoin)); !slices.Equal(got, want) || !lost.Load() {
				t.Errorf("%d rows of %d; a node was lost: %v", len(got), len(want), lost.Load())
			}
			if stats := &c.Engine().SQL().ShuffleStats; stats.Failed.Load() != 1 || stats.Done.Load() != 1 {
				t.Errorf("%d attempts failed and %d succeeded", stats.Failed.Load(), stats.Done.Load())
			}
			freed(t, nodes)
		})
	}
}

func TestRowsOfShuffleOutliveTheOtherNodes(t *testing.T) {
	testscale.Require(t, testscale.CI)
	nodes := orders(t, 1200, 1)
	c := nodes[0]
	want := sorted(c.must(largeJoin))
	c.Engine().SQL().ShuffleRows, c.params.PageSize = 200, 100
	first, err := c.page(largeJoin, nil)
	if err != nil || c.Engine().SQL().ShuffleStats.Done.Load() != 1 {
		t.Fatalf("no shuffle: %v", err)
	}
	freed(t, nodes[1:])
	nodes[1].stop()
	nodes[2].stop()
	rest, err := c.rest(largeJoin, first.PageState)
	if got := sorted(lines(append(cells(first), rest...))); err != nil || !slices.Equal(got, want) {
		t.Errorf("%d rows of %d, %v", len(got), len(want), err)
	}
}

// A task whose answer is lost is repeated elsewhere, although its rows were kept.
func TestShuffleNoticesDoubledRows(t *testing.T) {
	c := orders(t, 1200, 2)[0]
	want := sorted(c.must(largeJoin))
	direct := c.Engine().SQL().Transport
	c.onShuffle("Into", func(call *rpc.Call) { _ = ask(direct, *call, slices.Clone(call.Body)) }) // Failed tells whether it came
	got := sorted(c.withShuffles(200, largeJoin))
	if failed := c.Engine().SQL().ShuffleStats.Failed.Load(); !slices.Equal(got, want) || failed != 1 {
		t.Errorf("%d rows of %d after %d failed attempts", len(got), len(want), failed)
	}
}

func TestNodesThatKnowNoShuffles(t *testing.T) {
	c := orders(t, 1200, 1)[0]
	r := c.Engine().SQL()
	direct := r.Transport
	for older, pattern := range map[int]string{1: ": 2 nodes", 2: `Join .* on this node`} {
		var nodes []rpc.Peer
		for _, n := range r.Cluster.View().Ring.Nodes() {
			if n.ID != r.Self && len(nodes) < older {
				nodes = append(nodes, r.Cluster.Peer(n))
			}
		}
		r.Transport = tap{direct, func(call *rpc.Call) { // as a node reads it that has no such member
			if request := membersOf(t, call.Body); slices.Contains(nodes, call.To) {
				delete(request, "Shuffle")
				call.Body = packed(request)
			}
		}}
		c.shuffles(200, largeJoin, pattern)
	}
}

func TestCancelledShuffleIsFreed(t *testing.T) {
	nodes := orders(t, 1200, 1)
	c := nodes[0]
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var held int64
	c.onShuffle("Part", func(*rpc.Call) { held = nodes[1].Engine().SQL().Pool.Used(); cancel() })
	c.Engine().SQL().ShuffleRows = 200
	_, err := c.Engine().Query(ctx, &query.Session{Keyspace: "ks", Internal: true}, largeJoin, &c.params)
	if err == nil || held == 0 {
		t.Errorf("error %v, after another node held %d bytes", err, held)
	}
	freed(t, nodes)
}

// TestMalformedShuffleRequests changes each byte of real requests. The node has to answer, and not by a panic.
func TestMalformedShuffleRequests(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c := startSQL(t, 2, 1, "num_tokens=4")[0]
	c.fill(200, 50)
	r := c.Engine().SQL()
	direct, seen := r.Transport, sync.Map{}
	r.Transport = tap{direct, func(call *rpc.Call) {
		for _, member := range []string{"Seal", "Read", "Part"} {
			value := membersOf(t, membersOf(t, call.Body)["Shuffle"])[member]
			if len(value) <= 1 {
				continue
			}
			if _, again := seen.LoadOrStore(member, true); again {
				return
			}
			for at, from := 0, bytes.Index(call.Body, value); at < len(value); at++ {
				changed := slices.Clone(call.Body)
				changed[from+at] ^= 5
				if err := ask(direct, *call, changed); err != nil && strings.Contains(err.Error(), "internal error") {
					t.Errorf("byte %d of %s: %v", at, member, err)
				}
			}
		}
	}}
	for range 3 { // a changed request may fail an attempt before its next step
		c.shuffles(distributed.ShuffleAll, "SELECT count(*) FROM t a JOIN t b ON a.c = b.v", "Shuffle")
	}
	if _, ok := seen.Load("Part"); !ok {
		t.Error("no part was sent")
	}
}
