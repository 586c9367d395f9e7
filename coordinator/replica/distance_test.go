package replica

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

const farApart = 150 * time.Millisecond

// datacenters runs f on datacenters of some size, farApart from each other. Each has up to three replicas.
func datacenters(t *testing.T, count, size int, f func(t *testing.T, c *testCluster)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		nodes, replication := members(count*size), map[string]string{}
		for i := range nodes {
			nodes[i].DC = fmt.Sprint("dc", 1+i/size)
			replication[nodes[i].DC] = fmt.Sprint(min(size, 3))
		}
		c := clusterOf(t, nodes, catalogWith(t, "NetworkTopologyStrategy", replication))
		c.apart = farApart
		f(t, c)
	})
}

// trips returns how many round trips between datacenters f waits for.
func (c *testCluster) trips(f func() error) int {
	c.t.Helper()
	begun := time.Now()
	c.must(f())
	return int(time.Since(begun) / c.apart)
}

// addToRow is addOne as a statement has it: it names its row, and so can share a round.
func (m *testNode) addToRow(level consistency.Level) (wrote int, err error) {
	spec := specOfKey("k")
	spec.Slices = []storeapi.Slice{{Start: []byte{0x40, 1}, End: []byte{0x40, 1, 0}}}
	err = m.txn.Conditional(context.Background(), &txn.ConditionalRequest{
		Serial: consistency.Serial, Level: level, Table: m.c.table, Spec: spec,
		Decide: func(page []byte, stamp int64) (*row.Mutation, error) {
			now, err := valueOf(m.c.t, page)
			wrote = now + 1
			out := mutation("k", 1, strconv.Itoa(wrote), stamp)
			return &out, err
		},
	})
	return wrote, err
}

// contendFor has a client of each node repeat a write, and returns the results of those that succeeded.
func (c *testCluster) contendFor(long time.Duration, write func(*testNode) (int, error)) (wrote []int, failed []error) {
	var mu sync.Mutex
	var clients sync.WaitGroup
	end := time.Now().Add(long)
	for _, m := range c.nodes {
		clients.Go(func() {
			for time.Now().Before(end) {
				n, err := write(m)
				mu.Lock()
				if err == nil {
					wrote = append(wrote, n)
				} else {
					failed = append(failed, err)
				}
				mu.Unlock()
				time.Sleep(time.Millisecond)
			}
		})
	}
	clients.Wait()
	slices.Sort(wrote)
	return wrote, failed
}

func TestContendedLWTsAcrossDatacentersKeepOneClientsRate(t *testing.T) {
	testscale.RequireCIOrRace(t)
	const long = 20 * time.Second
	for _, shape := range [][2]int{{2, 2}, {2, 3}, {2, 5}, {3, 3}} {
		for _, level := range []consistency.Level{consistency.LocalQuorum, consistency.Quorum} {
			datacenters(t, shape[0], shape[1], func(t *testing.T, c *testCluster) {
				add := func(m *testNode) (int, error) { return m.addToRow(level) }
				trips := c.trips(func() error { _, err := add(c.nodes[0]); return err })
				alone := int(long / (time.Duration(trips) * farApart))
				wrote, failed := c.contendFor(long, add)
				t.Logf("%v at %s: %d writes, and %d alone", shape, level, len(wrote), alone)
				if len(failed) > 0 || len(wrote) < alone {
					t.Errorf("%v at %s: %d writes, %d alone; failed: %v", shape, level, len(wrote), alone, failed)
				}
				for i, n := range wrote {
					if n != i+2 {
						t.Fatalf("%v at %s: the writes are %v", shape, level, wrote)
					}
				}
			})
		}
	}
}

// A request that is lost, repeated or left without its answer on the way to a host or back is applied at most once.
func TestSharedRoundsApplyEachWriteOnce(t *testing.T) {
	testscale.RequireCIOrRace(t)
	for seed := range uint64(12) {
		datacenters(t, 2, 3, func(t *testing.T, c *testCluster) {
			random := rand.New(rand.NewPCG(seed, 2)) // c.mu guards it
			sometimes := func(_, _, verb int) bool {
				shares := verb == int(rpc.VerbShareRound) || verb == int(rpc.VerbEvaluate)
				return shares && random.IntN(8) == 0 || seed%2 == 1 && verb == int(rpc.VerbPaxosAccept) && random.IntN(30) == 0
			}
			c.mu.drop, c.mu.mute, c.mu.copy = sometimes, sometimes, sometimes
			wrote, failed := c.contendFor(30*time.Second, func(m *testNode) (int, error) { return m.addToRow(consistency.Overlap) })
			c.mu.Lock()
			c.mu.drop, c.mu.mute, c.mu.copy = nil, nil, nil
			c.mu.Unlock()
			c.settle()
			for _, err := range failed {
				if !errors.As(err, new(*coordinator.Timeout)) {
					t.Errorf("seed %d: %v", seed, err)
				}
			}
			next, err := c.nodes[0].addToRow(consistency.Quorum)
			c.must(err)
			if len(slices.Compact(slices.Clone(wrote))) != len(wrote) || next <= slices.Max(wrote) || next-1 > len(wrote)+len(failed) {
				t.Errorf("seed %d: the row has %d after %d unknown outcomes and the writes %v", seed, next-1, len(failed), wrote)
			}
		})
	}
}

func TestContendedTransactionsAcrossDatacentersDoNotFail(t *testing.T) {
	datacenters(t, 2, 2, func(t *testing.T, c *testCluster) {
		defer c.watchVotes()()
		wrote, failed := c.contendFor(20*time.Second, func(m *testNode) (int, error) {
			r := c.transfer("a", "b")
			r.Level = consistency.LocalQuorum
			return 0, m.transact(r)
		})
		t.Logf("%d transactions", len(wrote))
		if len(failed) > 0 {
			t.Errorf("%d succeeded; failed: %v", len(wrote), failed)
		}
		c.nodes[0].want(-len(wrote), len(wrote))
	})
}

func TestAnOptimisticTransactionLearnsOfAConflictInOneRoundTrip(t *testing.T) {
	datacenters(t, 2, 3, func(t *testing.T, c *testCluster) {
		stale := errors.New("stale")
		r := c.transfer("a", "b")
		r.Stale = func(context.Context) error { return nil }
		r.Evaluate = func(*txn.Transaction) ([]coordinator.Write, error) { return nil, stale }
		begun := time.Now()
		if err := c.nodes[0].transact(r); !errors.Is(err, stale) || time.Since(begun) >= 2*farApart {
			t.Errorf("%v after %v", err, time.Since(begun))
		}
		c.settle()
		if n := c.trips(func() error { _, err := c.nodes[4].read(consistency.Serial, "a"); return err }); n != 1 {
			t.Errorf("a SERIAL read then takes %d round trips", n)
		}
	})
}

// Each client reads, and commits if the value is unchanged, as SQL's transactions do. Most lose, and must not hold up the rest.
func TestOptimisticTransactionsAcrossDatacentersDoNotDelayTheWinner(t *testing.T) {
	const long = 20 * time.Second
	errStale := errors.New("stale")
	datacenters(t, 2, 2, func(t *testing.T, c *testCluster) {
		wrote, failed := c.contendFor(long, func(m *testNode) (int, error) {
			read := func() string { rows, err := m.read(consistency.LocalQuorum, "a"); return fmt.Sprint(rows, err) }
			before := read()
			r := &txn.Request{Level: consistency.LocalQuorum, Reads: c.reads("a")}
			r.Stale = func(context.Context) error {
				if read() != before {
					return errStale
				}
				return nil
			}
			r.Evaluate = func(tx *txn.Transaction) ([]coordinator.Write, error) {
				if rows, _, err := rowsOf(t, tx.Pages[0]); fmt.Sprint(rows, err) != before {
					return nil, errStale
				}
				return []coordinator.Write{c.set("a", c.numbers(tx.Pages)[0]+1, tx.Stamp)}, nil
			}
			return 0, m.transact(r)
		})
		failed = slices.DeleteFunc(failed, func(err error) bool { return errors.Is(err, errStale) })
		// After the first collision, a commit takes two round trips, and a third if its turn is in the other datacenter.
		if want := int((long - 3*time.Second) / (3 * farApart)); len(failed) > 0 || len(wrote) < want {
			t.Errorf("%d commits, want %d; failed: %v", len(wrote), want, failed)
		}
	})
}

func TestEveryQuorumSeesACommitAtOverlap(t *testing.T) {
	datacenters(t, 2, 3, func(t *testing.T, c *testCluster) {
		c.lose(func(_, to, verb int) bool { return to >= 3 && verb == int(rpc.VerbPaxosCommit) })
		if n := c.trips(func() error { _, err := c.nodes[0].addToRow(consistency.Overlap); return err }); n != 2 {
			t.Errorf("it takes %d round trips", n)
		}
		if rows, err := c.nodes[4].read(consistency.Quorum, "k"); err != nil || !slices.Equal(rows, []string{"k/1=1"}) {
			t.Errorf("the other datacenter reads %v, %v", rows, err)
		}
		c.lose(nil)
		_, err := c.nodes[0].addToRow(consistency.All)
		c.must(err)
		c.kill(1)
		if n := c.trips(func() error { _, err := c.nodes[0].addToRow(consistency.Overlap); return err }); n != 3 {
			t.Errorf("with a local replica down it takes %d round trips", n)
		}
	})
}

func TestRequestsThatCanStayLocalDo(t *testing.T) {
	for _, size := range []int{1, 2, 3} {
		datacenters(t, 2, size, func(t *testing.T, c *testCluster) {
			m := c.nodes[0]
			for i := range 300 { // some of the reads explore
				read := func() error { _, err := m.read(consistency.One, fmt.Sprint(i)); return err }
				if n := c.trips(read); n > 0 {
					t.Fatalf("%d nodes each: read %d at ONE crosses the link", size, i)
				}
			}
			if n := c.trips(func() error { return m.batch(consistency.LocalQuorum, "v", 10, "a", "b") }); n > 0 {
				t.Errorf("%d nodes each: a logged batch at LOCAL_QUORUM crosses the link", size)
			}
		})
	}
}

// keyNotOn returns a partition, other than k, of which a node has no replica.
func (c *testCluster) keyNotOn(m *testNode) string {
	for i := 0; ; i++ {
		if stranger, _ := c.stranger(fmt.Sprint(i)); stranger == m {
			return fmt.Sprint(i)
		}
	}
}

func TestABrokenLinkIsAvoided(t *testing.T) {
	bubble(t, 4, 3, func(t *testing.T, c *testCluster) {
		m, _ := c.stranger("k")
		counter := c.keyNotOn(m)
		for _, other := range c.nodes {
			if other == m {
				continue
			}
			cut := func(from, to int) bool { return from == m.index && to == other.index }
			c.lose(func(from, to, _ int) bool { return cut(from, to) })
			c.mu.Lock()
			c.mu.broken = cut
			c.mu.Unlock()
			for name, request := range map[string]func() error{
				"read":    func() error { _, err := m.read(consistency.Quorum, "k"); return err },
				"LWT":     func() error { _, err := m.addToRow(consistency.Quorum); return err },
				"batch":   func() error { return m.batch(consistency.Quorum, "v", 10, "a", "b") },
				"counter": func() error { return m.count(consistency.Quorum, increment(counter, 1, 1)) },
			} {
				for range 20 {
					begun := time.Now()
					if err := request(); err != nil || time.Since(begun) >= 10*time.Millisecond {
						t.Fatalf("cut from node %d: a %s takes %v: %v", other.index, name, time.Since(begun), err)
					}
				}
			}
		}
	})
}
