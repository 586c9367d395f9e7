package locks

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

func anyClaim(ID) bool { return true }

// waitOf returns the edge of a session's only wait. The claim has the session's id.
func waitOf(waiter, blocker int, since int64) Edge {
	return Edge{Waiter: session(waiter), Blocker: session(blocker), Claim: session(waiter).ID, Since: since}
}

// Each node sees the edges in another order, and looks only at its own claims.
func TestEachCycleHasOneVictim(t *testing.T) {
	for seed := range uint64(500) {
		r := rand.New(rand.NewPCG(seed, 0))
		var edges []Edge
		var want []ID
		for range r.IntN(4) {
			first, size := len(edges), 2+r.IntN(5)
			var newest Edge
			for i, order := 0, r.Perm(size); i < size; i++ {
				e := waitOf(first+order[i], first+order[(i+1)%size], 1+r.Int64N(3)) // many begin in the same microsecond
				if e.Since > newest.Since || e.Since == newest.Since && e.Claim.compare(newest.Claim) > 0 {
					newest = e
				}
				edges = append(edges, e)
			}
			want = append(want, newest.Claim)
		}
		for range r.IntN(6) { // these wait behind a cycle, or for a session that runs
			edges = append(edges, waitOf(len(edges), r.IntN(len(edges)+1)-1, r.Int64N(6)))
		}
		var got []ID
		for _, local := range []bool{true, false} {
			r.Shuffle(len(edges), func(i, j int) { edges[i], edges[j] = edges[j], edges[i] })
			got = append(got, victims(edges, func(claim ID) bool { return (claim.Node == thisNode) == local })...)
		}
		slices.SortFunc(got, ID.compare)
		if slices.SortFunc(want, ID.compare); !slices.Equal(got, want) {
			t.Fatalf("seed %d: the victims are %v, want %v", seed, got, want)
		}
	}
}

func TestWaitThatClosesTwoCyclesIsOneVictim(t *testing.T) {
	edges := []Edge{waitOf(1, 3, 1), waitOf(2, 3, 2), waitOf(3, 1, 3), waitOf(3, 2, 3)}
	if got := victims(edges, anyClaim); !slices.Equal(got, []ID{session(3).ID}) {
		t.Errorf("the victims are %v, want session 3", got)
	}
}

// A table reports only some of its edges. They must show every deadlock, also one that leads through a queue's order.
func TestVictimsEndEveryDeadlock(t *testing.T) {
	const sessions = 7
	deadlocks := 0
	for seed := range uint64(3000) {
		r, h := rand.New(rand.NewPCG(seed, 0)), newTestHost()
		var claims [sessions][]ID
		waits := func(owner int) bool {
			return slices.ContainsFunc(claims[owner], func(id ID) bool { return !h.granted(id) })
		}
		for range 20 {
			if owner := r.IntN(sessions); !waits(owner) {
				name, mode := fmt.Sprint("table ", r.IntN(2)), Mode(r.IntN(int(Sole)+1))
				if r.IntN(3) == 0 {
					name, mode = fmt.Sprint("row ", r.IntN(2)), rowModes[r.IntN(len(rowModes))]
				}
				claims[owner] = append(claims[owner], h.lock(owner, mode, name))
			}
		}
		for len(h.claims) > 0 { // a victim's end can reveal another cycle, to the next look
			chosen := victims(h.edges(), anyClaim)
			for range sessions { // the transactions that don't wait come to their end
				for owner := range claims {
					if !waits(owner) {
						h.release(claims[owner])
					}
				}
			}
			if (len(h.claims) > 0) != (len(chosen) > 0) {
				t.Fatalf("seed %d: %d claims are stuck, and the victims are %v", seed, len(h.claims), chosen)
			}
			for owner := range claims {
				if slices.ContainsFunc(chosen, func(id ID) bool { return slices.Contains(claims[owner], id) }) {
					h.release(claims[owner])
					deadlocks++
				}
			}
		}
	}
	if deadlocks == 0 {
		t.Error("no seed has a deadlock")
	}
}

// Unless holders wait for each other, yielding alone lets all sessions finish.
func TestYieldingEndsCyclesThroughQueues(t *testing.T) {
	testscale.RequireCIOrRace(t)
	total := 0
	for seed := range uint64(3000) {
		r, h := rand.New(rand.NewPCG(seed, 0)), newTestHost()
		for range 20 {
			if owner := r.IntN(7); graphOf(h.edges())[session(owner).ID] == nil {
				h.lock(owner, Mode(r.IntN(int(Sole)+1)), fmt.Sprint("table ", r.IntN(3)))
			}
		}
		for look := 0; len(h.claims) > 0; look++ {
			if look == maxYields {
				t.Fatalf("seed %d: these still wait: %+v", seed, h.edges())
			}
			g := graphOf(h.edges())
			for _, id := range victims(slices.DeleteFunc(h.edges(), g.isSoft), anyClaim) {
				delete(g, h.claims[id].Owner.ID)
			}
			for _, id := range yielders(h.edges(), anyClaim) {
				again := h.claims[id].claimRequest
				h.release([]ID{id})
				h.send(&again)
				total++
			}
			for _, c := range h.sorted(func(c *claim) bool { return g[c.Owner.ID] == nil }) {
				h.release([]ID{c.ID})
			}
		}
	}
	if total == 0 {
		t.Error("no request has yielded")
	}
}
