package replica

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/acceptor"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/paxos"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
)

var (
	everyNode = []int{0, 1, 2}
	wholeRing = vnodes.Range{Start: vnodes.MinToken, End: vnodes.MaxToken}
)

// ballotAgo is a ballot of a coordinator that never does anything again.
func ballotAgo(ago time.Duration) paxos.Ballot {
	return paxos.Ballot{Time: uint64(time.Now().Add(-ago).UnixMicro()), Node: nodeID(9)}
}

// orphan is such a coordinator's transaction on the partitions a and b.
func orphan() *message.Vote {
	v := &message.Vote{ID: ballotAgo(2 * time.Second), Epoch: 3}
	for _, k := range []string{"a", "b"} {
		v.Participants = append(v.Participants, message.Participant{Storage: testStorage, Token: specOfKey(k).Token, Key: []byte(k)})
	}
	return v
}

// proposal sets a partition to a value, or with 0 writes nothing.
func (c *testCluster) proposal(ballot paxos.Ballot, v *message.Vote, k string, value int) *message.ProposalMessage {
	m := mutation(k, 1, strconv.Itoa(value), int64(ballot.Time))
	if value == 0 {
		m.Rows = nil
	}
	p := &message.Proposal{Origin: ballot, Stamp: int64(ballot.Time), Mutation: m.Append(nil), Vote: v}
	return &message.ProposalMessage{Fence: message.Fence{Ring: 3}, Ballot: ballot, Value: p.Append(nil)}
}

// send has some replicas accept a proposal, and some commit it.
func (c *testCluster) send(m *message.ProposalMessage, accept, commit []int) {
	done := make(chan bool, 1)
	for _, i := range accept {
		c.nodes[i].runAccept(m, func(r *message.AcceptReply, err error) { done <- err == nil && r.OK })
		if !<-done {
			c.t.Errorf("node %d doesn't accept", i)
		}
	}
	for _, i := range commit {
		c.nodes[i].runCommit(m, func(err error) { done <- err == nil })
		if !<-done {
			c.t.Errorf("node %d doesn't commit", i)
		}
	}
}

// restart gives a node a new replica, which knows only what a store has.
func (m *testNode) restart(store *memStore) {
	m.c.settle()
	m.replica.Close()
	o := m.replica.Options
	o.Store, m.store = store, store
	m.replica = New(o)
	m.replica.Register(m)
	m.coordinator.Local, m.txn.Local = m.replica, m.replica.Acceptor
}

// watchVotes lets all replicas recover their open votes, until stop.
func (c *testCluster) watchVotes() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	for _, m := range c.nodes {
		running.Go(func() { m.replica.Acceptor.WatchVotes(ctx, m.txn.Recover) })
	}
	return func() {
		cancel()
		running.Wait()
	}
}

// orphanStates are what a dead coordinator may leave behind, and the values of a and b that must come of it.
var orphanStates = []struct {
	name  string
	leave func(c *testCluster, v *message.Vote)
	a, b  int
}{
	{"all votes chosen", func(c *testCluster, v *message.Vote) {
		c.send(c.proposal(v.ID, v, "a", 5), []int{0, 1}, nil)
		c.send(c.proposal(v.ID, v, "b", 6), []int{1, 2}, nil)
	}, 5, 6},
	{"one vote missing", func(c *testCluster, v *message.Vote) {
		c.send(c.proposal(v.ID, v, "a", 5), everyNode, nil)
	}, 0, 0},
	{"one vote lost to a write", func(c *testCluster, v *message.Vote) {
		c.send(c.proposal(v.ID, v, "a", 5), everyNode, nil)
		c.send(c.proposal(v.ID, v, "b", 6), []int{0}, nil)
		c.send(c.proposal(ballotAgo(time.Second), nil, "b", 7), []int{1, 2}, nil)
	}, 0, 7},
	{"one commit, overwritten since", func(c *testCluster, v *message.Vote) {
		c.send(c.proposal(v.ID, v, "a", 5), []int{0, 1}, nil)
		c.send(c.proposal(v.ID, v, "b", 6), []int{1, 2}, []int{1, 2})
		c.send(c.proposal(ballotAgo(time.Second), nil, "b", 7), everyNode, everyNode)
	}, 5, 7},
	{"the commit of a partition that it only read", func(c *testCluster, v *message.Vote) {
		c.send(c.proposal(v.ID, v, "a", 5), []int{0, 1}, nil)
		c.send(c.proposal(v.ID, v, "b", 0), everyNode, everyNode)
	}, 5, 0},
	{"a third participant whose table is gone", func(c *testCluster, v *message.Vote) {
		v.Participants = append(v.Participants, message.Participant{Storage: 99, Key: []byte("c")})
		c.send(c.proposal(v.ID, v, "a", 5), everyNode, nil)
		c.send(c.proposal(v.ID, v, "b", 6), everyNode, nil)
	}, 5, 6},
}

func TestRecovery(t *testing.T) {
	byReplicas := func(c *testCluster) {
		stop := c.watchVotes()
		time.Sleep(2 * time.Second)
		stop()
	}
	finders := map[string]func(c *testCluster){
		"a SERIAL read": func(c *testCluster) {
			_, err := c.nodes[2].read(consistency.Serial, "a")
			c.must(err)
		},
		"a lightweight transaction": func(c *testCluster) {
			c.must(c.nodes[2].txn.Conditional(context.Background(), &txn.ConditionalRequest{
				Serial: consistency.Serial, Level: consistency.Quorum, Table: c.table, Spec: specOfKey("a"),
				Decide: func([]byte, int64) (*row.Mutation, error) { return nil, nil }}))
		},
		"a transaction": func(c *testCluster) { c.must(c.nodes[2].transact(reading(c.transfer("a", "c")))) },
		"the replicas":  byReplicas,
		"the replicas after a restart": func(c *testCluster) {
			for _, m := range c.nodes {
				m.restart(m.store)
				c.must(m.replica.Acceptor.FindVotes(context.Background(), testStorage))
			}
			byReplicas(c)
		},
	}
	for _, state := range orphanStates {
		for name, find := range finders {
			t.Run(state.name+"/"+name, func(t *testing.T) {
				bubble(t, 3, 3, func(_ *testing.T, c *testCluster) {
					state.leave(c, orphan())
					find(c)
					c.nodes[0].wantAt(consistency.Quorum, state.a, state.b) // which recovers nothing
					c.nodes[1].want(state.a, state.b)
				})
			})
		}
	}
}

// Node 2 stands still, and node 1 has promised a competitor.
func TestRecoveryDoesNotWaitForAStoppedReplica(t *testing.T) {
	bubble(t, 3, 3, func(t *testing.T, c *testCluster) {
		v, begun := orphan(), time.Now()
		c.send(c.proposal(v.ID, v, "a", 5), []int{0, 1}, nil)
		c.send(c.proposal(ballotAgo(-time.Second), nil, "b", 7), []int{1}, nil)
		c.lose(func(_, to, _ int) bool { return to == 2 })
		if err := c.nodes[0].txn.Recover(context.Background(), v, v.Weight(0)); err != nil || time.Since(begun) > 300*time.Millisecond {
			t.Errorf("%v after %v", err, time.Since(begun))
		}
	})
}

// reading makes a request write nothing.
func reading(r *txn.Request) *txn.Request {
	r.Evaluate = func(*txn.Transaction) ([]coordinator.Write, error) { return nil, nil }
	return r
}

// Node 2 accepts the abort and misses its commit. The next round brings it what was accepted under that ballot.
func TestAnAbortedVoteIsNotCaughtUp(t *testing.T) {
	bubble(t, 3, 3, func(_ *testing.T, c *testCluster) {
		v := orphan()
		c.send(c.proposal(v.ID, v, "a", 5), everyNode, nil)
		c.lose(func(_, to, verb int) bool { return (to == 2) == (verb == int(rpc.VerbPaxosCommit)) })
		c.must(c.nodes[0].txn.Recover(context.Background(), v, v.Weight(0)))
		c.revive()
		c.nodes[2].want(0, 0)
		c.nodes[2].wantAt(consistency.All, 0, 0)
	})
}

// Node 0 promises before the vote on b is committed, and node 1 after the next round has replaced the vote.
func TestTheFenceFindsAMarkerThatThePromisesMiss(t *testing.T) {
	bubble(t, 3, 3, func(_ *testing.T, c *testCluster) {
		v := orphan()
		c.send(c.proposal(v.ID, v, "a", 5), []int{0, 1}, nil)
		c.send(c.proposal(v.ID, v, "b", 6), []int{1, 2}, nil)
		c.nodes[1].ahead(rpc.VerbBundle, 1, func() {
			c.send(c.proposal(v.ID, v, "b", 6), nil, []int{0, 2})
			c.send(c.proposal(ballotAgo(time.Second), nil, "b", 0), []int{1, 2}, nil)
		})
		c.kill(2)
		c.must(c.nodes[0].txn.Recover(context.Background(), v, v.Weight(0)))
		c.nodes[0].want(5, 6)
	})
}

// Only node 2 accepts the votes, and the coordinator's recovery doesn't reach it. The client has left by then.
func TestAnAbortedTransactionNeverCommits(t *testing.T) {
	bubble(t, 3, 3, func(t *testing.T, c *testCluster) {
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		c.lose(func(_, to, verb int) bool { return to == 2 && verb != int(rpc.VerbPaxosAccept) })
		err := c.nodes[0].txn.Transact(ctx, once(c.transfer("a", "b"), func() {
			cancel()
			for _, m := range c.nodes[:2] {
				for _, k := range []string{"a", "b"} {
					promised := make(chan error)
					read := message.ReadMessage{Fence: message.Fence{Ring: 3}, Spec: specOfKey(k)}
					m.runPrepare(&message.PrepareMessage{Ballot: ballotAgo(-time.Millisecond), Read: read},
						func(_ *message.PrepareReply, err error) { promised <- err })
					c.must(<-promised)
				}
			}
		}))
		if !errors.Is(err, context.Canceled) {
			t.Fatal(err)
		}
		c.revive()
		c.nodes[2].want(0, 0)
	})
}

// intercept lets f take a verb's proposals on nodes 1 and 2 before their replicas do. With false they get none.
func (c *testCluster) intercept(verb rpc.Verb, f func(in *rpc.Inbound, first bool, key string) bool) {
	for _, m := range c.nodes[1:] {
		for _, outer := range []rpc.Verb{verb, rpc.VerbBundle} {
			handle := m.handlers[outer]
			m.handlers[outer] = func(in *rpc.Inbound) {
				inner, bodies := verb, [][]byte{in.Body}
				if outer == rpc.VerbBundle {
					inner, bodies, _ = message.DecodeBundle(in.Body)
				}
				m, err := message.DecodeProposalMessage(bodies[0])
				if err != nil || inner != verb {
					handle(in)
					return
				}
				p, mutation, err := message.DecodeProposal(m.Value)
				if err != nil || f(in, p.Vote != nil && p.Origin == m.Ballot, string(mutation.Key)) {
					handle(in)
				}
			}
		}
	}
}

// loseAcceptReplies lets the first votes be accepted. Their coordinator only learns, later, that the connections broke.
func (c *testCluster) loseAcceptReplies(after time.Duration) {
	until := time.Now().Add(after)
	c.intercept(rpc.VerbPaxosAccept, func(in *rpc.Inbound, first bool, _ string) bool {
		if reply := in.Reply; first && time.Now().Before(until) {
			in.Reply = func([]byte, error) { time.AfterFunc(time.Until(until), func() { reply(nil, rpc.ErrUnreachable) }) }
		}
		return true
	})
}

func TestAFailedAcceptIsNoAbort(t *testing.T) {
	for _, recoveredByOthers := range []bool{false, true} {
		bubble(t, 3, 3, func(t *testing.T, c *testCluster) {
			c.loseAcceptReplies(time.Second)
			if recoveredByOthers {
				time.AfterFunc(100*time.Millisecond, func() { c.nodes[1].want(-1, 1) })
			}
			c.must(c.nodes[0].transact(c.transfer("a", "b")))
			c.nodes[2].want(-1, 1)
			if n := c.markers(); n != 0 {
				t.Errorf("%d markers are left", n)
			}
		})
	}
}

// sweep has all nodes forget their old markers.
func (c *testCluster) sweep() {
	for _, m := range c.nodes {
		old, _, err := m.replica.Acceptor.OldMarkers(testStorage, "")
		for _, o := range old {
			err = errors.Join(err, m.txn.ForgetMarker(context.Background(), o.Marker, o.Vote))
		}
		if err != nil {
			c.t.Error(err)
		}
	}
}

func TestACoordinatorThatOutlivesTheMarkersReportsATimeout(t *testing.T) {
	bubble(t, 3, 3, func(t *testing.T, c *testCluster) {
		for _, m := range c.nodes {
			m.replica.Acceptor.RoundsKept = 500 * time.Millisecond
		}
		c.loseAcceptReplies(time.Second)
		time.AfterFunc(100*time.Millisecond, func() { c.nodes[1].want(-1, 1) })
		time.AfterFunc(700*time.Millisecond, c.sweep)
		if err := c.nodes[0].transact(c.transfer("a", "b")); !txn.OutcomeUnknown(err) {
			t.Errorf("got %v, want a timeout", err)
		}
		c.nodes[2].want(-1, 1)
	})
}

func TestMarkersStayUntilAllCommitsAreOnQuorums(t *testing.T) {
	bubble(t, 3, 3, func(t *testing.T, c *testCluster) {
		c.intercept(rpc.VerbPaxosCommit, func(in *rpc.Inbound, first bool, key string) bool {
			if first && key == "b" {
				in.Reply(nil, rpc.ErrUnreachable)
			}
			return !first || key != "b"
		})
		r := c.transfer("a", "b")
		transfer := r.Evaluate
		r.Evaluate = func(tx *txn.Transaction) ([]coordinator.Write, error) {
			writes, err := transfer(tx)
			large := mutation("a+", 1, string(make([]byte, 1<<16)), tx.Stamp) // so that a and b are in different bundles
			return append(writes, coordinator.Write{Table: c.table, Mutation: large}), err
		}
		if err := c.nodes[0].transact(r); !txn.OutcomeUnknown(err) || !strings.Contains(err.Error(), "read at SERIAL") {
			t.Errorf("got %v, want a timeout that warns against a blind retry", err)
		}
		c.markers()
		c.kill(0)
		c.nodes[1].want(-1, 1)
	})
}

func TestMarkersOutliveRoundsUntilTheyAreSwept(t *testing.T) {
	bubble(t, 3, 3, func(t *testing.T, c *testCluster) {
		v := orphan()
		c.send(c.proposal(v.ID, v, "a", 5), everyNode, everyNode)
		c.send(c.proposal(v.ID, v, "b", 6), everyNode, nil)
		if c.sweep(); c.markers() != 3 {
			t.Error("young markers were swept")
		}
		time.Sleep(25 * time.Hour)
		if n := c.nodes[0].forget(); n != 1 {
			t.Errorf("the rounds of %d partitions were forgotten, want those of a", n)
		}
		if c.sweep(); c.markers() != 0 {
			t.Error("old markers are left")
		}
		c.nodes[1].wantAt(consistency.Quorum, 5, 6)
	})
}

// Node 0 hands its range to a new replica. Node 2, the other one with the marker, then dies.
func TestMarkersMoveWithTheirRange(t *testing.T) {
	bubble(t, 3, 3, func(t *testing.T, c *testCluster) {
		v, m := orphan(), c.nodes[0]
		c.send(c.proposal(v.ID, v, "a", 5), []int{0, 1}, nil)
		c.send(c.proposal(v.ID, v, "b", 6), []int{0, 2}, []int{0, 2})
		c.send(c.proposal(ballotAgo(time.Second), nil, "b", 7), everyNode, everyNode)
		state, err := m.replica.Acceptor.RoundsOf(&message.RoundsMessage{Storage: testStorage, Range: wholeRing})
		c.must(err)
		_, err = m.replica.Acceptor.DropRounds(testStorage, wholeRing, "")
		if c.must(err); len(m.store.system) != 0 {
			t.Errorf("the former replica keeps %d entries", len(m.store.system))
		}
		m.restart(&memStore{partitions: m.store.partitions})
		if c.must(m.replica.Acceptor.Adopt(state.Entries)); m.replica.Acceptor.OpenVotes() != 1 {
			t.Error("the new replica doesn't watch the open vote")
		}
		c.kill(2)
		c.nodes[1].want(5, 7)
	})
}

func TestACommitOfAVoteIsSynced(t *testing.T) {
	bubble(t, 3, 3, func(t *testing.T, c *testCluster) {
		c.nodes[0].replica.Acceptor.SyncedWrites = false
		syncs := &c.nodes[0].store.syncs
		v := orphan()
		c.send(c.proposal(v.ID, v, "a", 5), nil, []int{0})
		c.send(c.proposal(ballotAgo(time.Second), nil, "a", 7), nil, []int{0})
		if n := syncs.Load(); n != 1 {
			t.Errorf("%d syncs for one vote and one lightweight transaction", n)
		}
	})
}

// A table that the recovering node lacks may be new to it. One that it has may be gone on the replicas.
func TestRecoveryUsesTheNewestSchema(t *testing.T) {
	for name, voteEpoch := range map[string]uint64{"of the vote": 4, "of a replica": 3} {
		bubble(t, 3, 3, func(t *testing.T, c *testCluster) {
			v, old := orphan(), c.nodes[0].View()
			v.Epoch, v.ID.Node = voteEpoch, nodeID(1)
			c.send(c.proposal(v.ID, v, "a", 5), everyNode, nil)
			c.nodes[1].setView(view.New(4, old.Ring, old.Catalog))
			c.kill(map[uint64]int{4: 1, 3: 2}[voteEpoch])
			if c.must(c.nodes[0].txn.Recover(context.Background(), v, v.Weight(0))); c.nodes[0].View().Epoch != 4 {
				t.Errorf("it recovered without the schema %s", name)
			}
		})
	}
}

func TestTransactionsAreFinishedBeforeADrop(t *testing.T) {
	bubble(t, 3, 3, func(t *testing.T, c *testCluster) {
		defer c.watchVotes()()
		orphanStates[0].leave(c, orphan())
		begun := time.Now()
		c.must(c.nodes[0].txn.FinishTransactions(context.Background(), []row.StorageID{testStorage}))
		if took := time.Since(begun); took >= acceptor.VoteAge {
			t.Errorf("it took %v", took)
		}
		c.nodes[0].wantAt(consistency.Quorum, 5, 6)
		if err := c.nodes[1].transact(c.transfer("a", "b")); err == nil {
			t.Error("a transaction on the closed table was committed")
		}
		time.Sleep(acceptor.ClosedFor) // the table was not dropped after all
		c.must(c.nodes[1].transact(c.transfer("a", "b")))
		c.nodes[2].want(4, 7)
	})
}

func TestVoteEncoding(t *testing.T) {
	v := orphan()
	raw := v.Append(nil)
	if got, err := message.DecodeVote(raw); err != nil || !slices.Equal(got.Append(nil), raw) || got.ID != v.ID {
		t.Errorf("decoded %+v, %v", got, err)
	}
	for n := range raw {
		if _, err := message.DecodeVote(raw[:n]); !errors.Is(err, row.ErrCorrupt) {
			t.Errorf("the first %d bytes: %v", n, err)
		}
	}
}

// largeOrphan leaves the votes of a transaction on 60 partitions of its own. It lacks the vote on a partition "common".
func (c *testCluster) largeOrphan(name string) *message.Vote {
	v, keys := &message.Vote{ID: ballotAgo(time.Second), Epoch: 3}, []string{"common"}
	for i := range 60 {
		keys = append(keys, name+strconv.Itoa(i))
	}
	for _, k := range keys {
		v.Participants = append(v.Participants, message.Participant{Storage: testStorage, Token: specOfKey(k).Token, Key: []byte(k)})
	}
	for _, k := range keys[1:] {
		c.send(c.proposal(v.ID, v, k, 5), everyNode, nil)
	}
	time.Sleep(time.Millisecond) // the next one gets another id
	return v
}

func TestLargeRecoveryMayTakeLongerThanAWrite(t *testing.T) {
	bubble(t, 3, 3, func(_ *testing.T, c *testCluster) {
		v := c.largeOrphan("a")
		c.mu.wait = func(int) time.Duration { return 800 * time.Millisecond }
		c.must(c.nodes[0].txn.Recover(context.Background(), v, v.Weight(0)))
	})
}

// The four steps of each take 400 ms.
func TestLargeRecoveriesOfOneNodeDoNotPreemptEachOther(t *testing.T) {
	bubble(t, 3, 3, func(t *testing.T, c *testCluster) {
		votes := []*message.Vote{c.largeOrphan("a"), c.largeOrphan("b"), c.largeOrphan("c")}
		c.mu.wait = func(int) time.Duration { return 100 * time.Millisecond }
		var running sync.WaitGroup
		begun := time.Now()
		for i, v := range votes {
			running.Go(func() {
				err := c.nodes[0].txn.Recover(context.Background(), v, v.Weight(0))
				if err != nil || time.Since(begun) > time.Duration(i+1)*450*time.Millisecond {
					t.Errorf("%v after %v", err, time.Since(begun))
				}
			})
			time.Sleep(50 * time.Millisecond)
		}
		running.Wait()
	})
}
