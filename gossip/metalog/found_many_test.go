package metalog

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/nodedb/nodedb/gossip/rpc/simnet"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

var lan = simnet.Faults{MinDelay: time.Millisecond, MaxDelay: 5 * time.Millisecond}

func manyNodes() int { return min(testscale.Count(30, 30, 100), 100) }

// nameServer returns the machines that the name resolves to on machine i of n, some seconds after the start.
type nameServer func(i, n, seconds int) []int

func machinesFrom(first, last int) (list []int) {
	for i := first; i <= last; i++ {
		list = append(list, i)
	}
	return list
}

func allMachines(_, n, _ int) []int { return machinesFrom(1, n) }

func randomMachines(i, n, seconds int) []int {
	rng := rand.New(rand.NewPCG(uint64(i), uint64(seconds)))
	return []int{1 + rng.IntN(n), 1 + rng.IntN(n), 1 + rng.IntN(n)}
}

// triplesUntil shows each machine only its group of three at first.
func triplesUntil(end int) nameServer {
	return func(i, n, seconds int) []int {
		if first := i - (i-1)%3; seconds < end {
			return machinesFrom(first, min(first+2, n))
		}
		return machinesFrom(1, n)
	}
}

// startThrough starts the machines that are off, within a second, with one name as their join list.
func (w *world) startThrough(dns nameServer, expected int) {
	n, begun := len(w.machines)-1, time.Now()
	for _, k := range w.rng.Perm(n) {
		m := w.machines[1+k]
		if m.log != nil {
			continue
		}
		m.resolve = func(context.Context) Seeds {
			list := Seeds{Expected: expected}
			for _, i := range dns(m.i, n, int(time.Since(begun).Seconds())) {
				list.Addresses = append(list.Addresses, rpcAddress(i))
			}
			return list
		}
		m.on()
		time.Sleep(time.Second / time.Duration(n))
	}
}

// wantOneCluster runs start, and checks the time and the messages until all machines are in one cluster.
func (w *world) wantOneCluster(within time.Duration, messages int, start func()) {
	begun, before := time.Now(), w.sent.Load()
	start()
	for _, m := range w.machines[1:] {
		if err := m.in(); err != nil {
			w.t.Error(err)
			return
		}
	}
	took, sent := time.Since(begun), int(w.sent.Load()-before)
	w.t.Logf("%d nodes: %v, %d messages", len(w.machines)-1, took, sent)
	if clusters := len(w.clusters()); clusters != 1 || took > within || sent > messages {
		w.t.Errorf("%d clusters; want one within %v and %d messages", clusters, within, messages)
	}
}

func TestManyStartThroughOneName(t *testing.T) {
	testscale.Require(t, testscale.CI)
	n := manyNodes()
	for _, c := range []struct {
		name     string
		expected int
		dns      nameServer
	}{
		{"all", 3, allMachines},
		{"some never start", 3, func(_, n, _ int) []int { return machinesFrom(0, n+2) }},
		{"growing", 3, func(i, n, seconds int) []int { return machinesFrom(1, min(n, (seconds+i%3)*n/6)) }},
		{"random subsets", 3, randomMachines},
		{"a chain", 3, func(i, n, _ int) []int { return []int{min(i+1, n)} }},
		{"one seed", 3, func(int, int, int) []int { return []int{7} }},
		{"one seed, all expected", n, func(int, int, int) []int { return []int{7} }},
		{"triples briefly", 3, triplesUntil(2)},
		{"triples for long, all expected", n, triplesUntil(8)},
	} {
		t.Run(c.name, func(t *testing.T) {
			simulate(t, n, 1, lan, func(w *world) {
				w.wantOneCluster(20*time.Second, 3*n*n+200*n, func() { w.startThrough(c.dns, c.expected) })
			})
		})
	}
}

// The new nodes are a majority of what the name resolves to, and most of them get no member's address.
func TestManyJoinThroughOneName(t *testing.T) {
	n := manyNodes()
	simulate(t, n, 1, lan, func(w *world) {
		w.foundAll(3)
		w.wantOneCluster(20*time.Second, 3*n*n+200*n, func() { w.startThrough(randomMachines, 3) })
	})
}

// Addresses that the name no longer resolves to must not count against the majority for ever.
func TestFormerAddressesAreForgotten(t *testing.T) {
	testscale.RequireCIOrRace(t)
	simulate(t, 3, 1, lan, func(w *world) {
		dns := func(_, n, seconds int) []int {
			if seconds < 2 {
				n = 7
			}
			return machinesFrom(1, n)
		}
		w.wantOneCluster(forgetAfter+10*time.Second, 20_000, func() { w.startThrough(dns, 3) })
	})
}

// With the right bootstrap_expect, no partition or crash leads to two clusters, or to none.
func TestSimFoundingThroughOneName(t *testing.T) {
	testscale.RequireCIOrRace(t)
	const n = smallSet + 4
	for seed := *firstSeed; seed < *firstSeed+seeds(); seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			simulate(t, n, seed, lossy, func(w *world) {
				f := &founding{world: w, lists: make([][]int, n+1), seen: map[[16]byte]int{}}
				w.startThrough(randomMachines, n)
				for range 30 {
					f.disturb(true)
					time.Sleep(time.Duration(w.rng.Int64N(int64(time.Second))))
					f.look()
					f.revive(70)
				}
				if f.calm(false); len(f.seen) != 1 {
					t.Errorf("%d clusters", len(f.seen))
				}
			})
		})
	}
}

// startMembers starts all machines as members of one cluster.
func (w *world) startMembers() {
	snapshot := largeState(w.t, len(w.machines)-1).Append(nil)
	for _, m := range w.machines[1:] {
		m.store.m[keySnapshot] = snapshot
	}
	w.startThrough(allMachines, 3)
}

func TestManyProposeAtOnce(t *testing.T) {
	n := manyNodes()
	simulate(t, n, 1, lan, func(w *world) {
		w.startMembers()
		const roundsPerEntry = 20 // most of them end after the prepare phase
		w.wantOneCluster(10*time.Second, n*(2*n+roundsPerEntry*2*MaxVoters), func() {
			var all sync.WaitGroup
			for _, m := range w.machines[1:] {
				all.Go(func() {
					if _, _, err := m.log.Propose(w.t.Context(), keyspace(fmt.Sprint("k", m.i))); err != nil {
						w.t.Error(err)
					}
				})
			}
			all.Wait()
		})
	})
}

// A third of the members is down, and the join list names all.
func TestGreetingsDoNotGrowWithTheCluster(t *testing.T) {
	const n, down = 60, 20
	simulate(t, n, 1, lan, func(w *world) {
		w.startMembers()
		a := &w.machines[n].log.Addresses
		a.Announce(w.t.Context())
		greeted := map[string]bool{}
		for range n {
			targets := a.greetTargets(w.t.Context(), func(id vnodes.HostID) bool { return id[15] > down })
			if len(targets) > 1+maxSearched {
				w.t.Errorf("one round greets %v", targets)
			}
			for _, at := range targets {
				greeted[at] = true
			}
		}
		if len(greeted) != down+greetNeighbors {
			w.t.Errorf("%d addresses were greeted", len(greeted))
		}
	})
}
