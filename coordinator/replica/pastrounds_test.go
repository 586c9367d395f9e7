package replica

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/acceptor"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/gossip/paxos"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// forget has a node look at all that it keeps of rounds, and gives how many were forgotten.
func (m *testNode) forget() (forgotten int) {
	for after := ""; ; {
		past, next, err := m.replica.Acceptor.RestingRounds(context.Background(), testStorage, after)
		if err != nil {
			m.c.t.Errorf("%v", err)
			return forgotten
		}
		forgotten += m.txn.ForgetRounds(context.Background(), m.c.table, past)
		if next == "" {
			return forgotten
		}
		after = next
	}
}

// The last byte of the name of a stored entry says what it has: see ../acceptor/state.go and markers.go.
const promisedEntry, acceptedEntry, markerEntry = "\x00", "\x01", "\x02"

// kept gives how many partitions' rounds a node keeps.
func (m *testNode) kept() (n int) {
	_ = m.store.ScanSystemFrom(storeapi.TableEntry(testStorage, ""), "", func(name string, _ []byte) bool {
		if strings.HasSuffix(name, promisedEntry) {
			n++
		}
		return true
	})
	return n
}

func (c *testCluster) wantKept(want ...int) {
	c.t.Helper()
	c.settle()
	for i, m := range c.nodes {
		if got := m.kept(); got != want[i] {
			c.t.Errorf("node %d keeps the rounds of %d partitions, want %d", i, got, want[i])
		}
	}
}

func TestRoundsAreForgotten(t *testing.T) {
	bubble(t, 3, 3, func(t *testing.T, c *testCluster) {
		many := acceptor.PagePartitions + 44
		for i := range many {
			if _, err := c.nodes[i%3].addOne(context.Background(), fmt.Sprint("k", i)); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(23 * time.Hour)
		if n := c.nodes[0].forget(); n != 0 {
			t.Errorf("%d were forgotten too soon", n)
		}
		time.Sleep(2 * time.Hour)
		if _, err := c.nodes[1].addOne(context.Background(), "k7"); err != nil { // it doesn't rest
			t.Fatal(err)
		}
		c.kill(2)
		if n := c.nodes[0].forget(); n != 0 {
			t.Errorf("%d were forgotten without an owner", n)
		}
		c.revive()
		if n := c.nodes[0].forget(); n != many-1 {
			t.Errorf("%d of %d were forgotten", n, many-1)
		}
		c.wantKept(1, 1, 1)
		if wrote, err := c.nodes[2].addOne(context.Background(), "k9"); err != nil || wrote != 2 {
			t.Errorf("after that %d, %v", wrote, err)
		}
	})
}

// An owner that missed a commit has it before the others forget.
func TestWhoMissedACommitIsBroughtItBeforeItIsForgotten(t *testing.T) {
	bubble(t, 3, 3, func(t *testing.T, c *testCluster) {
		c.lose(func(_, to, verb int) bool { return to == 2 && verb != int(rpc.VerbPastRounds) })
		if _, err := c.nodes[0].addOne(context.Background(), "k"); err != nil {
			t.Fatal(err)
		}
		c.settle()
		c.revive()
		time.Sleep(25 * time.Hour)
		if n := c.nodes[1].forget(); n != 1 {
			t.Errorf("%d were forgotten", n)
		}
		c.wantKept(0, 0, 0)
		c.kill(0, 1)
		if rows, err := c.nodes[2].read(consistency.One, "k"); err != nil || !slices.Equal(rows, []string{"k/1=1"}) {
			t.Errorf("the one that missed it has %v, %v", rows, err)
		}
	})
}

// What somebody left open is finished first.
func TestAnOpenRoundIsFinishedBeforeItIsForgotten(t *testing.T) {
	bubble(t, 3, 3, func(t *testing.T, c *testCluster) {
		c.lose(func(_, _, verb int) bool { return verb == int(rpc.VerbPaxosCommit) })
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		if _, err := c.nodes[0].addOne(ctx, "k"); !errors.As(err, new(*coordinator.Timeout)) {
			t.Fatalf("no commit came through, and: %v", err)
		}
		c.settle()
		c.revive()
		open := c.nodes[1] // node 0 committed its own copy, and asked one other node: now and then the last
		if open.kept() == 0 {
			open = c.nodes[2]
		}
		time.Sleep(25 * time.Hour)
		if n := open.forget(); n != 0 {
			t.Errorf("%d were forgotten that were open", n)
		}
		if rows, err := c.nodes[2].read(consistency.Quorum, "k"); err != nil || !slices.Equal(rows, []string{"k/1=1"}) {
			t.Errorf("%v, %v", rows, err)
		}
		time.Sleep(25 * time.Hour)
		if n := open.forget(); n != 1 {
			t.Errorf("%d were forgotten", n)
		}
		c.wantKept(0, 0, 0)
	})
}

// A coordinator that stood still in the middle of a round doesn't go on with it when nobody remembers what came after.
func TestAnOldProposalIsRefusedWhereRoundsWereForgotten(t *testing.T) {
	bubble(t, 3, 3, func(t *testing.T, c *testCluster) {
		old := paxos.Ballot{Time: uint64(c.nodes[0].clock.Now()), Node: c.nodes[0].id}
		if _, err := c.nodes[1].addOne(context.Background(), "k"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(25 * time.Hour)
		if n := c.nodes[1].forget(); n != 1 {
			t.Fatalf("%d were forgotten", n)
		}
		m := mutation("k", 2, "late", int64(old.Time))
		value := (&message.Proposal{Origin: old, Stamp: int64(old.Time), Mutation: m.Append(nil)}).Append(nil)
		for _, n := range c.nodes {
			ch := make(chan bool, 1)
			n.runAccept(&message.ProposalMessage{Fence: message.Fence{Ring: 3}, Ballot: old, Value: value}, func(r *message.AcceptReply, err error) {
				ch <- err == nil && !r.OK
			})
			if !<-ch {
				t.Errorf("node %d didn't refuse it", n.index)
			}
		}
	})
}

// Increments as in TestConditionalWritesInOneLine, of a partition that rests in between, while every node has what rests forgotten.
func TestConditionalWritesWhileRoundsAreForgotten(t *testing.T) {
	testscale.RequireCIOrRace(t)
	forgotten := 0
	for seed := range uint64(72) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			bubble(t, 4, 3, func(t *testing.T, c *testCluster) {
				done := make(chan struct{})
				ended := make(chan int)
				for _, m := range c.nodes {
					m.replica.Acceptor.RoundsKept = 100 * time.Millisecond
				}
				for _, m := range c.nodes {
					go func() {
						n := 0
						for {
							select {
							case <-done:
								ended <- n
								return
							case <-time.After(20 * time.Millisecond):
								n += m.forget()
							}
						}
					}()
				}
				lineUp(t, c, seed, time.Second)
				close(done)
				for range c.nodes {
					forgotten += <-ended
				}
			})
		})
	}
	t.Logf("%d rounds were forgotten", forgotten)
	if forgotten < 100 {
		t.Errorf("only %d rounds were forgotten: this proved little", forgotten)
	}
}
