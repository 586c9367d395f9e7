package replica

import (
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

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

func specOfKey(k string) storeapi.ReadSpec {
	return storeapi.ReadSpec{Storage: testStorage, Token: vnodes.PartitionToken([]byte(k)), Key: []byte(k), Now: 1}
}

func (c *testCluster) reads(keys ...string) (list []txn.Read) {
	for _, k := range keys {
		list = append(list, txn.Read{Table: c.table, Spec: specOfKey(k)})
	}
	return list
}

func (c *testCluster) set(k string, value int, stamp int64) coordinator.Write {
	return coordinator.Write{Table: c.table, Mutation: mutation(k, 1, strconv.Itoa(value), stamp)}
}

func (c *testCluster) numbers(pages [][]byte) (list []int) {
	for _, page := range pages {
		n, err := valueOf(c.t, page)
		if err != nil {
			c.t.Error(err)
		}
		list = append(list, n)
	}
	return list
}

// transfer moves 1 from one partition to another.
func (c *testCluster) transfer(from, to string) *txn.Request {
	return &txn.Request{Level: consistency.Quorum, Reads: c.reads(from, to),
		Evaluate: func(tx *txn.Transaction) ([]coordinator.Write, error) {
			n := c.numbers(tx.Pages)
			return []coordinator.Write{c.set(from, n[0]-1, tx.Stamp), c.set(to, n[1]+1, tx.Stamp)}, nil
		}}
}

// once has something happen during the first evaluation of a request.
func once(r *txn.Request, happen func()) *txn.Request {
	evaluate, first := r.Evaluate, sync.OnceFunc(happen)
	r.Evaluate = func(tx *txn.Transaction) ([]coordinator.Write, error) {
		first()
		return evaluate(tx)
	}
	return r
}

func (m *testNode) transact(r *txn.Request) error {
	return m.txn.Transact(context.Background(), r)
}

func (c *testCluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// wantAt reads the partitions a and b at a level.
func (m *testNode) wantAt(level consistency.Level, a, b int) {
	m.c.t.Helper()
	for i, k := range []string{"a", "b"} {
		rows, err := m.read(level, k)
		want := []int{a, b}[i]
		if err != nil || !slices.Equal(rows, []string{fmt.Sprintf("%s/1=%d", k, want)}) && (want != 0 || len(rows) > 0) {
			m.c.t.Errorf("node %d reads %v, %v at %s; want %d", m.index, rows, err, level, want)
		}
	}
}

func (m *testNode) want(a, b int) {
	m.c.t.Helper()
	m.wantAt(consistency.Serial, a, b)
}

// markers counts those of all nodes, once the coordinators have had time to drop them.
func (c *testCluster) markers() (n int) {
	c.settle()
	time.Sleep(time.Second)
	c.settle()
	for _, m := range c.nodes {
		c.must(m.store.ScanSystemFrom(storeapi.TableEntries, "", func(name string, _ []byte) bool {
			if strings.HasSuffix(name, markerEntry) {
				n++
			}
			return true
		}))
	}
	return n
}

func TestTransactionTakesThreeRoundTrips(t *testing.T) {
	bubble(t, 5, 3, func(t *testing.T, c *testCluster) {
		begun := time.Now()
		c.must(c.nodes[0].transact(c.transfer("a", "b")))
		if took := time.Since(begun); took != 3*time.Millisecond {
			t.Errorf("it took %v at 1 ms a round trip", took)
		}
		if n := c.sent(rpc.VerbBundle, 1) + c.sent(rpc.VerbPaxosPrepare, 1); n > 3 {
			t.Errorf("a node got %d messages for three steps", n)
		}
		c.nodes[1].wantAt(consistency.Quorum, -1, 1)
		if n := c.markers(); n != 0 {
			t.Errorf("%d markers are left", n)
		}
		for _, m := range c.nodes {
			if m.replica.Acceptor.OpenVotes() != 0 {
				t.Errorf("node %d still watches a vote", m.index)
			}
		}
		if n := c.nodes[0].txn.Stats().Committed.Load(); n != 1 {
			t.Errorf("%d commits are counted", n)
		}
	})
}

func TestTransactionWaitsForTheOtherDatacenterTwice(t *testing.T) {
	bubble(t, 6, 3, func(t *testing.T, c *testCluster) {
		catalog, _, err := c.nodes[0].View().Catalog.Apply(&schema.Change{Op: schema.AlterKeyspace, Keyspace: "ks",
			Class: "NetworkTopologyStrategy", Replication: map[string]string{"dc1": "3", "dc2": "3"}}, 3)
		c.must(err)
		nodes := members(6)
		nodes[3].DC, nodes[4].DC, nodes[5].DC = "dc2", "dc2", "dc2"
		for _, m := range c.nodes {
			m.setView(view.New(3, vnodes.NewRing(3, nodes), catalog))
		}
		const far = 40 * time.Millisecond
		c.mu.wait = func(to int) time.Duration { return max(time.Millisecond, far*time.Duration(to/3)) }
		r, begun := c.transfer("a", "b"), time.Now()
		r.Level = consistency.LocalQuorum
		c.must(c.nodes[0].transact(r))
		if took := time.Since(begun); took != 2*far+time.Millisecond {
			t.Errorf("it took %v, with %v to the other datacenter", took, far)
		}
		if n := c.markers(); n != 0 {
			t.Errorf("%d markers are left", n)
		}
		c.nodes[4].want(-1, 1)
	})
}

func TestTransactionAddsParticipants(t *testing.T) {
	bubble(t, 3, 3, func(t *testing.T, c *testCluster) {
		future := time.Now().Add(time.Minute).UnixMicro()
		c.must(c.nodes[0].write(consistency.All, mutation("b", 1, "7", future)))
		c.must(c.nodes[0].transact(&txn.Request{Level: consistency.Quorum, Reads: c.reads("a"),
			Evaluate: func(tx *txn.Transaction) ([]coordinator.Write, error) {
				more := c.reads("b", "a")
				more[1].Spec.RowLimit = 1 // another read of a partition that has promised already
				pages, err := tx.Read(more...)
				if err != nil {
					return nil, err
				}
				n := c.numbers(pages)[0]
				return []coordinator.Write{c.set("a", n, tx.Stamp), c.set("b", n+1, tx.Stamp), c.set("unread", n, tx.Stamp)}, nil
			}}))
		c.nodes[1].want(7, 8)
		if rows, err := c.nodes[2].read(consistency.Quorum, "unread"); err != nil || len(rows) != 1 {
			t.Errorf("the partition that was not read has %v, %v", rows, err)
		}
	})
}

func TestTransactionNoticesChangesToWhatItOnlyReads(t *testing.T) {
	bubble(t, 3, 3, func(_ *testing.T, c *testCluster) {
		r := &txn.Request{Level: consistency.Quorum, Reads: c.reads("a", "b"),
			Evaluate: func(tx *txn.Transaction) ([]coordinator.Write, error) {
				return []coordinator.Write{c.set("b", 10+c.numbers(tx.Pages)[0], tx.Stamp)}, nil
			}}
		c.must(c.nodes[0].transact(once(r, func() {
			_, err := c.nodes[1].addOne(context.Background(), "a")
			c.must(err)
		})))
		c.nodes[2].want(1, 11)
	})
}

// Between the transaction's reads of a and b, first a changes and then b, under a low ballot as from a slow clock.
func TestTransactionWithoutWritesSeesASnapshot(t *testing.T) {
	refused := errors.New("the condition failed")
	for _, readOnly := range []bool{true, false} {
		bubble(t, 3, 3, func(t *testing.T, c *testCluster) {
			var saw []int
			r := &txn.Request{Level: consistency.Quorum, Reads: c.reads("a"), ReadOnly: readOnly,
				Evaluate: func(tx *txn.Transaction) ([]coordinator.Write, error) {
					more, err := tx.Read(c.reads("b")...)
					if err != nil {
						return nil, err
					}
					saw = c.numbers(append(tx.Pages, more...))
					return nil, refused
				}}
			err := c.nodes[0].transact(once(r, func() {
				_, err := c.nodes[1].addOne(context.Background(), "a")
				c.must(err)
				c.send(c.proposal(ballotAgo(time.Second), nil, "b", 1), everyNode, everyNode)
			}))
			if !errors.Is(err, refused) || !slices.Equal(saw, []int{1, 1}) {
				t.Errorf("read-only %t: saw %v, %v", readOnly, saw, err)
			}
		})
	}
}

func TestReadOnlyTransactionRunsNoRounds(t *testing.T) {
	bubble(t, 3, 3, func(t *testing.T, c *testCluster) {
		c.must(c.nodes[0].transact(&txn.Request{Reads: c.reads("a", "b"), ReadOnly: true,
			Evaluate: func(*txn.Transaction) ([]coordinator.Write, error) { return nil, nil }}))
		c.wantKept(0, 0, 0)
	})
}

func TestTransactionLimits(t *testing.T) {
	bubble(t, 3, 3, func(t *testing.T, c *testCluster) {
		writing := func(partitions, size int) error {
			return c.nodes[0].transact(&txn.Request{Level: consistency.Quorum,
				Evaluate: func(tx *txn.Transaction) (list []coordinator.Write, _ error) {
					for i := range partitions {
						m := mutation(fmt.Sprint(size, "/", i), 1, strings.Repeat("x", size), tx.Stamp)
						list = append(list, coordinator.Write{Table: c.table, Mutation: m})
					}
					return list, nil
				}})
		}
		c.must(writing(message.MaxParticipants, 1))
		for what, err := range map[string]error{
			"partitions": writing(message.MaxParticipants+1, 2), "bytes written": writing(2, message.MaxTransactionBytes/2),
		} {
			var large *txn.TooLarge
			if !errors.As(err, &large) || large.What != what {
				t.Errorf("too many %s: %v", what, err)
			}
		}
		if n := len(c.nodes[0].store.partitions); n != message.MaxParticipants {
			t.Errorf("%d partitions were written", n)
		}
	})
}

func TestTransactionErrorsSayThatNothingWasWritten(t *testing.T) {
	bubble(t, 3, 3, func(t *testing.T, c *testCluster) {
		c.lose(func(_, _, verb int) bool { return verb == int(rpc.VerbPaxosPrepare) })
		if err := c.nodes[0].transact(c.transfer("a", "b")); !errors.As(err, new(*coordinator.Timeout)) || txn.OutcomeUnknown(err) {
			t.Errorf("without promises: %v", err)
		}
		c.revive()
		c.kill(2)
		r := c.transfer("a", "b")
		r.Level = consistency.All
		if err := c.nodes[0].transact(r); !errors.As(err, new(*coordinator.Unavailable)) {
			t.Errorf("at ALL with a dead replica: %v", err)
		}
		c.nodes[0].want(0, 0)
		truncated, _, err := c.nodes[0].View().Catalog.Apply(&schema.Change{Op: schema.TruncateTable, Keyspace: "ks", Name: "t"}, 4)
		c.must(err)
		c.nodes[1].setView(view.New(4, c.nodes[1].View().Ring, truncated))
		if err := c.nodes[0].transact(c.transfer("a", "b")); !errors.Is(err, txn.ErrTableGone) {
			t.Errorf("after a TRUNCATE that the coordinator has not heard of: %v", err)
		}
	})
}

func TestContendedTransactionsTakeTurns(t *testing.T) {
	alone, shared := contend(t, false), contend(t, true)
	if shared > alone*2/3 {
		t.Errorf("%d messages in groups, and %d without", shared, alone)
	}
}

// contend runs transfers between a few accounts, and returns how many bundles they took.
func contend(t *testing.T, shareable bool) (bundles int) {
	t.Helper()
	const clients, accounts, each = 64, 10, 4
	bubble(t, 3, 3, func(t *testing.T, c *testCluster) {
		var running sync.WaitGroup
		var balances [accounts]atomic.Int64
		for i := range clients {
			running.Go(func() {
				random := rand.New(rand.NewPCG(1, uint64(i)))
				for range each {
					pair := random.Perm(accounts)
					r := c.transfer(strconv.Itoa(pair[0]), strconv.Itoa(pair[1]))
					r.Shareable = shareable
					if err := c.nodes[i%3].transact(r); err != nil {
						t.Errorf("client %d: %v", i, err)
					}
					balances[pair[0]].Add(-1)
					balances[pair[1]].Add(1)
				}
			})
		}
		running.Wait()
		bundles = c.sent(rpc.VerbBundle, 0) + c.sent(rpc.VerbBundle, 1) + c.sent(rpc.VerbBundle, 2)
		for i := range balances {
			rows, err := c.nodes[0].read(consistency.Serial, strconv.Itoa(i))
			if want := fmt.Sprintf("%d/1=%d", i, balances[i].Load()); err != nil || !slices.Equal(rows, []string{want}) {
				t.Errorf("%v, %v; want %s", rows, err, want)
			}
		}
		stats := c.nodes[0].txn.Stats()
		if retries, commits := stats.Retries.Load(), stats.Committed.Load(); retries > 2*commits {
			t.Errorf("%d retries for %d commits", retries, commits)
		}
		if len(c.nodes[0].txn.Conflicts()) == 0 {
			t.Error("no partition is listed with conflicts")
		}
	})
	return bundles
}

// Members of one group that fail, read further partitions, or can't share it don't affect each other.
func TestTransactionsInAGroupStayApart(t *testing.T) {
	bubble(t, 3, 3, func(t *testing.T, c *testCluster) {
		refused := errors.New("refused")
		var running sync.WaitGroup
		for i := range 60 {
			r := c.transfer("a", "b")
			transfer, want := r.Evaluate, []error{nil, nil, nil, refused, &txn.TooLarge{}}[i%5]
			r.Shareable, r.Evaluate = true, func(tx *txn.Transaction) ([]coordinator.Write, error) {
				writes, _ := transfer(tx)
				more := c.reads("c")
				switch more[0].Spec.RowLimit = i % 5 / 2; {
				case i%5 == 3:
					return writes, refused
				case i == 59:
					more = c.reads(strings.Fields(fmt.Sprint(rand.Perm(message.MaxParticipants)))...)
				case i%5 == 4:
					return nil, want
				}
				pages, err := tx.Read(more...)
				if err != nil {
					return nil, err
				}
				return append(writes, c.set("c", c.numbers(pages)[0]+1, tx.Stamp)), nil
			}
			running.Go(func() {
				time.Sleep(time.Duration(i) * 200 * time.Microsecond)
				if err := c.nodes[0].transact(r); !errors.Is(err, want) && (i != 59 || !errors.As(err, new(*txn.TooLarge))) {
					t.Errorf("transaction %d: %v, want %v", i, err, want)
				}
			})
		}
		running.Wait()
		c.nodes[1].want(-36, 36)
		if rows, err := c.nodes[1].read(consistency.Serial, "c"); err != nil || !slices.Equal(rows, []string{"c/1=36"}) {
			t.Errorf("%v, %v", rows, err)
		}
	})
}
