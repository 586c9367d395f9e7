package sim

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/rpc/simnet"
	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
)

// loggedWriters write a value that no other statement has, and note what they are told.
type loggedWriters struct {
	s     story
	next  atomic.Int64
	mu    sync.Mutex
	acked map[int]int // value: the number of events that it has
}

// The writers' partitions: plain writes go to check.t, LWTs and transactions to check.x.
const loggedPartitions = 6

func (w *loggedWriters) run(random *rand.Rand, until time.Time) {
	for ; time.Now().Before(until); time.Sleep(ms(random, 0, 400)) {
		v, p, c := int(w.next.Add(1)), random.IntN(loggedPartitions), random.IntN(4)
		update := func(table string, p int) string {
			return fmt.Sprintf("UPDATE check.%s SET v = %d WHERE p = %d AND c = %d", table, v, p, c)
		}
		statement, events := history.Statement{Level: consistency.Quorum}, 1
		switch random.IntN(8) {
		case 0:
			statement.CQL, statement.Level = update("t", p), pick(random, consistency.One, consistency.Any)
		case 1:
			statement.CQL, events = "BEGIN BATCH "+update("t", p)+"; "+update("t", p+1)+"; APPLY BATCH", 2
		case 2:
			statement.CQL, events = fmt.Sprintf("DELETE FROM check.t WHERE p = %d AND c > %d", p, c), 0
		case 3, 4:
			statement.CQL = update("x", p) + " IF w = null"
		case 5:
			statement.CQL, events = "BEGIN TRANSACTION "+update("x", p)+"; "+update("x", p+1)+"; COMMIT TRANSACTION", 2
		default:
			statement.CQL = update("t", p)
		}
		if w.s.clients()[random.IntN(3)].Run(w.s.t.Context(), &statement).Err == nil && events > 0 {
			w.mu.Lock()
			w.acked[v] = events
			w.mu.Unlock()
		}
	}
}

// check requires each acknowledged write once, and no write twice. Rounds must be on time, whole and in their order.
func (w *loggedWriters) check(plain, rounds *consumer) {
	t := w.s.t
	seen, count, times := map[[2]int]bool{}, map[int]int{}, map[int]int64{}
	newest := map[int]int64{}
	for _, c := range []*consumer{plain, rounds} {
		for _, e := range c.events {
			if e.Op == "d" {
				continue
			}
			v, p := number(e.After["v"]), number(e.Key["p"])
			if count[v]++; seen[[2]int{v, p}] {
				t.Errorf("the write of %d to partition %d appears twice", v, p)
			}
			if seen[[2]int{v, p}] = true; c == plain {
				continue
			}
			if e.Source.Late || e.Timestamp <= newest[p] || count[v] > 1 && times[v] != e.Source.TsUs {
				t.Errorf("this round is late, out of order or torn: %+v", e)
			}
			newest[p], times[v] = e.Timestamp, e.Source.TsUs
		}
	}
	for v, events := range w.acked {
		if count[v] != events {
			t.Errorf("the acknowledged write of %d has %d events, want %d", v, count[v], events)
		}
	}
	if len(w.acked) < 100 {
		t.Errorf("only %d writes were acknowledged", len(w.acked))
	}
}

func (s story) startLoggedWriters(seed uint64, long time.Duration) (w *loggedWriters, plain, rounds *consumer, wait func()) {
	s.play(`
		ALTER TABLE check.t WITH cdc = {'enabled': true, 'streams': 2} AND history = '1h'
		CREATE TABLE check.x (p int, c int, v int, w int, PRIMARY KEY (p, c)) \
			WITH transactional_mode = 'mixed_reads' AND cdc = {'enabled': true, 'streams': 3} AND history = '1h'`)
	w = &loggedWriters{s: s, acked: map[int]int{}}
	var writing sync.WaitGroup
	until := time.Now().Add(long)
	for client := range uint64(4) {
		writing.Go(func() { w.run(rand.New(rand.NewPCG(seed, client)), until) })
	}
	return w, &consumer{s: s, table: "check.t", position: "earliest"}, &consumer{s: s, table: "check.x", position: "earliest"}, writing.Wait
}

func (w *loggedWriters) finish(begun time.Time, plain, rounds *consumer) {
	ended := time.Now()
	if !w.s.await(quietBound, "quiet", w.s.unquiet) {
		return
	}
	time.Sleep(30 * time.Second) // logged batches and open rounds end
	for _, c := range []*consumer{plain, rounds} {
		c.mustCatchUp(1)
		c.wantCopy()
		for at := begun.Add(time.Second); at.Before(ended); at = at.Add(2 * time.Second) {
			c.wantPast(at)
		}
	}
	w.check(plain, rounds)
}

// Clients write while nodes lose power and messages get lost or late. A consumer resumes on one node after the other.
func TestChangeLogUnderFaults(t *testing.T) {
	testscale.Require(t, testscale.CI)
	const long = 40 * time.Second
	for seed := range testscale.Count[uint64](2, 2, 200) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			tell(t, 3, 1<<20, func(s story) {
				w, plain, rounds, wait := s.startLoggedWriters(seed, long)
				begun := time.Now()
				for random := rand.New(rand.NewPCG(seed, 99)); time.Since(begun) < long; {
					victim := 1 + random.IntN(3)
					s.net.SetFaults(simnet.Faults{Drop: pick(random, 0, 0.02), Duplicate: 0.02, MinDelay: time.Millisecond,
						MaxDelay: pick(random, 2*time.Millisecond, 50*time.Millisecond, 300*time.Millisecond)})
					switch random.IntN(4) {
					case 0:
						s.machines[victim-1].crash(disk.Cut{})
					case 1:
						s.machines[victim-1].crash(disk.Cut{})
						s.machines[victim%3].crash(disk.Cut{})
					case 2:
						s.net.Cut(ip(victim), ip(1+victim%3))
					}
					time.Sleep(ms(random, 100, 6000))
					s.net.HealAll()
					s.net.SetFaults(s.conf.net)
					s.allOn()
					pick(random, plain, rounds).catchUp(victim)
				}
				wait()
				w.finish(begun, plain, rounds)
			})
		})
	}
}

// Unpublished changes go along with their ranges, to a node that joins and from one that leaves.
func TestChangeLogFollowsMoves(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tellTopology(t, "dc1 dc1 dc1 dc1 dc1", 1, "'dc1': 1", func(s topologyStory) {
		s.play("ALTER TABLE check.t ADD w int")
		w, plain, rounds, wait := s.startLoggedWriters(1, 45*time.Second)
		begun := time.Now()
		time.Sleep(2 * time.Second)
		s.start(5, nil)
		s.ok(s.decommission(1, 4))
		wait()
		s.wantGone(4, true)
		w.finish(begun, plain, rounds)
	})
}
