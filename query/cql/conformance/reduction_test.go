package conformance

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/node"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
	"github.com/nodedb/nodedb/vnodes/types"
)

// lossyCluster writes to only one replica, and counts the bytes of the pages that it reads.
type lossyCluster struct {
	exec.Cluster
	nodes   []*node.Node
	replica int
	bytes   atomic.Int64
}

func (l *lossyCluster) Write(_ context.Context, r *coordinator.WriteRequest, done func(error)) {
	w, from := &r.Writes[0], l.nodes[0].Engine().SQL()
	view := from.Cluster.View()
	place, _, _ := view.PlacementOf(w.Table)
	to := place.Replicas(w.Mutation.Token, w.Mutation.Key).Old[l.replica]
	if to.ID == from.Self {
		from = l.nodes[1].Engine().SQL()
	}
	m := message.WriteMessage{Fence: message.Fence{Ring: view.Ring.Epoch(), Needs: view.Epoch}}
	m.Mutations = [][]byte{w.Mutation.Append(nil)}
	m.Encode(func(body []byte) {
		from.Transport.Send(&rpc.Call{To: from.Cluster.Peer(to), Verb: rpc.VerbWrite, Body: body, Timeout: time.Minute,
			Done: func(_ []byte, err error) { done(err) }})
	})
}

func (l *lossyCluster) Read(ctx context.Context, r *coordinator.ReadRequest, done func([]byte, error)) {
	l.Cluster.Read(ctx, r, func(page []byte, err error) {
		l.bytes.Add(int64(len(page)))
		done(page, err)
	})
}

// onLossyCluster returns a function that runs a statement through a lossyCluster on the first node.
func (c *comparison) onLossyCluster() (*lossyCluster, func(statement string)) {
	l := &lossyCluster{Cluster: c.nodes[0].Engine().SQL().Cluster.(exec.Cluster), nodes: c.nodes}
	var o query.Options
	o.Exec.Guardrails = new(config.Default().Guardrails)
	engine := query.NewEngine(l, o)
	return l, func(statement string) {
		p := &query.Params{Level: consistency.Quorum, Timestamp: query.NoTimestamp}
		session := &query.Session{Keyspace: "d", Internal: true}
		if _, err := engine.Query(c.t.Context(), session, statement, p); err != nil {
			c.t.Fatalf("%s: %v", statement, err)
		}
	}
}

func oneOf(mix *rand.Rand, list ...string) string { return list[mix.IntN(len(list))] }

// differingWrite returns a write to the table @. Most change one cell, so rows match only after a merge.
func differingWrite(mix *rand.Rand, statics bool, timestamp int64) string {
	k, n := fmt.Sprint(" WHERE k = ", mix.IntN(12)), mix.IntN(3)
	at := fmt.Sprintf("%s AND c = %d AND e = %d", k, mix.IntN(3), mix.IntN(3))
	using := fmt.Sprint(" USING TIMESTAMP ", timestamp)
	update := "UPDATE @" + using + oneOf(mix, "", "", " AND TTL 5000") + " SET "
	switch kind := mix.IntN(16); {
	case kind == 0:
		return "DELETE FROM @" + using + oneOf(mix, at, at, k+" AND c > 1", k)
	case kind == 1 && statics:
		return update + oneOf(mix, fmt.Sprint("s = ", n), "s = null", "unused = 1") +
			fmt.Sprint(" WHERE k = ", mix.IntN(16))
	}
	return update + oneOf(mix, fmt.Sprint("a = ", n), fmt.Sprint("a = ", n), "a = null", fmt.Sprint("secret = ", n),
		fmt.Sprint("b = ", []int64{1, math.MaxInt64, math.MinInt64}[n]), fmt.Sprintf("a = %d, b = 1", n),
		"f = "+oneOf(mix, "1e16", "-1e16", "0.1"), "x = "+oneOf(mix, "1.0", "1.00", "-7e3"),
		fmt.Sprintf("m[%d] = '%s'", n, oneOf(mix, "", "v")), "pad = '"+strings.Repeat("p", 2100)+"'") + at
}

func differingQuery(mix *rand.Rand, statics bool) string {
	list := oneOf(mix, "*", "a", "k, c, e", "secret, writetime(b), m", "JSON f")
	group := ""
	if mix.IntN(2) == 0 {
		list = oneOf(mix, "count(*)", "k, a, count(a), sum(b), avg(b)", "min(x), max(x), sum(x), avg(x)",
			"sum(f), count(*)", "sum(secret), max(secret)", "secret, max(c), min(k), count(m)")
		group = oneOf(mix, "", "", " GROUP BY k", " GROUP BY k, c")
	}
	terms := []string{oneOf(mix, "", "", "", fmt.Sprint("k = ", mix.IntN(12)), "k IN (1, 2, 3, 13)"),
		oneOf(mix, "", "", "", "a = 1", "a > 0 AND b = 1", "a IN (0, 2)", "a != 1", "e = 1", "m[1] = ''",
			"m CONTAINS KEY 2", "b < toUnixTimestamp(now())")}
	if statics && list != "*" {
		list += oneOf(mix, "", ", s, e")
		terms = append(terms, oneOf(mix, "", "", "s > 0"))
	}
	if statics && mix.IntN(20) == 0 {
		return "SELECT DISTINCT k FROM @" + oneOf(mix, "", " WHERE s > 0 ALLOW FILTERING")
	}
	where := strings.Join(slices.DeleteFunc(terms, func(s string) bool { return s == "" }), " AND ")
	if where != "" {
		where = " WHERE " + where
	}
	if group != "" || !strings.Contains(list, "(") {
		group += oneOf(mix, "", "", " PER PARTITION LIMIT 2")
	}
	return "SELECT " + list + " FROM @" + where + group + oneOf(mix, "", "", " LIMIT 5") + " ALLOW FILTERING"
}

// differingReplicas compares a table whose replicas miss writes with a twin whose replicas don't, and which is read
// without shortcuts.
func (c *comparison) differingReplicas(statics bool) {
	lossy, writeOne := c.onLossyCluster()
	on := func(table, statement string) string { return strings.Replace(statement, "@", table, 1) }
	both := func(statement string) { c.must(on("lossy", statement)); c.must(on("twin", statement)) }
	columns := "k int, c int, e int, a int, b bigint, f double, x decimal, m map<int, text>, pad text, "
	if statics {
		columns += "s int static, unused int static, "
	}
	both("CREATE TABLE @ (" + columns + "secret int MASKED WITH mask_replace(7), PRIMARY KEY (k, c, e))")
	mix, began := rand.New(rand.NewPCG(c.seed, 4)), time.Now()
	check := func(s trial) {
		slow := s
		s.Statement, slow.Statement = on("lossy", s.Statement), on("twin", s.Statement)
		want := c.without(fault.Shortcuts, slow)
		for s.node = range c.nodes { // one of them is no replica, and the first meets the differences
			s.node = (s.node + slow.node) % len(c.nodes)
			got, err := c.ask(&s)
			if sqlstate.Of(err) == sqlstate.NumericValueOutOfRange { // a sum may overflow, and then does in both
				got, err = []string{"error " + err.Error()}, nil
			}
			if err != nil || !slices.Equal(got, want) {
				c.t.Fatalf("seed %d: %+v: %v\nfast %.600s\nslow %.600s",
					c.seed, s, err, fmt.Sprint(got), fmt.Sprint(want))
			}
		}
	}
	for step := range int64(480) {
		write := differingWrite(mix, statics, began.UnixMicro()+step)
		c.must(on("twin", write))
		lossy.replica = mix.IntN(2)
		if writeOne(on("lossy", write)); step%3 != 0 {
			continue
		}
		s := trial{level: consistency.Quorum, node: mix.IntN(3), role: oneOf(mix, "", "reader")}
		s.Statement = differingQuery(mix, statics)
		if step%12 == 0 {
			s.Statement = fmt.Sprintf("SELECT * FROM @ WHERE k = %d AND a = %d ALLOW FILTERING", mix.IntN(12), mix.IntN(3))
		}
		s.Options = fmt.Sprintf("page=%s now=%d", oneOf(mix, "4", "20", "5000"), began.Unix()+10000*mix.Int64N(2))
		check(s)
	}
	// A filter repairs the rows that it rejects, too.
	writeOne(on("lossy", "UPDATE @ SET a = 8 WHERE k = 99 AND c = 0 AND e = 0"))
	c.must(on("twin", "UPDATE @ SET a = 8 WHERE k = 99 AND c = 0 AND e = 0"))
	check(trial{Step: Step{Statement: "SELECT * FROM @ WHERE k = 99 AND a = 7 ALLOW FILTERING"}, level: consistency.Quorum})
	check(trial{Step: Step{Statement: "SELECT * FROM @ WHERE k = 99"}, level: consistency.One})
	// A narrow read repairs whole rows.
	check(trial{Step: Step{Statement: "SELECT count(a) FROM @"}, level: consistency.Quorum})
	check(trial{Step: Step{Statement: "SELECT * FROM @"}, level: consistency.One})
	both("ALTER TABLE @ DROP pad")
	check(trial{Step: Step{Statement: "SELECT count(*) FROM @"}, level: consistency.Quorum})
	check(trial{Step: Step{Statement: "SELECT a FROM @"}, level: consistency.Quorum})
	both("DROP TABLE @")
}

func TestCostOfNarrowQueriesAndSmallScans(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c := &comparison{t: t, nodes: startCluster(t, 4, func(c *config.Config) { c.NumTokens = 48 })}
	t.Run("bytes", func(t *testing.T) { c.t = t; c.narrowBytes() })
	t.Run("SQL", func(t *testing.T) { c.t = t; c.smallSQLScans() })
	t.Run("vectors", func(t *testing.T) { c.t = t; c.filteredSearch() })
	t.Run("pages", func(t *testing.T) { c.t = t; c.pagesOfTheRing() })
	t.Run("views", func(t *testing.T) { c.t = t; c.viewInRounds() })
}

// viewInRounds checks that the parts of a view are read in a round, also if their replicas differ.
func (c *comparison) viewInRounds() {
	defer fault.ScanRounds.Reset()
	c.must("CREATE TABLE base (k int PRIMARY KEY, n int)")
	c.must("CREATE MATERIALIZED VIEW by_n AS SELECT * FROM base WHERE n IS NOT NULL AND k IS NOT NULL PRIMARY KEY (n, k)")
	c.must("INSERT INTO base (k, n) SELECT g, 1 FROM generate_series(0, 59) g")
	_, writeOne := c.onLossyCluster()
	for k, rest := range []string{"", " WHERE n = 1", " WHERE n = 1 ORDER BY k DESC"} {
		writeOne(fmt.Sprint("DELETE FROM base WHERE k = ", k))
		fault.ScanRounds.Reset()
		fault.ScanRounds.Switch(true)
		s := trial{Step: Step{Statement: "SELECT k FROM by_n" + rest, Options: "page=7"}, level: consistency.Quorum}
		got, err := c.ask(&s)
		rounds := fault.ScanRounds.Taken()
		want := c.without(fault.Shortcuts, s)
		if err != nil || rounds == 0 || len(got) != 59-k || !slices.Equal(got, want) {
			c.t.Errorf("%s: %v in %d rounds (%v), want %v", s.Statement, got, rounds, err, want)
		}
	}
}

// filteredSearch checks that joined runs don't make a vector search with a rare filter ask again.
func (c *comparison) filteredSearch() {
	defer fault.ScanRounds.Reset()
	c.must("CREATE TABLE near (k int PRIMARY KEY, n int, v vector<float, 2>)")
	c.must("CREATE INDEX ON near (v) USING 'sai' WITH OPTIONS = {'similarity_function': 'euclidean'}")
	for k := range 200 {
		c.must(fmt.Sprintf("INSERT INTO near (k, n, v) VALUES (%d, %d, [1, %[1]d])", k, k%50))
	}
	const search = "SELECT * FROM near WHERE n = 20 ORDER BY v ANN OF [1, 0] LIMIT 2 ALLOW FILTERING"
	cluster, run := c.onLossyCluster()
	s, answers, bytes := trial{Step: Step{Statement: search}, level: consistency.One}, [2][]string{}, [2]int64{}
	for i := range bytes {
		fault.ScanRounds.Switch(i == 1)
		run(search)
		bytes[i], answers[i] = cluster.bytes.Swap(0), c.without(nil, s)
	}
	if bytes[1] > bytes[0] || len(answers[1]) != 2 || !slices.Equal(answers[0], answers[1]) {
		c.t.Errorf("by runs and in rounds, the search gives %v from %v bytes", answers, bytes)
	}
}

// pagesOfTheRing checks that ReadPages visits each partition once and in order, with pages of any size.
func (c *comparison) pagesOfTheRing() {
	c.must("CREATE TABLE visited (k int PRIMARY KEY)")
	c.must("INSERT INTO visited (k) SELECT g FROM generate_series(1, 300) g")
	x := c.nodes[0].Engine().Executor()
	table, _ := x.Catalog().Table("d", "visited")
	for _, size := range []int{0, 1, 1000} {
		var tokens []vnodes.Token
		visit := func(page []byte) (*row.Position, error) {
			var r row.PageReader
			for r.Reset(page); ; {
				if event, err := r.Next(); event == row.PageEnd {
					return r.Stop(), err
				} else if event == row.PageRow {
					tokens = append(tokens, r.Token)
				}
			}
		}
		err := x.ReadPages(c.t.Context(), consistency.Quorum, table, storeapi.ReadSpec{ByteLimit: size}, visit)
		if err != nil || len(tokens) != 300 || !slices.IsSorted(tokens) || len(slices.Compact(tokens)) != 300 {
			c.t.Errorf("pages of %d bytes give %d rows (%v), want 300 in order", size, len(tokens), err)
		}
	}
}

// narrowBytes reads at QUORUM a partition of which the coordinator is no replica.
func (c *comparison) narrowBytes() {
	c.must("CREATE TABLE t (k int, c int, n int, photo text, PRIMARY KEY (k, c))")
	cluster, run := c.onLossyCluster()
	first, k := c.nodes[0].Engine().SQL(), int32(0)
	place, _, _ := first.Cluster.View().Placement("d")
	for place.Replicas(vnodes.PartitionToken(types.AppendInt32(nil, k)), nil).Contains(first.Self) {
		k++
	}
	for i := range 100 {
		c.must(fmt.Sprintf("INSERT INTO t (k, c, n, photo) VALUES (%d, %d, %[2]d, '%s')",
			k, i, strings.Repeat("p", 3000)))
	}
	for statement, most := range map[string]int64{
		"SELECT n FROM t": 5000, "SELECT sum(n), count(*) FROM t": 200,
		"SELECT * FROM t WHERE n = 7 ALLOW FILTERING":         3200,
		fmt.Sprint("SELECT n FROM t WHERE c = 1 AND k = ", k): 100,
		fmt.Sprint("SELECT max(n) FROM t WHERE k = ", k):      200,
	} {
		cluster.bytes.Store(0)
		if run(statement); cluster.bytes.Load() > most {
			c.t.Errorf("%s: the pages have %d bytes, want at most %d", statement, cluster.bytes.Load(), most)
		}
	}
}

// smallSQLScans checks that SQL reads a table in rounds while it is small, in a snapshot too, and by tasks afterwards.
func (c *comparison) smallSQLScans() {
	defer fault.ScanRounds.Reset()
	count := func(table string, rows int) (rounds int64) {
		fault.ScanRounds.Reset()
		fault.ScanRounds.Switch(true)
		step := Step{Statement: "SELECT count(*) FROM " + table + " x"}
		got, err := c.ask(&trial{Step: step, level: consistency.Quorum})
		if want := fmt.Sprintf("0x%016x", rows); err != nil || !slices.Equal(got, []string{want}) {
			c.t.Errorf("%s has %v rows (%v), want %s", table, got, err, want)
		}
		return fault.ScanRounds.Taken()
	}
	c.must("CREATE TABLE plain (k int PRIMARY KEY)")
	c.must("CREATE TABLE pinned (k int PRIMARY KEY) WITH transactional_mode = 'full'")
	for _, table := range []string{"plain", "pinned"} {
		c.must("INSERT INTO " + table + " (k) SELECT g FROM generate_series(1, 20) g")
		if rounds := count(table, 20); rounds < 1 || rounds > 3 {
			c.t.Errorf("%s was read in %d rounds", table, rounds)
		}
	}
	c.must("INSERT INTO plain (k) SELECT g FROM generate_series(21, 3200) g")
	if count("plain", 3200); count("plain", 3200) > 0 {
		c.t.Error("a large table is read by the coordinator again")
	}
}
