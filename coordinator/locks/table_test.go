package locks

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

var thisNode, otherNode = vnodes.HostID{1}, vnodes.HostID{2}

var rowModes = []Mode{Reference, KeyShare, Share, NoKeyUpdate, Update, Atomic, KeyChange}

// testHost is a table with a clock that the test moves. It records the answers to each claim.
type testHost struct {
	*table
	now     time.Time
	numbers uint64
	asked   map[ID]int
	answers map[ID][]claimAnswer
}

func newTestHost() *testHost {
	return &testHost{table: newTable(), now: time.Unix(1, 0), asked: map[ID]int{}, answers: map[ID][]claimAnswer{}}
}

// session returns a session by its number. The even ones are on the host's own node.
func session(number int) Session {
	if number%2 == 0 {
		return Session{ID: ID{thisNode, uint64(number)}}
	}
	return Session{ID: ID{otherNode, uint64(number)}}
}

func (h *testHost) newRequest(owner int, mode Mode, policy Policy, names ...string) *claimRequest {
	h.numbers++
	s := session(owner)
	return &claimRequest{ID: ID{s.ID.Node, h.numbers}, Owner: s, Mode: mode, Policy: policy, Names: names, Since: int64(h.numbers)}
}

func (h *testHost) send(r *claimRequest) {
	h.asked[r.ID]++
	h.acquire(r, h.now, func(a claimAnswer) { h.answers[r.ID] = append(h.answers[r.ID], a) })
}

func (h *testHost) lock(owner int, mode Mode, names ...string) ID {
	r := h.newRequest(owner, mode, Wait, names...)
	h.send(r)
	return r.ID
}

// granted reports whether a claim was told that it no longer waits.
func (h *testHost) granted(id ID) bool {
	return slices.ContainsFunc(h.answers[id], func(a claimAnswer) bool { return !a.Waiting })
}

func (h *testHost) copyQueues() map[string]queue {
	copies := map[string]queue{}
	for name, q := range h.queues {
		copies[name] = queue{holders: slices.Clone(q.holders), waiters: slices.Clone(q.waiters)}
	}
	return copies
}

// inTheWay returns the claims of a list that a request conflicts with.
func inTheWay(r *claimRequest, list []*claim) []*claim {
	return slices.DeleteFunc(slices.Clone(list), func(c *claim) bool { return c.Owner == r.Owner || !c.Mode.conflicts(r.Mode) })
}

// ownerIn reports whether a request's owner has another claim in a list.
func ownerIn(r *claimRequest, list []*claim) bool {
	return slices.ContainsFunc(list, func(c *claim) bool { return c.Owner == r.Owner && c.ID != r.ID })
}

// tableTest applies random requests to a table.
type tableTest struct {
	*testing.T
	*testHost
	*rand.Rand
	renewed map[ID]time.Time // of the claims that the table should have
}

func TestTableWithRandomRequests(t *testing.T) {
	testscale.RequireCIOrRace(t)
	for seed := range uint64(200) {
		ok := t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			x := &tableTest{t, newTestHost(), rand.New(rand.NewPCG(seed, 0)), map[ID]time.Time{}}
			for range 200 {
				before := x.copyQueues()
				x.step(seed%2 == 0)
				x.checkInvariants()
				x.checkClaims()
				x.checkOrder(before)
			}
			x.release(slices.SortedFunc(maps.Keys(x.renewed), ID.compare))
			if len(x.queues)+len(x.claims) > 0 {
				t.Errorf("%d queues and %d claims are left", len(x.queues), len(x.claims))
			}
			for id, asked := range x.asked {
				if len(x.answers[id]) != asked {
					t.Errorf("claim %d has %d answers to %d requests", id.Number, len(x.answers[id]), asked)
				}
			}
		})
		if !ok {
			return
		}
	}
}

func (x *tableTest) step(ofRows bool) {
	ids := slices.SortedFunc(maps.Keys(x.renewed), ID.compare)
	if len(ids) == 0 || x.IntN(len(ids)+3) < 3 {
		x.newClaim(ofRows)
		return
	}
	id, unknown := ids[x.IntN(len(ids))], ID{otherNode, 0}
	switch x.IntN(6) {
	case 0:
		x.send(&x.claims[id].claimRequest)
		x.renewed[id] = x.now
	case 1:
		if got := x.renew([]ID{unknown, id}, x.now); !slices.Equal(got, []ID{unknown}) {
			x.Fatalf("renew calls %v unknown, want %v", got, unknown)
		}
		x.renewed[id] = x.now
	case 2, 3:
		x.now = x.now.Add(time.Duration(x.IntN(4)) * time.Second)
		x.tick(thisNode, x.now)
		maps.DeleteFunc(x.renewed, func(id ID, at time.Time) bool { return id.Node != thisNode && x.now.Sub(at) > Lease })
		for id := range x.renewed {
			if id.Node != thisNode && len(x.answers[id]) != x.asked[id] {
				x.Fatalf("claim %d of another node has no answer after a tick", id.Number)
			}
		}
	default:
		x.release([]ID{unknown, id})
		delete(x.renewed, id)
	}
}

// newClaim also checks that NoWait and SkipLocked are answered at once, and are refused what Wait would wait for.
func (x *tableTest) newClaim(ofRows bool) {
	mode := Mode(x.IntN(int(modes)))
	if ofRows {
		mode = rowModes[x.IntN(len(rowModes))]
	}
	r := x.newRequest(x.IntN(6), mode, []Policy{Wait, Wait, Wait, NoWait, SkipLocked}[x.IntN(5)])
	var taken []int
	for i, n := range x.Perm(4)[:1+x.IntN(3)] {
		r.Names = append(r.Names, fmt.Sprint(n))
		q := x.queues[r.Names[i]]
		if q != nil && (len(inTheWay(r, q.holders)) > 0 || len(inTheWay(r, q.waiters)) > 0 && !ownerIn(r, q.holders)) {
			taken = append(taken, i)
		}
	}
	x.send(r)
	x.renewed[r.ID] = x.now
	if r.Policy == Wait {
		if x.granted(r.ID) != (taken == nil) {
			x.Fatalf("%+v is granted: %t, and the taken locks are %v", r, x.granted(r.ID), taken)
		}
	} else if !x.granted(r.ID) || !slices.Equal(x.answers[r.ID][0].Refused, taken) {
		x.Fatalf("%+v has the answers %+v, and the taken locks are %v", r, x.answers[r.ID], taken)
	}
}

func (x *tableTest) checkInvariants() {
	for name, q := range x.queues {
		for _, h := range q.holders {
			if len(inTheWay(&h.claimRequest, q.holders)) > 0 {
				x.Fatalf("two holders of lock %s conflict", name)
			}
		}
		for i, w := range q.waiters {
			if len(inTheWay(&w.claimRequest, slices.Concat(q.holders, q.waiters[:i]))) == 0 {
				x.Fatalf("claim %d waits for lock %s without a conflict", w.ID.Number, name)
			}
		}
	}
}

// checkClaims compares the claims with their leases, their places in the queues, and their answers.
func (x *tableTest) checkClaims() {
	if !maps.EqualFunc(x.claims, x.renewed, func(*claim, time.Time) bool { return true }) {
		x.Fatalf("the table has the claims %v, want %v", slices.Collect(maps.Keys(x.claims)), x.renewed)
	}
	places, queues := 0, x.copyQueues()
	for _, c := range x.claims {
		for i, name := range c.Names {
			holds, waits := i < c.next && !slices.Contains(c.refused, i), i == c.next
			if q := queues[name]; slices.Contains(q.holders, c) != holds || slices.Contains(q.waiters, c) != waits {
				x.Fatalf("claim %d should hold lock %s: %t, and wait for it: %t", c.ID.Number, name, holds, waits)
			}
			if holds || waits {
				places++
			}
		}
		if c.waiting() && x.granted(c.ID) || !c.waiting() && len(x.answers[c.ID]) != x.asked[c.ID] {
			x.Fatalf("claim %d waits: %t, and has the answers %+v", c.ID.Number, c.waiting(), x.answers[c.ID])
		}
	}
	for _, q := range queues {
		places -= len(q.holders) + len(q.waiters)
	}
	if places != 0 {
		x.Fatal("a queue has a claim that has ended")
	}
}

// checkOrder checks that a claim overtakes a conflicting waiter only if its owner holds the lock already.
func (x *tableTest) checkOrder(before map[string]queue) {
	for name, q := range x.queues {
		was, order := before[name], slices.Concat(q.holders, q.waiters)
		for i, c := range order {
			ahead := was.waiters
			if at := slices.Index(ahead, c); at >= 0 {
				ahead = ahead[:at]
			} else if slices.Contains(was.holders, c) || ownerIn(&c.claimRequest, slices.Concat(was.holders, q.holders)) {
				continue
			}
			for _, w := range inTheWay(&c.claimRequest, ahead) {
				if slices.Contains(order[i:], w) {
					x.Fatalf("claim %d has overtaken claim %d at lock %s", c.ID.Number, w.ID.Number, name)
				}
			}
		}
	}
}

func TestHolderGoesBeforeItsWaiters(t *testing.T) {
	h := newTestHost()
	h.lock(1, Share, "table")
	writer := h.lock(2, Exclusive, "table")
	reader := h.lock(3, Share, "table")
	upgrade := h.lock(1, Exclusive, "table")
	if h.granted(writer) || h.granted(reader) || !h.granted(upgrade) {
		t.Errorf("granted: writer %t, reader %t, upgrade %t; want only the upgrade", h.granted(writer), h.granted(reader), h.granted(upgrade))
	}
}

func TestManyWaitersGetALockInOrder(t *testing.T) {
	const waiters = 500
	h := newTestHost()
	var ids []ID
	for owner := range 1 + waiters {
		ids = append(ids, h.lock(owner, Exclusive, "row"))
	}
	edges := h.edges()
	if len(edges) > 2*waiters {
		t.Errorf("%d waiters have %d edges, want at most two each", waiters, len(edges))
	}
	if got := victims(edges, anyClaim); got != nil {
		t.Errorf("a queue without a cycle has the victims %v", got)
	}
	for i, id := range ids {
		if !h.granted(id) || slices.ContainsFunc(ids[i+1:], h.granted) {
			t.Fatalf("after %d releases, the next waiter is not the only holder", i)
		}
		h.release([]ID{id})
	}
	if len(h.queues)+len(h.claims) > 0 {
		t.Errorf("%d queues and %d claims are left", len(h.queues), len(h.claims))
	}
}

func TestChildrenUpdateTheirParentInTurn(t *testing.T) {
	h := newTestHost()
	h.lock(1, Reference, "row")
	deletion := h.lock(9, Update, "row")
	updates := []ID{h.lock(2, NoKeyUpdate, "row")}
	for owner := 3; owner < 6; owner++ {
		if !h.granted(h.lock(owner, Reference, "row")) {
			t.Fatal("a child waits behind a waiting deletion")
		}
		updates = append(updates, h.lock(owner, NoKeyUpdate, "row"))
	}
	for i, id := range updates {
		if !h.granted(id) || h.granted(deletion) {
			t.Fatalf("update %d is not the next holder", i)
		}
		h.release([]ID{id})
	}
}

func TestRequestThatHasYieldedKeepsItsOrder(t *testing.T) {
	h := newTestHost()
	holder, older := h.lock(1, Share, "table"), h.newRequest(2, Exclusive, Wait, "table")
	newer := h.lock(3, Exclusive, "table")
	h.send(older)
	h.release([]ID{holder})
	if !h.granted(older.ID) || h.granted(newer) {
		t.Error("the newer request has got the lock first")
	}
}

func TestSoleWriterPassesOnlyWritersThatWaitForIt(t *testing.T) {
	for held, passes := range map[Mode]bool{RowExclusive: true, RowShare: false, Share: false} {
		h := newTestHost()
		h.lock(1, SoleWriter, "table a")
		h.lock(2, held, "table b")
		further := h.lock(1, SoleWriter, "table b")
		if h.edges(); h.granted(further) {
			t.Fatalf("it has passed a holder of %s that is running", held)
		}
		waiting := h.lock(2, RowExclusive, "table a")
		deadlocked := len(victims(h.edges(), anyClaim)) > 0
		if h.granted(further) != passes || deadlocked == passes || h.granted(waiting) {
			t.Errorf("beside %s: granted is %t, and deadlocked is %t", held, h.granted(further), deadlocked)
		}
	}
}
