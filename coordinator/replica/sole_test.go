package replica

import (
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// batchStore counts the synced writes of rounds, and lets a test refuse or delay their commits.
type batchStore struct {
	*memStore
	synced atomic.Int64
	refuse func([]row.Mutation) error
	delay  time.Duration
}

func (m *testNode) watchBatches() *batchStore {
	s := &batchStore{memStore: m.store, refuse: func([]row.Mutation) error { return nil }}
	m.replica.Acceptor.Store = s
	return s
}

func (s *batchStore) StartPutSystem(pairs []storeapi.Pair, done func(error)) {
	s.synced.Add(1)
	s.memStore.StartPutSystem(pairs, done)
}

func (s *batchStore) ApplyWith(ms []row.Mutation, pairs []storeapi.Pair, done func(error)) {
	if err := s.refuse(ms); err != nil {
		done(err)
		return
	}
	s.synced.Add(1)
	time.AfterFunc(s.delay, func() { s.memStore.ApplyWith(ms, pairs, done) })
}

// look reads the partitions a and b in a round, and writes nothing.
func (c *testCluster) look(saw *[]int) *txn.Request {
	return &txn.Request{Level: consistency.Quorum, Reads: c.reads("a", "b"),
		Evaluate: func(tx *txn.Transaction) ([]coordinator.Write, error) {
			*saw = c.numbers(tx.Pages)
			return nil, nil
		}}
}

func TestSyncsOfCommits(t *testing.T) {
	for _, want := range []struct {
		replicas       int
		periodic       bool
		write, noWrite int64 // on the replica that syncs most
	}{{1, false, 1, 0}, {1, true, 2, 0}, {3, false, 3, 3}} {
		bubble(t, want.replicas, want.replicas, func(t *testing.T, c *testCluster) {
			var stores []*batchStore
			for _, m := range c.nodes {
				m.replica.Acceptor.SyncedWrites = !want.periodic
				stores = append(stores, m.watchBatches())
			}
			check := func(what string, syncs int64, err error) {
				c.must(err)
				c.settle()
				most := int64(0)
				for _, s := range stores {
					most = max(most, s.synced.Swap(0))
				}
				if most != syncs {
					t.Errorf("%+v: %s takes %d syncs, want %d", want, what, most, syncs)
				}
			}
			m := c.nodes[0]
			check("a transaction", want.write, m.transact(c.transfer("a", "b")))
			_, err := m.enter("x")
			check("an LWT", want.write, err)
			for range 2 { // the first must leave the partitions settled
				check("a transaction without writes", want.noWrite, m.transact(c.look(new([]int))))
			}
		})
	}
}

// One other replica gets the prepare and the accept, and both get the commit. Each costs its replica one write.
func TestCostsOfARoundOnThreeReplicas(t *testing.T) {
	for name, round := range map[string]func(*testNode) error{
		"a transaction": func(m *testNode) error { return m.transact(m.c.transfer("a", "b")) },
		"an LWT":        func(m *testNode) error { _, err := m.enter("x"); return err },
	} {
		bubble(t, 3, 3, func(t *testing.T, c *testCluster) {
			var stores []*batchStore
			for _, m := range c.nodes {
				m.replica.Acceptor.SyncedWrites = true
				stores = append(stores, m.watchBatches())
			}
			c.nodes[0].txn.Random = func(n int) int { return n - 1 } // never shuffles the replicas
			c.must(round(c.nodes[0]))
			c.settle()
			requests, writes := 0, int64(0)
			for _, s := range stores {
				writes += s.synced.Load()
			}
			c.mu.Lock()
			defer c.mu.Unlock()
			for _, n := range c.mu.sent {
				requests += n
			}
			if requests != 4 || writes != 7 {
				t.Errorf("%s takes the requests %v and %d writes, want 4 and 7", name, c.mu.sent, writes)
			}
		})
	}
}

func TestWhichPromisesASoleReplicaSyncs(t *testing.T) {
	for name, tc := range map[string]struct {
		proposer int
		ago      time.Duration
		syncs    int64
	}{
		"its own ballot":              {0, time.Millisecond, 0},
		"another node's ballot":       {1, time.Millisecond, 1},
		"a ballot ahead of its clock": {0, -time.Minute, 1},
	} {
		bubble(t, 1, 1, func(t *testing.T, c *testCluster) {
			store, promised := c.nodes[0].watchBatches(), make(chan bool, 1)
			read := message.ReadMessage{Fence: message.Fence{Ring: 3}, Spec: storeapi.ReadSpec{Storage: testStorage, Key: []byte("k")}}
			m := &message.PrepareMessage{Ballot: ballotAgo(tc.ago), Read: read}
			m.Ballot.Node = nodeID(tc.proposer)
			c.nodes[0].runPrepare(m, func(r *message.PrepareReply, err error) { promised <- err == nil && r.OK })
			if ok := <-promised; !ok || store.synced.Load() != tc.syncs {
				t.Errorf("%s: promised %v with %d syncs, want %d", name, ok, store.synced.Load(), tc.syncs)
			}
		})
	}
}

func TestASoleReplicaStoresOnlyBallots(t *testing.T) {
	bubble(t, 1, 1, func(t *testing.T, c *testCluster) {
		m := c.nodes[0]
		c.must(m.transact(c.transfer("a", "b")))
		c.must(m.store.ScanSystemFrom(storeapi.TableEntries, "", func(name string, _ []byte) bool {
			if !strings.HasSuffix(name, "\x00") {
				t.Errorf("it stores %q", name)
			}
			return true
		}))
		m.want(-1, 1)
	})
}

func TestASoleReplicaChecksEveryBallot(t *testing.T) {
	bubble(t, 1, 1, func(t *testing.T, c *testCluster) {
		m := c.nodes[0]
		for _, k := range []string{"a", "b"} {
			c.must(m.transact(once(c.transfer("a", "b"), func() { c.must(m.transact(c.transfer("other", k))) })))
			time.Sleep(time.Minute) // of virtual time, after which transactions take no turns
		}
		m.want(-1, 3)
		var saw []int
		c.must(m.transact(once(c.look(&saw), func() { c.must(m.transact(c.transfer("other", "b"))) })))
		if saw[1] != 4 {
			t.Errorf("a transaction without writes saw %v", saw)
		}
	})
}

func TestASoleReplicaRecoversOldVotes(t *testing.T) {
	bubble(t, 1, 1, func(_ *testing.T, c *testCluster) {
		v := orphan()
		c.send(c.proposal(v.ID, v, "a", 5), []int{0}, nil)
		c.send(c.proposal(v.ID, v, "b", 7), []int{0}, nil)
		c.must(c.nodes[0].transact(c.transfer("a", "other")))
		c.nodes[0].wantAt(consistency.One, 4, 7)
	})
}

func TestASoleReplicaNoticesAJoin(t *testing.T) {
	bubble(t, 2, 1, func(t *testing.T, c *testCluster) {
		m, ms := c.nodes[0], members(2)
		m.setView(viewOf(t, 4, 1, ms[0]))
		ms[1].State = vnodes.StateJoining
		ms[1].Tokens = []vnodes.Token{specOfKey("a").Token, specOfKey("b").Token}
		slices.Sort(ms[1].Tokens)
		c.must(m.transact(once(c.transfer("a", "b"), func() {
			for _, n := range c.nodes {
				n.setView(viewOf(t, 5, 1, ms...))
			}
		})))
		if c.settle(); len(c.nodes[1].store.partitions) != 2 {
			t.Error("the joining node lacks the writes")
		}
	})
}

func TestASoleReplicaWhoseStoreRefuses(t *testing.T) {
	bubble(t, 1, 1, func(t *testing.T, c *testCluster) {
		m := c.nodes[0]
		store := m.watchBatches()
		for _, why := range []error{storeapi.ErrDiskFull, core.ErrFailStop} {
			store.refuse = func([]row.Mutation) error { return why }
			err := m.transact(c.transfer("a", "b"))
			if err == nil || txn.OutcomeUnknown(err) != errors.Is(why, core.ErrFailStop) {
				t.Errorf("%v: the client gets %v", why, err)
			}
		}
		store.refuse = func(ms []row.Mutation) error {
			if len(ms) > 1 {
				return storeapi.ErrTooLarge
			}
			return nil
		}
		c.must(m.transact(c.transfer("a", strings.Repeat("b", 20<<10))))
		m.want(-1, 0)
	})
}

func TestASlowBatchOfASoleReplicaIsOpen(t *testing.T) {
	bubble(t, 1, 1, func(t *testing.T, c *testCluster) {
		m, a := c.nodes[0], c.nodes[0].replica.Acceptor
		m.watchBatches().delay = time.Minute
		if err := m.transact(c.transfer("a", "b")); !txn.OutcomeUnknown(err) {
			t.Errorf("the client gets %v", err)
		}
		a.AllowPins()
		a.Incomplete = func() bool { return false }
		a.NewPin = func([]row.StorageID) storeapi.Pin { return nil }
		var at int64
		var sealed atomic.Bool
		for _, step := range []message.SnapshotStep{message.StepPin, message.StepAsk, message.StepCut} {
			pin := &message.SnapshotMessage{Fence: message.Fence{Ring: 3}, Schema: 3, Step: step, At: at, Here: true}
			a.Snapshot(pin, time.Now().Add(time.Hour), func(highest int64, err error) {
				at = highest
				sealed.Store(step == message.StepCut && err == nil)
			})
		}
		for _, written := range []bool{false, true} {
			open := a.OpenVotesOf([]row.StorageID{testStorage})
			if sealed.Load() != written || (len(open) == 0) != written {
				t.Errorf("written: %t; the pin is sealed: %t; open: %v", written, sealed.Load(), open)
			}
			time.Sleep(time.Minute)
		}
		m.want(-1, 1)
	})
}

func TestAStalledDiskDoesNotHoldATransaction(t *testing.T) {
	bubble(t, 1, 1, func(t *testing.T, c *testCluster) {
		m := c.nodes[0]
		m.txn.DiskStalled = func() bool { return true }
		m.watchBatches().refuse = func([]row.Mutation) error {
			time.Sleep(time.Minute)
			return core.ErrFailStop
		}
		begun := time.Now()
		if err := m.transact(c.transfer("a", "b")); !txn.OutcomeUnknown(err) || time.Since(begun) >= time.Minute {
			t.Errorf("the client gets %v after %v", err, time.Since(begun))
		}
	})
}
