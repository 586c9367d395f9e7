package replica

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/acceptor"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/gossip/paxos"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

var ledgerSpec = storeapi.ReadSpec{Storage: testStorage, Token: vnodes.PartitionToken([]byte("k")), Key: []byte("k"), Now: 1}

// ahead has something happen ahead of the first few messages of a verb that a node gets.
func (m *testNode) ahead(verb rpc.Verb, times int, happen func()) {
	handle := m.handlers[verb]
	m.handlers[verb] = func(in *rpc.Inbound) {
		m.c.mu.Lock()
		times--
		due := times >= 0
		m.c.mu.Unlock()
		if due {
			happen()
		}
		handle(in)
	}
}

// promises asks a replica for a promise on the ledger, as another coordinator would.
func (m *testNode) promises(at uint64) bool {
	granted := make(chan bool, 1)
	read := message.ReadMessage{Fence: message.Fence{Ring: m.View().Ring.Epoch()}, Spec: ledgerSpec}
	m.runPrepare(&message.PrepareMessage{Ballot: paxos.Ballot{Time: at, Node: nodeID(9)}, Read: read}, func(r *message.PrepareReply, err error) { granted <- err == nil && r.OK })
	return <-granted
}

// decided has some replicas accept a row of the ledger, and some commit it.
func (c *testCluster) decided(at uint64, place byte, accept, commit []int) {
	ballot, next := paxos.Ballot{Time: at, Node: nodeID(9)}, mutation("k", place, "other", int64(at))
	p := &message.Proposal{Origin: ballot, Stamp: int64(at), Mutation: next.Append(nil)}
	m := &message.ProposalMessage{Fence: message.Fence{Ring: c.nodes[0].View().Ring.Epoch()}, Ballot: ballot, Value: p.Append(nil)}
	c.send(m, accept, commit)
}

func microsIn(d time.Duration) uint64 { return uint64(time.Now().Add(d).UnixMicro()) }

// One replica accepted a proposal, the others refused it, and its coordinator asks those again: somebody else may still find it, and finish it.
func TestALostProposalIsNotDoneTwice(t *testing.T) {
	bubble(t, 4, 3, func(t *testing.T, c *testCluster) {
		place, _, _ := c.nodes[0].View().Placement("ks")
		var owners []*testNode
		for _, n := range place.Replicas(ledgerSpec.Token, nil).Old {
			owners = append(owners, c.nodes[n.ID[15]-1])
		}
		from := c.nodes[slices.IndexFunc(c.nodes, func(m *testNode) bool { return !slices.Contains(owners, m) })]
		c.kill(owners[2].index)
		decisions := 0
		err := from.txn.Conditional(context.Background(), &txn.ConditionalRequest{
			Serial: consistency.Serial, Level: consistency.Quorum, Table: c.table, Spec: ledgerSpec,
			Decide: func(page []byte, stamp int64) (*row.Mutation, error) {
				c.revive()
				switch decisions++; decisions {
				case 1:
					if !owners[1].promises(microsIn(0)) || !owners[2].promises(microsIn(0)) {
						t.Error("no promise")
					}
					c.lose(func(_, to, verb int) bool { return verb == int(rpc.VerbPaxosPrepare) && to == owners[0].index })
				case 2:
					if _, err := owners[0].enter(""); err != nil {
						t.Error(err)
					}
				}
				saw, _, err := rowsOf(t, page)
				next := mutation("k", byte(len(saw)), "once", stamp)
				return &next, err
			},
		})
		if rows, failed := from.read(consistency.Serial, "k"); err != nil || failed != nil || !slices.Equal(rows, []string{"k/0=once"}) {
			t.Errorf("%v; then %v, %v", err, rows, failed)
		}
	})
}

// Unavailable says that nothing was written, which nobody knows of what was proposed.
func TestWhatWasProposedIsNotUnavailable(t *testing.T) {
	bubble(t, 3, 3, func(t *testing.T, c *testCluster) {
		c.kill(2)
		c.nodes[1].ahead(rpc.VerbPaxosAccept, 1, func() {
			c.nodes[1].promises(microsIn(0))
			c.kill(1)
		})
		if _, err := c.nodes[0].enter("a"); !errors.As(err, new(*coordinator.Timeout)) {
			t.Errorf("one replica accepted, and: %v", err)
		}
	})
}

// Node 0 is read, two writes are decided, node 2 gets a hint of the second alone and is read: together they show what never was.
func TestLaterRoundsAreNotSeenInPart(t *testing.T) {
	for verb, look := range map[rpc.Verb]func(m *testNode) ([]string, error){
		rpc.VerbRead:         func(m *testNode) ([]string, error) { return m.read(consistency.Serial, "k") },
		rpc.VerbPaxosPrepare: func(m *testNode) ([]string, error) { return m.enter("") },
	} {
		t.Run(verb.String(), func(t *testing.T) {
			bubble(t, 3, 3, func(t *testing.T, c *testCluster) {
				c.kill(1)
				var place byte
				var at uint64
				c.nodes[2].ahead(verb, 4, func() {
					// A random pause before a retry may be too short for the clock to pass the ballots so far.
					at = max(microsIn(0), at+100)
					others := []int{0, 1}
					c.decided(at, place, others, others)
					c.decided(at+1, place+1, others, others)
					c.nodes[2].store.Apply([]row.Mutation{mutation("k", place+1, "other", int64(at+1))}, func(error) {})
					place += 2
				})
				rows, err := look(c.nodes[0])
				if err != nil {
					t.Error(err)
				}
				for i, r := range rows {
					if r != fmt.Sprintf("k/%d=other", i) {
						t.Errorf("saw %v", rows)
					}
				}
			})
		})
	}
}

// The same of lower ballots, which don't keep the round from writing: node 0 has promised and is read, and only then counts for the first one's commit.
func TestEarlierRoundsAreNotSeenInPart(t *testing.T) {
	bubble(t, 3, 3, func(t *testing.T, c *testCluster) {
		c.kill(1)
		at := microsIn(-time.Second)
		c.nodes[2].ahead(rpc.VerbPaxosPrepare, 1, func() { c.decided(at, 0, []int{1, 2}, []int{1, 2}) })
		prepares := 0
		c.nodes[2].ahead(rpc.VerbPaxosPrepare, 2, func() {
			if prepares++; prepares == 2 { // it asks for the value that node 0 lacks
				c.decided(microsIn(-1500*time.Microsecond), 1, []int{1, 2}, []int{0, 1})
				c.decided(microsIn(-1400*time.Microsecond), 2, []int{1, 2}, []int{1, 2})
			}
		})
		if saw, err := c.nodes[0].enter("mine"); err != nil || len(saw) != 3 {
			t.Errorf("decided on %v, %v", saw, err)
		}
	})
}

// A replica that has committed a round, though it had no part in it, would tell an earlier one of its future.
func TestNoPromiseBelowACommit(t *testing.T) {
	bubble(t, 3, 3, func(t *testing.T, c *testCluster) {
		at := microsIn(0)
		c.decided(at, 0, []int{0, 1}, []int{2})
		if below, above := c.nodes[2].promises(at-1), c.nodes[2].promises(at+1); below || !above {
			t.Errorf("promised below: %t, above: %t", below, above)
		}
	})
}

// The replica that says whose turn it is stands still, and nobody knows yet: the others are a quorum.
func TestASilentLineIsNotWaitedFor(t *testing.T) {
	bubble(t, 3, 3, func(t *testing.T, c *testCluster) {
		c.lose(func(_, _, verb int) bool { return verb == int(rpc.VerbLine) })
		for _, from := range c.nodes {
			for _, m := range c.nodes {
				m.promises(microsIn(time.Millisecond))
			}
			if _, err := from.enter("a"); err != nil {
				t.Errorf("node %d: %v", from.index, err)
			}
		}
	})
}

// The rounds of a range go from disk and memory, in as many pages as it takes, and those beside it stay.
func TestDropRounds(t *testing.T) {
	bubble(t, 1, 1, func(t *testing.T, c *testCluster) {
		m, at, token := c.nodes[0], microsIn(0), ledgerSpec.Token
		c.decided(at, 0, []int{0}, []int{0})
		name := storeapi.TableEntry(testStorage, string(binary.BigEndian.AppendUint64(nil, uint64(token)^1<<63))+"a")
		if err := m.store.PutSystem(storeapi.Pair{Key: name + acceptedEntry, Value: make([]byte, acceptor.PageBytes)}); err != nil {
			t.Fatal(err)
		}
		for _, span := range []vnodes.Range{{Start: vnodes.MinToken, End: token - 1}, {Start: token, End: vnodes.MaxToken}, {Start: token - 1, End: token}} {
			after, err := m.replica.Acceptor.DropRounds(testStorage, span, "")
			for after != "" && err == nil {
				after, err = m.replica.Acceptor.DropRounds(testStorage, span, after)
			}
			if gone := m.promises(at); err != nil || gone != (span.End == token) {
				t.Errorf("after %v: gone: %t, %v", span, gone, err)
			}
		}
	})
}
