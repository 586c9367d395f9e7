package locks

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// world is a cluster of lock services in virtual time. Sessions run on nodes 1 and 2. Gossip notices no failure.
type world struct {
	view.Cluster
	t       *testing.T
	random  *rand.Rand
	members []vnodes.Node
	factor  int
	crashes bool
	joined  byte
	current atomic.Pointer[view.View]
	nodes   [32]atomic.Pointer[Service]
	stops   [32]func()
	cut     [32][32]atomic.Bool
	work    sync.WaitGroup
}

func (w *world) View() *view.View             { return w.current.Load() }
func (w *world) Alive(vnodes.HostID) bool     { return true }
func (w *world) Unhealthy(vnodes.HostID) bool { return false }
func (w *world) Peer(n *vnodes.Node) rpc.Peer { return rpc.Peer{ID: n.ID} }

type testLink struct {
	rpc.Transport
	w    *world
	from byte
}

func (testLink) Broken(vnodes.HostID) bool { return false }

func (l testLink) Send(c *rpc.Call) {
	w, to, answered := l.w, c.To.ID[0], make(chan []byte, 1)
	w.work.Go(func() {
		time.Sleep(time.Millisecond)
		s := w.nodes[to].Load()
		if s == nil || w.nodes[l.from].Load() == nil {
			c.Done(nil, errSilent)
			return
		}
		if !w.cut[l.from][to].Load() {
			s.Handle(&rpc.Inbound{Body: c.Body, Reply: func(body []byte, _ error) {
				if !w.cut[to][l.from].Load() && w.nodes[to].Load() == s {
					answered <- body
				}
			}})
		}
		select {
		case body := <-answered:
			c.Done(body, nil)
		case <-time.After(c.Timeout):
			c.Done(nil, errSilent)
		}
	})
}

func (w *world) publish() {
	keyspaces := map[string]*schema.Keyspace{"": {Replication: vnodes.Replication{Factor: w.factor}}}
	w.current.Store(view.New(1, vnodes.NewRing(1, w.members), &schema.Catalog{Keyspaces: keyspaces}))
}

func (w *world) start(id byte) {
	link := testLink{w: w, from: id}
	o := &coordinator.Options{Self: vnodes.HostID{id}, Cluster: w, Transport: link, Incarnation: w.random.Uint64()}
	o.Links.Network = link
	s := New(o, func() []vnodes.HostID { return nil })
	ctx, cancel := context.WithCancel(w.t.Context())
	w.nodes[id].Store(s)
	w.stops[id] = func() { w.nodes[id].Store(nil); cancel() }
	w.work.Go(func() { s.Run(ctx) })
}

func (w *world) token() vnodes.Token { return vnodes.Token(w.random.Uint64()) }

func (w *world) join() {
	w.joined++
	w.members = append(w.members, vnodes.Node{ID: vnodes.HostID{w.joined}, Tokens: []vnodes.Token{w.token()}})
	w.publish()
	w.start(w.joined)
}

// change makes one random change, and returns its name.
func (w *world) change() string {
	at := 2 + w.random.IntN(len(w.members)-2)
	id := w.members[at].ID[0]
	switch kind := w.random.IntN(7); {
	case kind == 0:
		w.join()
		w.join()
		return "two joins"
	case kind == 1 && len(w.members) > 3:
		w.members = slices.Delete(w.members, at, at+1)
		w.publish()
		w.nodes[id].Load().Leave(w.t.Context())
		w.stops[id]()
		return "a decommission"
	case kind <= 2:
		w.factor, w.members[at].Tokens = 1+w.random.IntN(3), []vnodes.Token{w.token()}
		w.publish()
		return "a move of ranges"
	case kind == 3:
		w.cut[1+w.random.IntN(2)][id].Store(true)
		return "a one-way cut"
	case kind == 4 && w.crashes:
		time.Sleep(2 * renewEvery) // a crash may lose younger row locks
	default:
		w.nodes[id].Load().Leave(w.t.Context())
	}
	w.stops[id]()
	time.Sleep(time.Duration(w.random.IntN(3)) * 3 * time.Second)
	w.start(id)
	return "a restart"
}

func (w *world) changeAndRest() {
	w.t.Log(w.change())
	time.Sleep(time.Duration(3000+w.random.IntN(8000)) * time.Millisecond)
	for id := range w.cut {
		w.cut[1][id].Store(false)
		w.cut[2][id].Store(false)
	}
}

// hold takes a lock on node 1, and has sessions of node 2 compete for it. The result ends that, and checks the outcome.
func (w *world) hold(l Lock) (release func()) {
	t, r := w.t, Request{Locks: []Lock{l}, Mode: Exclusive}
	holder := w.nodes[1].Load().NewOwner(1)
	if _, err := holder.Acquire(t.Context(), r); err != nil {
		t.Fatalf("%q: %v", l.name, err)
	}
	held, end := context.WithCancel(t.Context())
	var rivals sync.WaitGroup
	for _, policy := range []Policy{Wait, Wait, NoWait, SkipLocked} {
		if policy == SkipLocked && l.table == nil {
			continue
		}
		o, pause := w.nodes[2].Load().NewOwner(2), time.Duration(300+w.random.IntN(3000))*time.Millisecond
		rivals.Go(func() {
			defer o.Close()
			for clock.Sleep(held, pause) == nil {
				skipped, err := o.Acquire(t.Context(), Request{Locks: r.Locks, Mode: r.Mode, Policy: policy, Timeout: time.Hour})
				if err != nil && !errors.Is(err, ErrTaken) || err == nil && skipped == nil && held.Err() == nil {
					t.Errorf("%q is held, and a request with policy %d ends with %v", l.name, policy, err)
					return
				}
			}
		})
	}
	return func() {
		if l.table != nil {
			if _, err := holder.Acquire(t.Context(), Request{Locks: r.Locks, Mode: AccessExclusive}); err != nil {
				t.Errorf("the holder cannot upgrade %q: %v", l.name, err)
			}
		}
		if err := holder.Check(); err != nil {
			t.Errorf("%q: %v", l.name, err)
		}
		end()
		holder.Close()
		rivals.Wait()
	}
}

func (w *world) newLocks() []Lock {
	name := fmt.Sprint(w.token())
	list := []Lock{Advisory(name), Object("", name, false)}
	for range 3 {
		list = append(list, Row(&schema.Table{}, w.token(), nil, nil))
	}
	return list
}

func inWorlds(t *testing.T, seeds uint64, test func(*testing.T, *world)) {
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := &world{t: t, random: rand.New(rand.NewPCG(seed, 0)), factor: 3}
				t.Cleanup(w.work.Wait)
				for range 3 {
					w.join()
					time.Sleep(time.Duration(w.random.IntN(1000)) * time.Millisecond)
				}
				time.Sleep(2 * Lease)
				test(t, w)
			})
		})
	}
}

func TestLocksSurviveChangesOfTheirHosts(t *testing.T) {
	testscale.RequireCIOrRace(t)
	inWorlds(t, 4, func(t *testing.T, w *world) {
		w.crashes = true
		for step := range 4 {
			if step%3 == 0 {
				for _, l := range w.newLocks() {
					defer w.hold(l)()
				}
			}
			w.changeAndRest()
		}
	})
}

func TestBusyLocksHaveOneHolderThroughChanges(t *testing.T) {
	testscale.RequireCIOrRace(t)
	inWorlds(t, 4, func(t *testing.T, w *world) {
		var sessions sync.WaitGroup
		var ended atomic.Bool
		for _, l := range w.newLocks() {
			var holders atomic.Int32
			for i := range 6 {
				o, work := w.nodes[1+i%2].Load().NewOwner(1), time.Duration(50+w.random.IntN(400))*time.Millisecond
				sessions.Go(func() {
					for !ended.Load() && !t.Failed() {
						_, err := o.Acquire(t.Context(), Request{Locks: []Lock{l}, Mode: Exclusive, Timeout: time.Minute})
						count := holders.Add(1)
						time.Sleep(work)
						if err = errors.Join(err, o.Check()); err != nil || count > 1 {
							t.Errorf("%q has %d holders: %v", l.name, count, err)
						}
						holders.Add(-1)
						o.Close()
					}
				})
			}
		}
		for range 3 {
			w.changeAndRest()
		}
		ended.Store(true)
		sessions.Wait()
	})
}

func TestBriefWaitsAreNoEdges(t *testing.T) {
	host := newTable()
	for i, brief := range []bool{false, false, true} {
		id := ID{vnodes.HostID{1}, uint64(i)}
		r := &claimRequest{ID: id, Owner: Session{ID: id}, Mode: Exclusive, Names: []string{"r"}, Brief: brief}
		host.acquire(r, time.Now(), func(claimAnswer) {})
	}
	if edges := host.edges(); len(edges) != 1 {
		t.Errorf("got %v, want only the wait of the second claim", edges)
	}
}

func TestLocksOfAnIsolatedNodeAreSoonFree(t *testing.T) {
	inWorlds(t, 4, func(t *testing.T, w *world) {
		holder, list := w.nodes[1].Load().NewOwner(1), w.newLocks()
		take := func(o *Owner, l Lock) {
			if _, err := o.Acquire(t.Context(), Request{Locks: []Lock{l}, Mode: Exclusive, Timeout: 8 * time.Second}); err != nil {
				t.Errorf("%q: %v", l.name, err)
			}
		}
		for _, l := range list {
			take(holder, l)
		}
		time.Sleep(Lease)
		w.cut[1][2].Store(true)
		w.cut[1][3].Store(true)
		var rivals sync.WaitGroup
		for _, l := range list {
			rivals.Go(func() { take(w.nodes[2].Load().NewOwner(2), l) })
		}
		rivals.Wait()
		if err := holder.Check(); !errors.Is(err, ErrLost) {
			t.Errorf("the former holder is told %v", err)
		}
	})
}

func TestASettledRowTakesOneClaim(t *testing.T) {
	inWorlds(t, 4, func(t *testing.T, w *world) {
		o := w.nodes[1].Load().NewOwner(1)
		_, err := o.Acquire(t.Context(), Request{Locks: w.newLocks()[2:3], Mode: Update})
		o.mu.Lock()
		defer o.mu.Unlock()
		if err != nil || len(o.grants[0].parts) != 1 {
			t.Errorf("the request has failed, or has several claims: %v", err)
		}
	})
}
