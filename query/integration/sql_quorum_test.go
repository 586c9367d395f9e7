package integration

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/query/sql/distributed"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
	"github.com/nodedb/nodedb/vnodes/types"
)

// replicas are three nodes with two tables of the same rows, t and truth. A test writes to truth, and copies the
// partition to some replicas of t.
type replicas []*sqlClient

func startReplicas(t *testing.T, rows, partitions int) replicas {
	nodes := startSQL(t, 3, 3)
	for _, c := range nodes {
		c.params.HasNow, c.params.NowSeconds = true, time.Now().Unix()
	}
	c := nodes[0]
	c.params.Level, c.params.Timestamp = consistency.All, 1000
	c.fill(rows, partitions)
	c.must("CREATE TABLE truth (k int, c int, v int, s text, shared int STATIC, PRIMARY KEY (k, c))")
	c.must("INSERT INTO truth (k, c, v, s) SELECT n %% %d, n, n %% 7, 's' || n %% 5 FROM generate_series(1, %d) n",
		partitions, rows)
	c.params.Level = consistency.Quorum
	return nodes
}

// count adds up a counter of all nodes.
func (nodes replicas) count(of func(*distributed.Stats) *atomic.Int64) (n int64) {
	for _, c := range nodes {
		n += of(c.Engine().SQL().Stats()).Load()
	}
	return n
}

func agreed(s *distributed.Stats) *atomic.Int64      { return &s.Agreed }
func differed(s *distributed.Stats) *atomic.Int64    { return &s.Differed }
func unconfirmed(s *distributed.Stats) *atomic.Int64 { return &s.Unconfirmed }
func summed(s *distributed.Stats) *atomic.Int64      { return &s.SummedBytes }

// stored returns a partition as one replica has it, as mutations of t.
func (c *sqlClient) stored(table string, k int) (all []row.Mutation) {
	r := c.Engine().SQL()
	view := r.Cluster.View()
	from, _ := view.Catalog.Table(c.session.Keyspace, table)
	to, _ := view.Catalog.Table(c.session.Keyspace, "t")
	key := types.AppendInt32(nil, int32(k))
	spec := storeapi.ReadSpec{Storage: from.Storage, Token: vnodes.PartitionToken(key), Key: key, ByteLimit: 1 << 24}
	page, err := r.Store.Read(c.t.Context(), &spec, nil)
	if err == nil {
		all, _, err = row.PageMutations(to.Storage, page)
	}
	if err != nil {
		c.t.Fatal(err)
	}
	return all
}

// write runs a statement on a partition of truth, and copies the partition to some replicas of t.
func (nodes replicas) write(statement string, k int, to ...int) {
	writer := *nodes[0]
	nodes[0].params.Timestamp++
	writer.params.Level, writer.params.Timestamp = consistency.All, nodes[0].params.Timestamp
	writer.must("%s", statement)
	nodes.deliver(writer.stored("truth", k), to...)
}

// deliver writes to some replicas alone.
func (nodes replicas) deliver(list []row.Mutation, to ...int) {
	var mutations [][]byte
	for _, m := range list {
		mutations = append(mutations, m.Append(nil))
	}
	for _, i := range to {
		sender := nodes[(i+1)%len(nodes)].Engine().SQL()
		view := sender.Cluster.View()
		target, _ := view.Ring.Node(nodes[i].Engine().SQL().Self)
		// A message.WriteMessage: version, needs, ring, clock, repair, mutations.
		body := slices.Concat(packed(1), packed(view.Epoch), packed(view.Ring.Epoch()), packed(0), packed(true),
			packed(mutations))
		done := make(chan error, 1)
		sender.Transport.Send(&rpc.Call{
			To: sender.Cluster.Peer(target), Verb: rpc.VerbWrite, Body: body, Timeout: time.Minute,
			Done: func(_ []byte, err error) { done <- err },
		})
		if err := <-done; err != nil {
			nodes[0].t.Fatal(err)
		}
	}
}

// check compares SQL's scan of t with CQL's scan of truth.
func (c *sqlClient) check(what string) {
	c.t.Helper()
	if got, want := sorted(c.must("SELECT * FROM t x")), sorted(c.must("SELECT * FROM truth")); !slices.Equal(got, want) {
		c.t.Fatalf("%s: %d rows at %s differ from the %d that were written", what, len(got), c.params.Level, len(want))
	}
}

var divergences = []string{
	"INSERT INTO truth (k, c, v) VALUES (%d, %d, 9)",
	"UPDATE truth USING TTL 5 SET s = 'brief' WHERE k = %d AND c = %d",
	"DELETE FROM truth WHERE k = %d AND c = %d",
	"UPDATE truth USING TTL 9 SET shared = %[2]d WHERE k = %[1]d",
	"DELETE v FROM truth WHERE k = %d AND c = %d",
	"DELETE FROM truth WHERE k = %d AND c > %d",
	"DELETE FROM truth WHERE k = %[1]d",
}

// The tables have many short partitions, or one that is longer than two blocks.
func TestQuorumSeesWhatOneReplicaMissed(t *testing.T) {
	testscale.Require(t, testscale.CI)
	for _, size := range [][3]int{{3000, 1500, 84}, {34000, 1, 7}} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			nodes, r := startReplicas(t, size[0], size[1]), rand.New(rand.NewPCG(1, 2))
			nodes[0].check("at first")
			for step := range size[2] {
				n, lacks := size[0]/2+r.IntN(size[0]/2), r.IntN(3)
				k := n%size[1] + step%5/4*size[1] // some partitions are new
				statement := fmt.Sprintf(divergences[step%len(divergences)], k, n)
				asked := nodes[r.IntN(3)]
				if asked.params.Level = consistency.Quorum; step%4 == 3 {
					asked.params.Level = consistency.All
					nodes.write(statement, k, lacks)
				} else {
					nodes.write(statement, k, (lacks+1)%3, (lacks+2)%3)
				}
				for _, c := range nodes {
					c.params.NowSeconds += int64(step % 2)
				}
				asked.check(statement)
			}
			if nodes.count(agreed) == 0 || nodes.count(differed) == 0 {
				t.Errorf("%d blocks agreed, and %d differed", nodes.count(agreed), nodes.count(differed))
			}
		})
	}
}

// A write that reached one replica may be returned or not. Once it was, a quorum has it.
func TestQuorumRepairsWhatItReturns(t *testing.T) {
	nodes := startReplicas(t, 300, 100)
	nodes[0].check("at first")
	shown := 0
	for k := range 12 {
		nodes.write(fmt.Sprintf("UPDATE truth SET v = 99 WHERE k = %d AND c = -1", k), k, k%3)
		text := fmt.Sprintf("SELECT count(*) FROM t x WHERE v = 99 AND k + 0 = %d", k)
		if nodes[k/4].must("%s", text) == "0" {
			continue
		}
		shown++
		want, have := nodes[0].stored("truth", k)[0].Rows[0], 0
		for _, c := range nodes {
			if got := c.stored("t", k)[0].Rows[0]; bytes.Equal(got.Fragment, want.Fragment) {
				have++
			}
		}
		if have < 2 {
			t.Errorf("partition %d: a query returned a row that %d replica has", k, have)
		}
	}
	if shown == 0 {
		t.Error("no query returned a row of one replica")
	}
}

func TestQuorumCostsWhatHasChanged(t *testing.T) {
	testscale.Require(t, testscale.CI)
	nodes := startReplicas(t, 20000, 10000)
	c := nodes[0]
	c.params.Level = consistency.All
	const text = "EXPLAIN ANALYZE SELECT sum(v) FROM t x"
	c.must(text)
	cold := nodes.count(summed)
	if plan := c.must(text); !strings.Contains(plan, " agreed, 0 differed, 0 unconfirmed") || nodes.count(summed) != cold {
		t.Errorf("%d bytes were hashed again:\n%s", nodes.count(summed)-cold, plan)
	}
	nodes.write("DELETE FROM truth WHERE k = 1", 1, 0, 1, 2)
	nodes.write("DELETE FROM truth WHERE k = 2", 2, 1)
	if plan := c.must(text); !strings.Contains(plan, " 1 differed") || !strings.Contains(plan, ": 19996 rows") {
		t.Errorf("after two deletions:\n%s", plan)
	}
	if plan := c.must(text); !strings.Contains(plan, " 0 differed") {
		t.Errorf("the replicas were not repaired:\n%s", plan)
	}
	if again := nodes.count(summed) - cold; again == 0 || again > cold/50 {
		t.Errorf("%d of %d bytes were hashed again for two partitions", again, cold)
	}
}

func TestQuorumHashesLittleOfALongPartition(t *testing.T) {
	testscale.Require(t, testscale.CI)
	nodes := replicas(startSQL(t, 3, 3))
	c := nodes[0]
	c.params.Level = consistency.All
	c.fill(20000, 1)
	for from := 0; from < 3000; from += 200 { // A leaf is read without the partition's other range tombstones.
		var batch strings.Builder
		for i := from; i < from+200; i += 2 {
			fmt.Fprintf(&batch, "DELETE FROM t WHERE k = 0 AND c >= %d AND c < %d;", i, i+1)
		}
		c.must("BEGIN UNLOGGED BATCH %s APPLY BATCH", batch.String())
	}
	const text = "EXPLAIN ANALYZE SELECT sum(v) FROM t x"
	c.must(text)
	cold := nodes.count(summed)
	for _, statement := range []string{
		"INSERT INTO t (k, c, v) VALUES (0, 20001, 1)",
		"DELETE FROM t WHERE k = 0 AND c > 16380 AND c < 16390",
	} {
		before := nodes.count(summed)
		c.must("%s", statement)
		plan := c.must(text)
		if n := nodes.count(summed) - before; n == 0 || n > cold/50 || !strings.Contains(plan, " 0 differed, 0 unconfirmed") {
			t.Errorf("%s: %d of %d bytes were hashed again:\n%s", statement, n, cold, plan)
		}
	}
}

func TestQuorumScanOfAMemoryTableBlamesNoReplica(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c := startSQL(t, 3, 3)[0]
	c.params.Level = consistency.Quorum
	c.must("CREATE TABLE m (k int PRIMARY KEY) WITH memory = true")
	c.must("INSERT INTO m (k) VALUES (1)")
	if plan := c.must("EXPLAIN ANALYZE SELECT sum(k) FROM m x"); !strings.Contains(plan, "1 in scans that cannot use the cache") {
		t.Error(plan)
	}
}

// silencer keeps the requests for sums from some nodes.
type silencer struct {
	rpc.Transport
	fate *atomic.Pointer[func(*rpc.Call) bool] // reports whether it has dealt with the call
}

func (s silencer) Send(c *rpc.Call) {
	if !bytes.Contains(c.Body, []byte("Storage")) || !(*s.fate.Load())(c) {
		s.Transport.Send(c)
	}
}

func TestQuorumWithReplicasThatSendNoSums(t *testing.T) {
	nodes := startReplicas(t, 300, 100)
	var fate atomic.Pointer[func(*rpc.Call) bool]
	for _, c := range nodes {
		c.Engine().SQL().Transport = silencer{c.Engine().SQL().Transport, &fate}
	}
	k := 0
	try := func(what string, confirmed bool, f func(*rpc.Call) bool) {
		fate.Store(&f)
		before := nodes.count(unconfirmed)
		for lacks := range nodes {
			k++
			nodes.write(fmt.Sprintf("DELETE FROM truth WHERE k = %d", k), k, (lacks+1)%3, (lacks+2)%3)
			nodes[0].check(what)
		}
		if got := nodes.count(unconfirmed) - before; (got == 0) != confirmed {
			t.Errorf("%s: %d blocks were unconfirmed", what, got)
		}
	}
	for _, c := range nodes {
		self := c.Engine().SQL().Self
		try("a silent replica", true, func(call *rpc.Call) bool { return call.To.ID == self })
	}
	try("replicas that fail", false, func(call *rpc.Call) bool {
		call.Done(nil, errors.New("refused"))
		return true
	})
	try("older replicas", false, func(call *rpc.Call) bool {
		request := membersOf(t, call.Body)
		delete(request, "Sums")
		call.Body = packed(request)
		return false
	})
	for member, value := range map[string]int{"Ring": 0, "Format": 1} {
		try("replicas with a newer "+member, false, func(call *rpc.Call) bool {
			request := membersOf(t, call.Body)
			sums := membersOf(t, request["Sums"])
			sums[member] = packed(value)
			request["Sums"] = packed(sums)
			call.Body = packed(request)
			return false
		})
	}
}

func TestQuorumReadsItsWrites(t *testing.T) {
	nodes := startReplicas(t, 200, 200)
	var all sync.WaitGroup
	for writer, c := range nodes {
		all.Go(func() {
			for n := range 50 {
				_, written := c.rest(fmt.Sprintf("INSERT INTO t (k, c) VALUES (%d, %d)", n, -1-writer), nil)
				rows, err := nodes[n%3].rest(fmt.Sprintf("SELECT count(*) FROM t x WHERE c = %d", -1-writer), nil)
				if lines(rows) != fmt.Sprint(n+1) {
					t.Errorf("%v of %d rows: %v, %v", rows, n+1, written, err)
				}
			}
		})
	}
	all.Wait()
}

func TestQuorumCountsRowsOfReplicasThatDiffer(t *testing.T) {
	nodes := startReplicas(t, 300, 100)
	for lacks := range nodes {
		nodes.write(fmt.Sprintf("DELETE FROM truth WHERE k = %d", lacks), lacks, (lacks+1)%3, (lacks+2)%3)
	}
	nodes[0].params.Level = consistency.All
	if nodes[0].gives("SELECT count(*) + 0 FROM t x", "291"); nodes.count(differed) == 0 {
		t.Error("no block differed")
	}
}

func TestQuorumKeepsNoFilesForFewRows(t *testing.T) {
	nodes := startReplicas(t, 100, 50)
	nodes[0].check("a small table")
	for _, c := range nodes {
		if files := c.columnFiles(); len(files) > 0 {
			t.Errorf("100 rows have the files %v", files)
		}
	}
}

func TestACancelledQueryLeavesNoBlockUnconfirmed(t *testing.T) {
	nodes := startReplicas(t, 300, 100)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	c, calls := nodes[0], make(chan *rpc.Call, 1000)
	var fate atomic.Pointer[func(*rpc.Call) bool]
	fate.Store(new(func(call *rpc.Call) bool {
		cancel()
		calls <- call
		return true
	}))
	c.Engine().SQL().Transport = silencer{c.Engine().SQL().Transport, &fate}
	if _, err := c.Engine().Query(ctx, &c.session, "SELECT sum(v + 0) FROM t x", &c.params); err == nil {
		t.Fatal("the query was not cancelled")
	}
	if c.stop(); len(calls) == 0 || unconfirmed(c.Engine().SQL().Stats()).Load() > 0 {
		t.Errorf("%d requests for sums, and %d unconfirmed blocks", len(calls), nodes.count(unconfirmed))
	}
}

// Two replicas have each missed the update of another column, and the third is down.
func TestIndexOfSeveralColumnsFindsRowThatNoReplicaHas(t *testing.T) {
	testscale.Require(t, testscale.CI)
	nodes := replicas(startSQL(t, 3, 3))
	c := nodes[0]
	c.must("CREATE SCHEMA app")
	c.session.Keyspace, c.params.Level = "app", consistency.All
	for _, name := range []string{"truth", "t"} {
		c.must("CREATE TABLE %s (k int PRIMARY KEY, a int, b int)", name)
		c.must("CREATE INDEX ON %s (a, b)", name)
	}
	for _, step := range []struct {
		statement string
		to        []int
	}{
		{"INSERT INTO truth (k, a, b) VALUES (1, 0, 0)", []int{0, 1, 2}},
		{"UPDATE truth SET a = 1 WHERE k = 1", []int{0, 2}},
		{"UPDATE truth SET b = 1 WHERE k = 1", []int{1, 2}},
	} {
		c.must("%s", step.statement)
		written := c.stored("truth", 1)
		last := &written[0].Rows[0].Fragment
		*last = row.Shadow(nil, *last, row.View(*last).MaxTimestamp()-1)
		nodes.deliver(written, step.to...)
	}
	nodes[2].stop()
	c.params.Level = consistency.Quorum
	if got := c.must("SELECT k FROM t x WHERE a = 1 AND b = 1"); got != "1" {
		t.Errorf("the index finds %q, want row 1", got)
	}
}

func TestManyValuesOfIndexGoAroundRingOnce(t *testing.T) {
	c := replicas(startSQL(t, 3, 2))[0]
	c.must("CREATE SCHEMA app")
	c.must("ALTER KEYSPACE app WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 2}")
	c.must("CREATE KEYSPACE plain WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 2}")
	var values []string
	for i := range 100 {
		values = append(values, strconv.Itoa(3*i))
	}
	for table, want := range map[string]string{"app.t": "100 rows in 1 page", "plain.t": "300 rows in"} {
		c.must("CREATE TABLE %s (k int PRIMARY KEY, v int)", table)
		c.must("CREATE INDEX ON %s (v)", table)
		c.must("INSERT INTO %s (k, v) SELECT g, g FROM generate_series(0, 299) g", table)
		query := fmt.Sprintf("SELECT sum(k) FROM %s x WHERE v IN (%s)", table, strings.Join(values, ", "))
		if got := c.must("%s", query); got != "14850" {
			t.Errorf("%s: the sum is %s", table, got)
		}
		if plan := c.must("EXPLAIN ANALYZE %s", query); !strings.Contains(plan, want) {
			t.Errorf("want %q in %s", want, plan)
		}
	}
}

// A deleted row is inserted again, and then gets a NULL. One replica misses each of the two writes.
func TestIndexFindsNullThatFollowsDeletion(t *testing.T) {
	testscale.Require(t, testscale.CI)
	nodes := replicas(startSQL(t, 3, 3))
	c := nodes[0]
	c.must("CREATE SCHEMA app")
	c.session.Keyspace, c.params.Level = "app", consistency.All
	for _, name := range []string{"truth", "t"} {
		c.must("CREATE TABLE %s (k int, n int, a int, PRIMARY KEY (k, n))", name)
		c.must("CREATE INDEX ON %s (a)", name)
	}
	c.must("INSERT INTO t (k, n, a) VALUES (1, 1, 0)")
	c.must("DELETE FROM t WHERE k = 1 AND n = 1")
	c.must("INSERT INTO truth (k, n, a) VALUES (1, 1, 5)")
	inserted := c.stored("truth", 1)
	c.must("UPDATE truth SET a = NULL WHERE k = 1 AND n = 1")
	updated := c.stored("truth", 1)
	last := &updated[0].Rows[0].Fragment
	*last = row.Shadow(nil, *last, row.View(*last).MaxTimestamp()-1)
	nodes.deliver(inserted, 0, 2)
	nodes.deliver(updated, 1, 2)
	nodes[2].stop()
	c.params.Level = consistency.Quorum
	if got := c.must("SELECT k FROM t x WHERE a IS NULL"); got != "1" {
		t.Errorf("the index finds %q, want row 1", got)
	}
}
