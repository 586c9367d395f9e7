package replica

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/gossip/paxos"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// lookAt runs a conditional write whose conditions don't hold, and gives what it read.
func (m *testNode) lookAt(k string) (n int, err error) {
	err = m.txn.Conditional(context.Background(), &txn.ConditionalRequest{
		Serial: consistency.Serial, Level: consistency.Quorum, Table: m.c.table,
		Spec: storeapi.ReadSpec{Storage: testStorage, Token: vnodes.PartitionToken([]byte(k)), Key: []byte(k), Now: 1},
		Decide: func(page []byte, _ int64) (*row.Mutation, error) {
			n, err = valueOf(m.c.t, page)
			return nil, err
		},
	})
	return n, err
}

// A write of unknown outcome that only one replica accepted: who asked at SERIAL without that replica was told that it isn't there, and so it stays.
func TestAnOutcomeThatWasReadStays(t *testing.T) {
	ask := map[string]func(m *testNode) (int, error){
		"a read": func(m *testNode) (int, error) {
			rows, err := m.read(consistency.Serial, "k")
			if err != nil || len(rows) == 0 {
				return 0, err
			}
			return 1, nil
		},
		"a condition that doesn't hold": func(m *testNode) (int, error) { return m.lookAt("k") },
	}
	for name, first := range ask {
		for second, then := range ask {
			t.Run(name+", then "+second, func(t *testing.T) {
				bubble(t, 3, 3, func(t *testing.T, c *testCluster) {
					c.lose(func(_, to, verb int) bool { return verb == int(rpc.VerbPaxosAccept) && to != 2 })
					ctx, cancel := context.WithTimeout(context.Background(), time.Second)
					defer cancel()
					if _, err := c.nodes[2].addOne(ctx, "k"); !errors.As(err, new(*coordinator.Timeout)) {
						t.Fatalf("one replica accepted, and: %v", err)
					}
					c.settle()
					c.revive()
					c.kill(2)
					if n, err := first(c.nodes[0]); n != 0 || err != nil {
						t.Fatalf("without the replica that accepted: %d, %v", n, err)
					}
					c.settle()
					c.revive()
					for _, down := range []int{0, 1} {
						c.kill(down)
						if n, err := then(c.nodes[2]); n != 0 || err != nil {
							t.Errorf("with it: %d, %v", n, err)
						}
						c.settle()
						c.revive()
					}
					if wrote, err := c.nodes[1].addOne(context.Background(), "k"); wrote != 1 || err != nil {
						t.Errorf("wrote %d, %v", wrote, err)
					}
					if rows, err := c.nodes[0].read(consistency.Serial, "k"); err != nil || !slices.Equal(rows, []string{"k/1=1"}) {
						t.Errorf("%v, %v", rows, err)
					}
				})
			})
		}
	}
}

// Coordinators that get in each other's way learn what became of what they proposed, however many come between: nothing is lost, so nobody hears of a timeout.
func TestContentionLeavesNoOutcomeUnknown(t *testing.T) {
	testscale.RequireCIOrRace(t)
	for seed := range uint64(6) {
		bubble(t, 3, 3, func(t *testing.T, c *testCluster) {
			r := rand.New(rand.NewPCG(seed, 2))
			var mu sync.Mutex
			c.mu.wait = func(int) time.Duration {
				mu.Lock()
				defer mu.Unlock()
				if r.IntN(8) == 0 { // as on a busy machine
					return time.Duration(1+r.IntN(30)) * time.Millisecond
				}
				return time.Duration(100+r.IntN(400)) * time.Microsecond
			}
			var all sync.WaitGroup
			for i := range 48 {
				all.Go(func() {
					for range 10 {
						if _, err := c.nodes[i%3].addOne(context.Background(), "k"); err != nil {
							t.Errorf("seed %d: %v", seed, err)
						}
					}
				})
			}
			all.Wait()
		})
	}
}

// A commit that arrives after a later round's is written all the same: what that one wrote doesn't have it, least of all where it wrote nothing.
func TestALateCommitIsWritten(t *testing.T) {
	bubble(t, 1, 1, func(t *testing.T, c *testCluster) {
		m := c.nodes[0]
		commit := func(at uint64, mut row.Mutation) {
			ballot := paxos.Ballot{Time: at, Node: m.id}
			p := &message.Proposal{Origin: ballot, Stamp: int64(at), Mutation: mut.Append(nil)}
			done := make(chan error, 1)
			m.runCommit(&message.ProposalMessage{Fence: message.Fence{Ring: m.View().Ring.Epoch()}, Ballot: ballot, Value: p.Append(nil)}, func(err error) { done <- err })
			if err := <-done; err != nil {
				t.Fatal(err)
			}
		}
		key := mutation("k", 1, "early", 5)
		commit(9, row.Mutation{Storage: key.Storage, Token: key.Token, Key: key.Key})
		commit(5, key)
		if rows, err := m.read(consistency.One, "k"); err != nil || !slices.Equal(rows, []string{"k/1=early"}) {
			t.Errorf("%v, %v", rows, err)
		}
	})
}

// A decided write that one replica alone has committed is brought to the others before the next round replaces what they accepted: else it would go with that replica.
func TestTheNextRoundSpreadsTheLastCommit(t *testing.T) {
	bubble(t, 3, 3, func(t *testing.T, c *testCluster) {
		c.lose(func(_, to, verb int) bool { return verb == int(rpc.VerbPaxosCommit) && to != 0 })
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		if _, err := c.nodes[0].addOne(ctx, "k"); !errors.As(err, new(*coordinator.Timeout)) {
			t.Fatalf("one replica committed, and: %v", err)
		}
		c.settle()
		c.revive()
		c.kill(2)
		err := c.nodes[0].txn.Conditional(context.Background(), &txn.ConditionalRequest{
			Serial: consistency.Serial, Level: consistency.Quorum, Table: c.table,
			Spec: storeapi.ReadSpec{Storage: testStorage, Token: vnodes.PartitionToken([]byte("k")), Key: []byte("k"), Now: 1},
			Decide: func(_ []byte, stamp int64) (*row.Mutation, error) {
				next := mutation("k", 2, "next", stamp)
				return &next, nil
			},
		})
		if err != nil {
			t.Fatal(err)
		}
		c.settle()
		c.revive()
		c.kill(0)
		if rows, err := c.nodes[1].read(consistency.Serial, "k"); err != nil || !slices.Equal(rows, []string{"k/1=1", "k/2=next"}) {
			t.Errorf("without the first replica: %v, %v", rows, err)
		}
	})
}
