package replica

import (
	"bytes"
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// increment adds to the counter of row (k, clustering).
func increment(k string, clustering byte, by int64) row.Mutation {
	m := mutation(k, clustering, "", 1)
	var b row.Builder
	b.Add(row.Cell{Column: 1, Kind: row.Counter, Value: row.AppendShard(nil, row.Increment(1, 1, by))})
	m.Rows[0].Fragment = b.Append(nil)
	return m
}

func (m *testNode) count(level consistency.Level, muts ...row.Mutation) error {
	r := &coordinator.WriteRequest{Level: level, Kind: coordinator.WriteCounter}
	for _, mut := range muts {
		r.Writes = append(r.Writes, coordinator.Write{Table: m.c.table, Mutation: mut})
	}
	ch := make(chan error, 1)
	m.coordinator.Write(context.Background(), r, func(err error) { ch <- err })
	return <-ch
}

// counted gives a counter as the node's own store has it.
func (m *testNode) counted(k string, clustering byte) int64 {
	m.c.t.Helper()
	page, err := m.store.Read(context.Background(), &storeapi.ReadSpec{Storage: testStorage, Key: []byte(k), Token: vnodes.PartitionToken([]byte(k))}, nil)
	if err != nil {
		m.c.t.Fatal(err)
	}
	var r row.PageReader
	for r.Reset(page); ; {
		event, err := r.Next()
		if err != nil {
			m.c.t.Fatal(err)
		}
		switch event {
		case row.PageEnd:
			return 0
		case row.PageRow:
			if cell, ok := r.Row.Find(1); ok && r.Clustering[1] == clustering && cell.Kind == row.Counter {
				return row.CounterSum(cell.Value)
			}
		}
	}
}

// Everybody counts at once, through owners and others, and all replicas have the sum.
func TestIncrementsAddUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 4, 3)
		var all sync.WaitGroup
		for _, m := range c.nodes {
			for range 50 {
				all.Go(func() {
					if err := m.count(consistency.Quorum, increment("a", 1, 3), increment("b", 2, -1)); err != nil {
						t.Error(err)
					}
				})
			}
		}
		all.Wait()
		c.settle()
		for _, m := range c.nodes {
			for _, want := range []struct {
				k          string
				clustering byte
				sum        int64
			}{{"a", 1, 600}, {"b", 2, -200}} {
				if place, _, _ := m.View().Placement("ks"); !place.Replicas(vnodes.PartitionToken([]byte(want.k)), nil).Contains(m.id) {
					continue
				}
				if got := m.counted(want.k, want.clustering); got != want.sum {
					t.Errorf("node %d has %s = %d, want %d", m.index, want.k, got, want.sum)
				}
			}
		}
	})
}

// stranger gives a node that doesn't own a partition, and one that does.
func (c *testCluster) stranger(k string) (stranger, owner *testNode) {
	place, _, _ := c.nodes[0].View().Placement("ks")
	for _, m := range c.nodes {
		if place.Replicas(vnodes.PartitionToken([]byte(k)), nil).Contains(m.id) {
			owner = m
		} else {
			stranger = m
		}
	}
	return stranger, owner
}

// A leader that took an increment and whose answer is lost leaves it unknown: another one must not be asked.
func TestAnIncrementOfUnknownOutcomeIsNotSentAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 4, 3)
		stranger, _ := c.stranger("a")
		if err := stranger.count(consistency.Quorum, increment("a", 1, 1)); err != nil {
			t.Fatal(err)
		}
		muted := 0
		c.mu.mute = func(_, _, verb int) bool {
			if rpc.Verb(verb) != rpc.VerbCount || muted == 1 {
				return false
			}
			muted++
			return true
		}
		var timeout *coordinator.Timeout
		if err := stranger.count(consistency.Quorum, increment("a", 1, 1)); !errors.As(err, &timeout) || timeout.Kind != coordinator.WriteCounter {
			t.Errorf("the answer was lost, and the client heard %v", err)
		}
		time.Sleep(10 * time.Second)
		if err := stranger.count(consistency.All, increment("a", 1, 1)); err != nil { // brings what its leader has to all
			t.Fatal(err)
		}
		c.settle()
		sum := int64(0)
		for _, m := range c.nodes {
			sum = max(sum, m.counted("a", 1))
		}
		if sum < 2 || sum > 3 {
			t.Errorf("2 increments were acknowledged and 1 is unknown, and the counter is %d", sum)
		}
	})
}

// A message that comes twice counts once, and so does one that comes again to a node that has restarted.
func TestACopiedIncrementCountsOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 4, 3)
		c.mu.copy = func(_, _, verb int) bool { return rpc.Verb(verb) == rpc.VerbCount }
		stranger, _ := c.stranger("a")
		for range 5 {
			if err := stranger.count(consistency.All, increment("a", 1, 1)); err != nil {
				t.Fatal(err)
			}
		}
		c.settle()
		_, owner := c.stranger("a")
		if got := owner.counted("a", 1); got != 5 {
			t.Errorf("5 increments whose messages came twice are %d", got)
		}
	})
}

// A process never goes on with the shard of an earlier one: its disk may have lost what the others were told.
func TestALostStoreTakesNothingBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, 3)
		m := c.nodes[0]
		count := func(n int) {
			for range n {
				if err := m.count(consistency.All, increment("a", 1, 1)); err != nil {
					t.Fatal(err)
				}
			}
		}
		count(2)
		old := &memStore{}
		for _, p := range m.store.partitions {
			kept := &memPartition{token: p.token, key: p.key}
			for _, e := range p.rows {
				kept.rows = append(kept.rows, row.Entry{Clustering: e.Clustering, Fragment: bytes.Clone(e.Fragment)})
			}
			old.partitions = append(old.partitions, kept)
		}
		count(5)
		c.settle()
		m.replica.Close()
		m.store = old // as from a backup, or after a power loss where commitlog_sync is periodic
		m.replica = New(healthy(Options{Self: m.id, Store: old, Cluster: m, Clock: m.clock, Readers: 2, Admission: &m.admission, Incarnation: 99}))
		m.replica.Register(m)
		m.coordinator.Local, m.txn.Local = m.replica, m.replica.Acceptor
		count(1)
		c.settle()
		if got := c.nodes[1].counted("a", 1); got != 8 {
			t.Errorf("8 increments were acknowledged, and the counter is %d", got)
		}
		// Another coordinator still knows the earlier process.
		if err := c.nodes[1].count(consistency.All, increment("a", 1, 1)); err != nil {
			t.Fatal(err)
		}
	})
}

// A leader that is known to have done nothing is no reason to fail.
func TestAnotherLeaderIsAskedWhereOneRefuses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 4, 3)
		stranger, _ := c.stranger("a")
		place, _, _ := stranger.View().Placement("ks")
		for _, n := range place.Replicas(vnodes.PartitionToken([]byte("a")), nil).All()[:2] {
			for _, m := range c.nodes {
				if m.id == n.ID {
					m.handlers[rpc.VerbCount] = func(in *rpc.Inbound) {
						in.Reply(nil, &rpc.RemoteError{Code: rpc.CodeNoHandler, Message: "the node is starting"})
					}
				}
			}
		}
		if err := stranger.count(consistency.All, increment("a", 1, 1)); err != nil {
			t.Fatal(err)
		}
		c.kill(0, 1, 2, 3)
		var unavailable *coordinator.Unavailable
		if err := stranger.count(consistency.Quorum, increment("a", 1, 1)); !errors.As(err, &unavailable) {
			t.Errorf("all owners are down, and the client heard %v", err)
		}
	})
}

// Owners that go down between the leader's write and theirs get hints, though the level isn't met any more.
func TestOwnersThatGoDownMeanwhileGetHints(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, 3)
		m := c.nodes[0]
		m.store.applied = func() { c.kill(1, 2) }
		var timeout *coordinator.Timeout
		if err := m.count(consistency.Quorum, increment("a", 1, 1)); !errors.As(err, &timeout) || timeout.Received != 1 {
			t.Errorf("the leader alone counted, and the client heard %v", err)
		}
		c.settle()
		if m.hinted(1) != 1 || m.hinted(2) != 1 {
			t.Errorf("%d and %d hints", m.hinted(1), m.hinted(2))
		}
	})
}

// A deletion that the leader has is the end of what was counted before it.
func TestADeletedCounterBeginsAtZero(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, 3)
		m := c.nodes[0]
		steps := []row.Mutation{increment("a", 1, 5), deletion("a", 1, 1), increment("a", 1, 7)}
		for i, other := range []int{0, 1, 2} { // by other leaders each
			if err := c.nodes[other].count(consistency.All, steps[i]); err != nil {
				t.Fatal(err)
			}
		}
		c.settle()
		if got := m.counted("a", 1); got != 7 {
			t.Errorf("7 were added behind the deletion, and the counter is %d", got)
		}
	})
}

func TestWindow(t *testing.T) {
	var w window
	for _, step := range []struct {
		number uint64
		first  bool
	}{{5, true}, {5, false}, {3, true}, {3, false}, {4, true}, {windowSize + 4, true}, {4, false}, {5, false}, {6, true}, {windowSize + 3, true},
		{10 * windowSize, true}, {windowSize + 4, false}, {9*windowSize + 1, true}, {9 * windowSize, false}, {10 * windowSize, false}} {
		if got := w.first(step.number); got != step.first {
			t.Errorf("number %d: first is %v", step.number, got)
		}
	}
}

func TestRestartsOfOtherNodesLetNoDuplicateThrough(t *testing.T) {
	var c counts
	const steady = 0
	for process := uint64(1); process <= maxSenders+10; process++ {
		c.first(steady, process)
		c.first(process, 1)
		if c.first(steady, process) || c.first(process, 1) {
			t.Fatalf("a duplicate counts after the start of process %d", process)
		}
	}
	if len(c.senders) != maxSenders {
		t.Errorf("%d senders are remembered", len(c.senders))
	}
}
