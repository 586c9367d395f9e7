package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/gossip/rpc/simnet"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/vnodes/base/limits"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// hotShape has many sessions work on few partitions,
// through nodes on which any second request for a partition joins a line.
func hotShape(r *rand.Rand, c *conf) {
	if r.IntN(2) == 0 {
		onlyReads(c)
	}
	c.loads, c.reread = []string{"crowd", "counters"}, true
	if r.IntN(2) == 0 { // beside the other workload, increments seldom meet
		c.loads = []string{"counters"}
	}
	c.nodes, c.sessions, c.hotThreshold = 3+r.IntN(2), 24, 1
	c.think, c.busy = 100*time.Millisecond, c.busy/3
	c.net.MaxDelay = 40 * time.Millisecond // requests overlap, although sessions think for long
}

func hotFaults(r *rand.Rand, c *conf) []*fault {
	return append(oneByOne(r, c, func() *fault { return anyFault(r, c) }), mildLoss(r, c))
}

// atOnce sends statements through one node without waiting for their answers.
func atOnce(c *client, statements []history.Statement) []history.Result {
	results := make([]history.Result, len(statements))
	var all sync.WaitGroup
	for i := range statements {
		all.Go(func() { results[i] = c.Run(context.Background(), &statements[i]) })
		time.Sleep(time.Nanosecond) // they arrive in order
	}
	all.Wait()
	return results
}

// burst sends n statements through the first machine at once.
func (s story) burst(n int, statement func(i int) (consistency.Level, string)) []history.Result {
	statements := make([]history.Statement, n)
	for i := range statements {
		statements[i].Level, statements[i].CQL = statement(i)
	}
	return atOnce(&client{m: s.machines[0]}, statements)
}

// mustBurst is burst at QUORUM, for statements that succeed. The format refers to a statement's number as %[1]d.
func (s story) mustBurst(n int, format string) []history.Result {
	s.t.Helper()
	results := s.burst(n, func(i int) (consistency.Level, string) { return consistency.Quorum, fmt.Sprintf(format, i) })
	for _, r := range results {
		if r.Err != nil {
			s.t.Fatalf("%s: %v", format, r.Err)
		}
	}
	return results
}

// messages counts, by receiver, the reads, writes and increments that nodes get from other nodes while f runs.
func (w *world) messages(f func()) (byNode map[string]int, sum int) {
	byNode = map[string]int{}
	w.mu.Lock()
	w.mu.follow = func(d simnet.Delivery) {
		if !d.Response && slices.Contains([]rpc.Verb{rpc.VerbRead, rpc.VerbWrite, rpc.VerbCount}, d.Verb) {
			byNode[strings.Split(d.To, ":")[0]]++
			sum++
		}
	}
	w.mu.Unlock()
	f()
	time.Sleep(100 * time.Millisecond) // for the replicas that the level does not wait for
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.follow = nil
	return byNode, sum
}

// wantFewMessages checks that a burst of 100 statements travels in a few groups.
func (s story) wantFewMessages(format string) (results []history.Result) {
	s.t.Helper()
	if _, sum := s.messages(func() { results = s.mustBurst(100, format) }); sum > 16 {
		s.t.Errorf("%s: %d messages for 100 statements", format, sum)
	}
	return results
}

func TestHotRequestsTravelInGroups(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tell(t, 3, 1<<20, func(s story) {
		s.play(`
			CREATE TABLE check.h (p int, c int, s int STATIC, v int, b text, PRIMARY KEY (p, c))
			CREATE TABLE check.n (p int, c int, total counter STATIC, n counter, PRIMARY KEY (p, c))`)
		s.wantFewMessages("UPDATE check.h SET s = %[1]d, v = %[1]d WHERE p = 1 AND c = %[1]d")
		s.play("DELETE FROM check.h WHERE p = 1 AND c >= 50 AND c < 60")
		for i, r := range s.wantFewMessages("SELECT s, v FROM check.h WHERE p = 1 AND c = %[1]d") {
			want := []string{fmt.Sprint("99|", i)}
			if i/10 == 5 {
				want = nil
			}
			if !slices.Equal(r.Rows, want) {
				t.Errorf("row %d is %q, want %q", i, r.Rows, want)
			}
		}
		for i, r := range s.wantFewMessages("SELECT v, (int)%[1]d FROM check.h WHERE p = 1 ORDER BY c DESC LIMIT 2") {
			if want := []string{fmt.Sprint("99|", i), fmt.Sprint("98|", i)}; !slices.Equal(r.Rows, want) {
				t.Errorf("the last rows are %q, want %q", r.Rows, want)
			}
		}

		s.wantFewMessages("UPDATE check.n SET total = total - 1, n = n + %[1]d WHERE p = 1 AND c = 0")
		s.play("SELECT total, n FROM check.n WHERE p = 1 => -100|4950")

		s.play("CREATE TABLE check.l (p int, c int, v int, w int, PRIMARY KEY (p, c)) WITH cdc = true")
		s.mustBurst(100, "UPDATE check.l SET v = %[1]d WHERE p = 1 AND c = 0")
		c := &consumer{s: s, table: "check.l", position: "earliest"}
		if c.mustCatchUp(1); len(c.events) != 100 {
			t.Errorf("the change log has %d events of 100 writes", len(c.events))
		}
		c.wantCopy()

		// Together these rows are larger than a page.
		s.mustBurst(12, "UPDATE check.h SET v = %[1]d, b = '"+strings.Repeat("x", 300<<10)+"' WHERE p = 2 AND c = %[1]d")
		for i, r := range s.mustBurst(12, "SELECT v FROM check.h WHERE p = 2 AND c = %[1]d") {
			if !slices.Equal(r.Rows, []string{strconv.Itoa(i)}) {
				t.Errorf("the large row %d is %q", i, r.Rows)
			}
		}
	})
}

func TestHotRequestsKeepTheirOwnOutcomes(t *testing.T) {
	tell(t, 3, 1<<20, func(s story) {
		s.kill(3)
		levels := []consistency.Level{consistency.Quorum, consistency.Quorum, consistency.All}
		for _, format := range []string{"UPDATE check.t SET v = 1 WHERE p = 1 AND c = %d", "SELECT v FROM check.t WHERE p = 1 AND c = %d"} {
			for i, r := range s.burst(30, func(i int) (consistency.Level, string) { return levels[i%3], fmt.Sprintf(format, i) }) {
				if (r.Err != nil) != (levels[i%3] == consistency.All) {
					t.Errorf("%s at %v with a node down: %v", format, levels[i%3], r.Err)
				}
			}
		}

		s.net.SetFaults(simnet.Faults{Drop: 1})
		for i, r := range s.burst(30, func(i int) (consistency.Level, string) {
			return consistency.Quorum, fmt.Sprintf("UPDATE check.t SET v = 2 WHERE p = 1 AND c = %d", i)
		}) {
			if r.Err == nil {
				t.Errorf("write %d is acknowledged, although all messages are lost", i)
			}
		}
	})
}

// The metadata voters are silent, so the table cannot be reopened for an old timestamp. That concerns no other write.
func TestAnOldWriteFailsAlone(t *testing.T) {
	tell(t, 3, 1<<20, func(s story) {
		s.closePast()
		for i := 1; i <= 3; i++ {
			s.net.Deafen(ip(i), rpc.VerbMetaPrepare, rpc.VerbMetaAccept)
		}
		const old = 20
		for i, r := range s.burst(30, func(i int) (consistency.Level, string) {
			cql := fmt.Sprintf("INSERT INTO check.t (p, c) VALUES (1, %d)", i)
			if i == old {
				cql += " USING TIMESTAMP 1"
			}
			return consistency.Quorum, cql
		}) {
			if (r.Err != nil) != (i == old) {
				t.Errorf("write %d: %v", i, r.Err)
			}
		}
	})
}

// A group would get all its clones of a large row at once, outside of any budget.
func TestLargeRowsAreNotShared(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tell(t, 3, 1<<20, func(s story) {
		s.play("CREATE TABLE check.l (p int PRIMARY KEY, v int, b text)")
		s.must(consistency.All, "INSERT INTO check.l (p, v, b) VALUES (0, 1, '"+strings.Repeat("x", limits.LargePage)+"')")
		s.mustBurst(8, "SELECT v, (int)%[1]d FROM check.l WHERE p = 0")
		if shared := s.metric(1, "coordinator_shared_reads_total"); shared > 0 {
			t.Errorf("%d reads shared a large row", shared)
		}
	})
}

func TestHotReportsAscendingKeys(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tell(t, 1, 1<<20, func(s story) {
		s.play(`
			CREATE TABLE check.rising (p int PRIMARY KEY) WITH ordered = true
			CREATE TABLE check.scattered (p int PRIMARY KEY) WITH ordered = true
			CREATE TABLE check.sharded (p int PRIMARY KEY) WITH ordered = {'shards': 4}`)
		random := s.rand("keys")
		for from := 0; from < 2400; from += 40 {
			batch := "BEGIN UNLOGGED BATCH"
			for p := from; p < from+40; p++ {
				batch += fmt.Sprintf(" INSERT INTO check.rising (p) VALUES (%d) INSERT INTO check.sharded (p) VALUES (%[1]d)"+
					" INSERT INTO check.scattered (p) VALUES (%d)", p, random.Int32())
			}
			s.must(consistency.One, batch+" APPLY BATCH")
		}
		got := s.machines[1].alive().running().Hot(s.t.Context(), time.Second, 1).Ascending
		if !slices.Equal(got, []string{"check.rising"}) {
			t.Errorf("the tables with ascending keys are %q", got)
		}
	})
}

func TestHotReportsRelief(t *testing.T) {
	tell(t, 3, 1<<20, func(s story) {
		var sampling sync.WaitGroup
		sampling.Go(func() {
			p := s.machines[1].alive().running().Hot(s.t.Context(), time.Second, 1).Partitions[0]
			if p.Writes != 200 || p.CombinedWrites < 190 || p.Reads != 50 || p.SharedReads < 40 || !p.Grows {
				t.Errorf("the hot partition is %+v", p)
			}
		})
		time.Sleep(100 * time.Millisecond)
		s.mustBurst(200, "INSERT INTO check.t (p, c) VALUES (1, %[1]d)")
		s.mustBurst(50, "SELECT * FROM check.t WHERE p = 1 AND c = %[1]d")
		sampling.Wait()
		_, metrics := s.get(ip(1), "/metrics")
		for _, name := range []string{"shared_reads", "combined_writes"} {
			if name = "\nnodedb_coordinator_" + name + "_total "; !strings.Contains(metrics, name) || strings.Contains(metrics, name+"0\n") {
				t.Errorf("%s counts nothing", name)
			}
		}
	})
}

// hotLoad is a closed loop of sessions on each node.
type hotLoad struct {
	name      string
	statement string // with a partition and a row
	rows      int    // of a partition
	hot       bool   // half of the requests go to one partition
	most      float64
	from      int // sessions a node, from which on most holds
}

const (
	hotRead      = "SELECT v FROM check.t WHERE p = %d AND c = %d"
	hotWrite     = "UPDATE check.t SET v = 1 WHERE p = %d AND c = %d"
	hotIncrement = "UPDATE check.n SET n = n + 1 WHERE p = %d AND c = %d"
)

// spread runs a load, and returns the requests of the busiest node over the mean, and the messages for each request. A
// node's requests are those of its clients, and the messages that its replica gets from other nodes.
func (s story) spread(l hotLoad, sessions int) (busiest, each float64) {
	steps := max(20, 300/sessions)
	byNode, sum := s.messages(func() {
		var all sync.WaitGroup
		for _, m := range s.machines {
			for session := range sessions {
				c, r := &client{m: m}, s.rand(fmt.Sprint(m.i, " ", session))
				all.Go(func() {
					for range steps {
						p := 1 + r.IntN(1e6)
						if l.hot && r.IntN(2) == 0 {
							p = 0
						}
						statement := history.Statement{CQL: fmt.Sprintf(l.statement, p, r.IntN(l.rows)), Level: consistency.Quorum}
						if result := c.Run(s.t.Context(), &statement); result.Err != nil {
							s.t.Errorf("%s: %v", statement.CQL, result.Err)
						}
					}
				})
			}
		}
		all.Wait()
	})
	requests := len(s.machines) * sessions * steps
	for _, m := range s.machines {
		busiest = max(busiest, float64(requests+byNode[ip(m.i)]*len(s.machines))/float64(requests+sum))
	}
	return busiest, float64(sum) / float64(requests)
}

// tellTwelve starts twelve nodes with replication factor 3, whose messages take 0.05 to 0.5 ms.
func tellTwelve(t *testing.T, relief bool, events func(story)) {
	defer runtime.GC()
	synctest.Test(t, func(t *testing.T) {
		shape := func(_ *rand.Rand, c *conf) {
			onlyReads(c)
			c.nodes, c.net.MaxDelay = 12, 500*time.Microsecond
		}
		noFaults := func(*rand.Rand, *conf) []*fault { return nil }
		w := newWorld(scenario{seed: *seed, family: &family{name: "story", faults: noFaults, shape: shape}}, false)
		w.conf.rf, w.conf.sync = 3, "batch"
		w.configure = func(_ *machine, c *config.Config) {
			if c.NumTokens = 16; !relief {
				c.HotPartitionThreshold = 0
			}
		}
		defer func() {
			w.end()
			for _, why := range w.mu.failures {
				t.Error(why)
			}
		}()
		s := story{w, t}
		s.found()
		s.play("CREATE TABLE check.n (p int, c int, n counter, PRIMARY KEY (p, c))")
		events(s)
	})
}

func TestHotPartitionIsSpread(t *testing.T) {
	testscale.Require(t, testscale.CI)
	loads := []hotLoad{
		{name: "reads of 100 rows", statement: hotRead, rows: 100, hot: true, most: 1.5, from: 24},
		{name: "writes", statement: hotWrite, rows: 100, hot: true, most: 2, from: 24},
	}
	reliefs, concurrency := []bool{true}, []int{1, 24}
	if testscale.AtLeast(testscale.Campaign) {
		reliefs, concurrency = append(reliefs, false), []int{1, 4, 8, 16, 64}
		loads = append(loads,
			hotLoad{name: "reads of one row", statement: hotRead, rows: 1, hot: true, most: 1.5, from: 24},
			hotLoad{name: "increments", statement: hotIncrement, rows: 1, hot: true, most: 2, from: 24},
			hotLoad{name: "uniform reads", statement: hotRead, rows: 1, most: 1.5, from: 1},
			hotLoad{name: "uniform writes", statement: hotWrite, rows: 1, most: 1.5, from: 1})
	}
	for _, relief := range reliefs {
		tellTwelve(t, relief, func(s story) {
			s.mustBurst(100, "UPDATE check.t SET v = 0 WHERE p = 0 AND c = %[1]d")
			for _, l := range loads {
				for _, sessions := range concurrency {
					if !testscale.AtLeast(testscale.Campaign) && sessions < l.from || !relief && sessions != 64 {
						continue
					}
					busiest, each := s.spread(l, sessions)
					t.Logf("relief %-5t %-20s %2d sessions a node: the busiest node has %.2f times the mean; %.2f messages a request",
						relief, l.name+",", sessions, busiest, each)
					if relief && sessions >= l.from && busiest > l.most {
						t.Errorf("%s: want at most %.1f", l.name, l.most)
					}
				}
			}
		})
	}
}
