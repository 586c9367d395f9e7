package metalog

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/nodedb/nodedb/gossip/rpc/simnet"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// largeState has members of 16 tokens each.
func largeState(t *testing.T, n int) *State {
	f, rng := &Founding{ClusterID: [16]byte{7}, Name: "test"}, rand.New(rand.NewPCG(1, 1))
	for i := 1; i <= n; i++ {
		tokens := make([]vnodes.Token, 16)
		for k := range tokens {
			tokens[k] = vnodes.Token(rng.Uint64())
		}
		slices.Sort(tokens)
		f.Nodes = append(f.Nodes, vnodes.Node{ID: host(i), Address: ip(i), DC: "dc", Rack: "r", Weight: 16, Tokens: tokens})
	}
	s, _, err := Apply(nil, &Entry{Kind: EntryFound, ID: proposalID(0), Found: f, Upgrade: EntryVersion})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// TestScale: what a ring costs, and the three entries of a join until all members have applied them, with messages of 1 ms.
func TestScale(t *testing.T) {
	for n := 10; n <= testscale.Count(10, 10, 100); n *= 10 {
		st := largeState(t, n-1)
		snapshot := st.Append(nil)
		timeRing(t, st, snapshot)
		simulate(t, n, 1, simnet.Faults{MinDelay: time.Millisecond, MaxDelay: time.Millisecond}, func(w *world) {
			for _, m := range w.machines[1:n] {
				m.store.m[keySnapshot] = snapshot
				m.on()
			}
			time.Sleep(time.Minute)
			begun, sent, last := time.Now(), w.sent.Load(), w.machines[n]
			last.on(1)
			err := last.in()
			if err == nil {
				st, _, err = last.log.Propose(w.t.Context(), &Entry{Kind: EntryMove, Steps: []Step{{Host: last.host, From: vnodes.StateWaiting, To: vnodes.StateJoining}}})
			}
			if err == nil {
				st, _, err = last.log.Propose(w.t.Context(), &Entry{Kind: EntrySettle, Ring: st.RingEpoch})
			}
			for err == nil && time.Since(begun) < time.Minute && slices.ContainsFunc(w.machines[1:], func(m *machine) bool { return m.log.State().Epoch < st.Epoch }) {
				time.Sleep(time.Millisecond)
			}
			took, sent, logged := time.Since(begun), w.sent.Load()-sent, 0
			for _, e := range w.machines[1].entries() {
				logged += len(e)
			}
			w.t.Logf("%d nodes: a join takes %v, %d messages and %d bytes of log", n, took, sent, logged)
			if err != nil || took > 5*time.Second || sent > int64(200+10*n) {
				w.t.Errorf("that is too much, or: %v", err)
			}
		})
	}
}

func timeRing(t *testing.T, st *State, snapshot []byte) {
	least := func(do func()) time.Duration {
		took := time.Hour
		for range 5 {
			begun := time.Now()
			do()
			took = min(took, time.Since(begun))
		}
		return took
	}
	var place *vnodes.Placement
	built := least(func() { place = st.topology().withRing().Ring.Place(vnodes.Replication{Factor: 3}) })
	copied := least(func() {
		if _, err := DecodeState(st.Append(nil)); err != nil {
			t.Fatal(err)
		}
	})
	lookups := least(func() {
		for i := range uint64(100_000) {
			place.Replicas(vnodes.Token(i*0x9e3779b97f4a7c15), nil)
		}
	})
	t.Logf("%d members: ring and owners built in %v; a snapshot of %d bytes, written and read in %v; a lookup %v", len(st.Members), built, len(snapshot), copied, lookups/100_000)
}
