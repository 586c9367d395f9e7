package replica

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/acceptor"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/gossip/paxos"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/storage"
)

// ceilingCluster is three replicas that keep ceilings.
type ceilingCluster struct {
	*testCluster
	stop [3]func() // a node's jobs
	keys int
}

func withCeilings(t *testing.T, test func(*testing.T, *ceilingCluster)) {
	bubble(t, 3, 3, func(t *testing.T, plain *testCluster) {
		c := &ceilingCluster{testCluster: plain}
		c.nodes[0].view.Version = acceptor.CeilingSince // all nodes share the view
		for i := range c.nodes {
			c.start(i)
			defer func() { c.stop[i]() }()
		}
		test(t, c)
	})
}

func (c *ceilingCluster) acceptor(i int) *acceptor.Acceptor { return c.nodes[i].replica.Acceptor }

func (c *ceilingCluster) start(i int) {
	a, stopped := c.acceptor(i), make(chan struct{})
	a.SyncedWrites, a.ClockProven = true, func() bool { return true }
	c.must(a.LoadCeilings())
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		defer close(stopped)
		a.KeepPromises(ctx)
	}()
	c.stop[i] = func() { cancel(); <-stopped }
}

// crash restarts a node with the system entries that it has synced.
func (c *ceilingCluster) crash(i int) {
	old, nodes := c.nodes[i], c.nodes
	synced := old.store.syncedSystem()
	c.stop[i]()
	old.txn.Close()
	old.batches.Close()
	old.replica.Close()
	m := c.addNode(i, old.View())
	m.store.system, m.store.partitions = synced, old.store.partitions
	c.mu.Lock()
	nodes[i], c.nodes = m, nodes
	c.start(i)
	c.mu.Unlock()
	c.settle()
}

// writeOn runs an LWT on a new partition, and returns the number of synced writes on all nodes.
func (c *ceilingCluster) writeOn(i int) int {
	c.keys++
	return c.syncsOf(func() {
		_, err := c.nodes[i].addOne(context.Background(), fmt.Sprint("key", c.keys))
		c.must(err)
	})
}

func (c *ceilingCluster) syncsOf(work func()) (syncs int) {
	for _, m := range c.nodes {
		m.store.puts.Store(0)
	}
	work()
	c.settle()
	for _, m := range c.nodes {
		syncs += int(m.store.puts.Load())
	}
	return syncs
}

// warm makes the table busy on some nodes, and waits for the end of the period.
func (c *ceilingCluster) warm(nodes ...int) {
	for range 3 {
		for _, i := range nodes {
			c.writeOn(i)
		}
	}
	time.Sleep(acceptor.CeilingPeriod)
}

func (c *ceilingCluster) promises(i int, b paxos.Ballot) bool {
	spec := storage.ReadSpec{Storage: testStorage, Token: vnodes.PartitionToken([]byte("k")), Key: []byte("k")}
	done := make(chan bool, 1)
	m := &message.PrepareMessage{Ballot: b, Read: message.ReadMessage{Fence: message.Fence{Ring: 3}, Spec: spec}}
	c.nodes[i].runPrepare(m, func(r *message.PrepareReply, err error) { done <- err == nil && r.OK })
	return <-done
}

func (c *ceilingCluster) accepts(i int, b paxos.Ballot) bool {
	written, done := mutation("k", 1, "1", int64(b.Time)), make(chan bool, 1)
	value := (&message.Proposal{Origin: b, Stamp: int64(b.Time), Mutation: written.Append(nil)}).Append(nil)
	m := &message.ProposalMessage{Fence: message.Fence{Ring: 3}, Ballot: b, Value: value}
	c.nodes[i].runAccept(m, func(r *message.AcceptReply, err error) { done <- err == nil && r.OK })
	return <-done
}

// promiseUnsynced has nodes 1 and 2 promise a ballot under their ceilings.
func (c *ceilingCluster) promiseUnsynced() paxos.Ballot {
	c.warm(0, 1, 2)
	b, ok := ballotAgo(0), false
	if syncs := c.syncsOf(func() { ok = c.promises(1, b) && c.promises(2, b) }); !ok || syncs != 0 {
		c.t.Fatalf("promised: %v, with %d syncs", ok, syncs)
	}
	return b
}

// readWithout reads the partition at SERIAL while a node is down.
func (c *ceilingCluster) readWithout(down int) []string {
	c.kill(down)
	defer c.revive()
	rows, err := c.nodes[0].read(consistency.Serial, "k")
	c.must(err)
	c.settle()
	return rows
}

func TestWhichPromisesAreSynced(t *testing.T) {
	const accepts, promises = 2, 2
	for name, tc := range map[string]struct {
		change func(*ceilingCluster)
		syncs  int
	}{
		"a busy table":   {func(*ceilingCluster) {}, accepts + 3},
		"a held upgrade": {func(c *ceilingCluster) { c.nodes[0].view.Version-- }, promises + accepts + 3},
		"a member down":  {func(c *ceilingCluster) { c.kill(2) }, promises + accepts + 2},
		"periodic syncs": {func(c *ceilingCluster) { c.acceptor(0).SyncedWrites = false }, 1 + accepts + 3},
		"a doubtful clock": {
			func(c *ceilingCluster) { c.acceptor(0).ClockProven = func() bool { return false } }, 1 + accepts + 3,
		},
	} {
		t.Run(name, func(t *testing.T) {
			withCeilings(t, func(t *testing.T, c *ceilingCluster) {
				tc.change(c)
				c.warm(0, 1, 2)
				if syncs := c.writeOn(0); syncs != tc.syncs {
					t.Errorf("%d syncs, want %d", syncs, tc.syncs)
				}
			})
		})
	}
}

func TestAPromiseSurvivesACrash(t *testing.T) {
	for name, ahead := range map[string]time.Duration{"below the ceiling": 0, "above the ceiling": 3 * time.Second} {
		t.Run(name, func(t *testing.T) {
			withCeilings(t, func(t *testing.T, c *ceilingCluster) {
				c.warm(0, 1, 2)
				b, lower := ballotAgo(-ahead), ballotAgo(time.Millisecond-ahead)
				if !c.promises(1, b) {
					t.Fatal("no promise")
				}
				for range 2 {
					if c.crash(1); c.promises(1, b) || c.accepts(1, lower) {
						t.Fatal("the promise is broken")
					}
				}
				begun := time.Now()
				if c.writeOn(1); time.Since(begun) > 20*time.Millisecond {
					t.Errorf("the next write took %v", time.Since(begun))
				}
			})
		})
	}
}

// Node 1 forgets its promise for a proposal that reaches only node 2.
func TestAForgottenPromiseHidesNoProposal(t *testing.T) {
	for name, events := range map[string]func(*ceilingCluster, paxos.Ballot){
		"node 2 is down":      func(c *ceilingCluster, b paxos.Ballot) { c.accepts(2, b); c.kill(2); c.crash(1) },
		"node 2 has answered": func(c *ceilingCluster, b paxos.Ballot) { c.accepts(2, b); c.crash(1); c.awaitRecovery(1) },
		"the proposal is late": func(c *ceilingCluster, b paxos.Ballot) {
			c.crash(1)
			c.awaitRecovery(1)
			c.accepts(2, b)
		},
		"the proposal is being stored": func(c *ceilingCluster, b paxos.Ballot) {
			c.nodes[2].store.slowStart.Store(int64(100 * time.Millisecond))
			go c.accepts(2, b)
			c.settle()
			c.crash(1)
			c.awaitRecovery(1)
		},
		"the proposal is on a later page": func(c *ceilingCluster, b paxos.Ballot) {
			for token := range "abc" { // commit markers at the ring's start
				name := storage.TableEntry(testStorage, fmt.Sprintf("\x00\x01%40d\x02", token))
				c.must(c.nodes[2].store.PutSystem(storage.Pair{Key: name, Value: make([]byte, acceptor.PageBytes)}))
			}
			c.accepts(2, b)
			c.crash(1)
			c.awaitRecovery(1)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withCeilings(t, func(t *testing.T, c *ceilingCluster) {
				events(c, c.promiseUnsynced())
				if first, second := c.readWithout(2), c.readWithout(1); len(first)+len(second) > 0 {
					t.Errorf("read %v, and then %v", first, second)
				}
			})
		})
	}
}

func (c *ceilingCluster) awaitRecovery(i int) {
	time.Sleep(2 * time.Second)
	if n := c.acceptor(i).RecoveringTables(); n != 0 {
		c.t.Fatalf("%d tables are still recovering", n)
	}
}

func TestRecoveryOfPromisesRequiresEveryMember(t *testing.T) {
	withCeilings(t, func(t *testing.T, c *ceilingCluster) {
		barrier := func(i int) error {
			_, _, err := c.acceptor(i).OpenPromises(t.Context(), testStorage, "", func(vnodes.Token, []byte) bool { return true })
			return err
		}
		c.promiseUnsynced()
		c.kill(2)
		c.crash(1)
		empty := vnodes.Range{Start: 1, End: 2}
		if has, err := c.acceptor(1).HasRounds(testStorage, empty); !has || err != nil {
			t.Errorf("a move would skip the Paxos state: %v", err)
		}
		source, _ := c.nodes[0].View().Ring.Node(nodeID(1))
		page, err := c.nodes[0].coordinator.RoundsFrom(source, c.table, empty, "")
		c.must(err)
		c.must(c.acceptor(0).Inherit(testStorage, page.Forgotten))
		time.Sleep(time.Minute)
		if c.crash(0); !errors.Is(barrier(0), acceptor.ErrInquiryBlocked) || !errors.Is(barrier(1), acceptor.ErrInquiryBlocked) {
			t.Error("a barrier goes on without the member that may have a proposal")
		}
		c.revive()
		c.awaitRecovery(0)
		c.must(errors.Join(barrier(0), barrier(1)))
		if syncs := c.syncsOf(func() { c.readWithout(2) }); syncs != 0 {
			t.Errorf("a SERIAL read after the recovery took %d syncs", syncs)
		}
	})
}

func TestNoCeilingOutlastsItsUse(t *testing.T) {
	for name, end := range map[string]func(*ceilingCluster){
		"a stop": func(c *ceilingCluster) { c.stop[1]() },
		"an idle node": func(c *ceilingCluster) {
			time.Sleep(2 * acceptor.CeilingPeriod)
			if syncs := c.syncsOf(func() { time.Sleep(time.Hour) }); syncs != 0 {
				c.t.Errorf("%d syncs in an idle hour", syncs)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			withCeilings(t, func(t *testing.T, c *ceilingCluster) {
				b := c.promiseUnsynced()
				end(c)
				c.kill(2)
				if c.crash(1); c.acceptor(1).RecoveringTables() != 0 || c.promises(1, b) {
					t.Error("the node has forgotten promises")
				}
			})
		})
	}
}

func TestASoleReplicaSyncsOnlyPromisesToOthers(t *testing.T) {
	bubble(t, 1, 1, func(t *testing.T, plain *testCluster) {
		c := &ceilingCluster{testCluster: plain}
		for proposer, want := range []int{0, 1} {
			b := paxos.Ballot{Time: ballotAgo(0).Time, Node: nodeID(proposer)}
			if syncs := c.syncsOf(func() { c.promises(0, b) }); syncs != want {
				t.Errorf("%d syncs for node %d, want %d", syncs, proposer, want)
			}
		}
	})
}

// After a crash the clock would not keep the node from giving that ballot to another transaction.
func TestASoleReplicaSyncsItsOwnBallotIfThatIsAhead(t *testing.T) {
	bubble(t, 1, 1, func(t *testing.T, plain *testCluster) {
		c := &ceilingCluster{testCluster: plain}
		for want, ago := range []time.Duration{time.Millisecond, -time.Minute} {
			b, ok := ballotAgo(ago), false
			b.Node = c.acceptor(0).Self
			if syncs := c.syncsOf(func() { ok = c.promises(0, b) }); !ok || syncs != want {
				t.Errorf("a ballot of %v ago: promised %v with %d syncs, want %d", ago, ok, syncs, want)
			}
		}
	})
}
