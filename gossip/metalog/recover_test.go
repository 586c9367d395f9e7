package metalog

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/gossip/rpc/simnet"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/schema"
)

var slowLink = simnet.Faults{MinDelay: time.Millisecond, MaxDelay: 10 * time.Millisecond}

// twoSides bootstraps a cluster of all machines. The first ones are in east, and the others in west.
func twoSides(w *world, east int) {
	var all []int
	for i := range w.machines[1:] {
		all = append(all, i+1)
	}
	for _, m := range w.machines[1:] {
		if m.dc = "west"; m.i <= east {
			m.dc = "east"
		}
		m.on(all...)
	}
	for _, m := range w.machines[1:] {
		if err := m.in(); err != nil {
			w.t.Fatal(err)
		}
	}
	w.agree()
}

func (w *world) cutSides() {
	sides := map[string][]string{}
	for _, m := range w.machines[1:] {
		sides[m.dc] = append(sides[m.dc], rpcAddress(m.i))
	}
	w.net.Partition(sides["east"], sides["west"])
}

func (m *machine) peer() rpc.Peer { return rpc.Peer{ID: m.host, Addr: rpcAddress(m.i)} }

// regain does what a failover does for the metadata.
func regain(l *Log, force bool) error {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	s, err := l.Survey(ctx)
	if err != nil || s.Quorate {
		return err
	}
	return l.RegainMajority(ctx, s, force)
}

func (m *machine) vouch(peer *machine) error {
	done := make(chan error, 1)
	m.log.Vouch(peer.peer(), func(err error) { done <- err })
	return <-done
}

func (m *machine) mustPropose(e *Entry) {
	m.w.t.Helper()
	if _, _, err := m.log.Propose(context.Background(), e); err != nil {
		m.w.t.Fatalf("machine %d: %v", m.i, err)
	}
}

// acceptOn has machines accept an entry, as if its proposer had told nobody else.
func (w *world) acceptOn(epoch uint64, e *Entry, machines ...int) (err error) {
	e.ID = [16]byte{byte(epoch), 1}
	for _, i := range machines {
		l := w.machines[i].log
		err = errors.Join(err, l.own(func() error {
			_, err := l.accept(&ask{Epoch: epoch, Ballot: ballot{1, host(4)}, Value: e.Append(nil)})
			return err
		}))
	}
	return err
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestRecoveryKeepsEntriesThatSurvivorsOnlyAccepted(t *testing.T) {
	simulate(t, 4, 1, slowLink, func(w *world) {
		t := w.t
		twoSides(w, 2)
		w.cutSides()
		west, at := w.machines[4].log, w.machines[4].log.State().Epoch
		for i, name := range []string{"first", "second"} {
			e, epoch := keyspace(name), at+1+uint64(i)
			must(t, w.acceptOn(epoch, e, 1+i, 3, 4))
			must(t, west.own(func() error { return west.apply(epoch, e.Append(nil)) }))
		}
		must(t, regain(w.machines[1].log, false))
		w.machines[2].mustPropose(keyspace("third"))
		w.net.HealAll()
		must(t, w.machines[1].vouch(w.machines[4]))
		if st := w.agree(); len(st.Catalog.Keyspaces) != 3 || len(st.Members) != 4 || len(st.Voters) != 2 {
			t.Errorf("%d keyspaces, %d members and %d voters", len(st.Catalog.Keyspaces), len(st.Members), len(st.Voters))
		}
	})
}

func TestAnInterruptedRecoveryFencesAndFinishesItself(t *testing.T) {
	simulate(t, 4, 1, slowLink, func(w *world) {
		t := w.t
		twoSides(w, 2)
		w.cutSides()
		m, st := w.machines[2], w.machines[2].log.State()
		in := &intent{Survivors: []vnodes.HostID{host(1), host(2)}}
		must(t, m.log.own(func() error {
			_, err := m.log.voteOnRecovery(&ask{Ballot: ballot{1, host(1)}, Recovery: in})
			return err
		}))
		m.off()
		m.on()
		if err := w.acceptOn(st.Epoch+1, keyspace("late"), 2); !errors.Is(err, errFenced) {
			t.Errorf("a vote of the old generation after a restart: %v", err)
		}
		time.Sleep(maxFinishPause)
		w.machines[1].mustPropose(keyspace("ks"))
	})
}

func TestFailoversOnBothSidesAreNeverMerged(t *testing.T) {
	simulate(t, 4, 1, slowLink, func(w *world) {
		t := w.t
		twoSides(w, 2)
		w.cutSides()
		east, west := w.machines[1], w.machines[3]
		for _, m := range []*machine{east, west} {
			must(t, regain(m.log, false))
			m.mustPropose(keyspace(m.dc))
		}
		west.mustPropose(keyspace("more"))
		w.net.HealAll()
		w.gossip(west.log.State().Epoch)
		west.mustPropose(keyspace("later"))
		time.Sleep(10 * time.Second)
		for _, pair := range [][2]*machine{{east, west}, {west, east}} {
			m, other := pair[0], pair[1]
			if err := m.vouch(other); !errors.Is(err, ErrDiverged) || !m.log.HasDiverged(other.host) {
				t.Errorf("%s vouches for %s: %v", m.dc, other.dc, err)
			}
			if _, merged := m.log.State().Catalog.Keyspace(other.dc); merged {
				t.Errorf("%s has the keyspace of %s", m.dc, other.dc)
			}
		}
		must(t, east.vouch(w.machines[2]))
	})
}

func TestAMinorityRecoversOnlyByForce(t *testing.T) {
	for _, othersGoOn := range []bool{false, true} {
		simulate(t, 3, 1, slowLink, func(w *world) {
			t := w.t
			twoSides(w, 1)
			w.cutSides()
			east, west := w.machines[1], w.machines[2]
			if othersGoOn {
				west.mustPropose(keyspace("west"))
			}
			if err := regain(east.log, false); !errors.Is(err, ErrIncomplete) || east.log.unfinishedRecovery() != nil {
				t.Fatalf("without force: %v", err)
			}
			must(t, regain(east.log, true))
			w.net.HealAll()
			err := east.vouch(west)
			time.Sleep(time.Second)
			if errors.Is(err, ErrDiverged) != othersGoOn || west.log.HasDiverged(east.host) != othersGoOn || west.log.stopped() != nil {
				t.Errorf("the others went on: %v; vouch: %v; stopped: %v", othersGoOn, err, west.log.stopped())
			}
		})
	}
}

func TestRecoveryTakesALostDatacenterOutOfTheReplication(t *testing.T) {
	simulate(t, 2, 1, slowLink, func(w *world) {
		t := w.t
		east, west := w.machines[1], w.machines[2]
		twoSides(w, 1)
		for name, factors := range map[string]map[string]string{"both": {"east": "1", "west": "1"}, "lost": {"west": "1"}} {
			ch := schema.Change{Op: schema.CreateKeyspace, Keyspace: name, Class: "NetworkTopologyStrategy", Replication: factors}
			east.mustPropose(&Entry{Kind: EntrySchema, Change: ch.Append(nil)})
		}
		w.cutSides()
		plan, err := east.log.PlanRecovery(t.Context())
		must(t, err)
		must(t, east.log.Recover(t.Context(), plan))
		st := east.log.State()
		got := fmt.Sprint(st.Catalog.Keyspaces["both"].Replication.Datacenters, st.Catalog.Keyspaces["lost"].Replication.Datacenters)
		if got != "map[east:1] map[west:1]" || len(st.Lineage) == 0 {
			t.Errorf("replication %s, lineage %v", got, st.Lineage)
		}
		w.net.HealAll()
		w.gossip(st.Epoch)
		time.Sleep(time.Second)
		if err := west.log.stopped(); !errors.Is(err, ErrRemoved) {
			t.Errorf("the removed node: %v", err)
		}
	})
}

func TestRecoveryGivesUpADatacenterOnStandby(t *testing.T) {
	simulate(t, 4, 1, slowLink, func(w *world) {
		t := w.t
		twoSides(w, 3)
		w.cutSides()
		east := w.machines[1]
		if _, err := east.log.PlanRecovery(t.Context()); !errors.Is(err, ErrQuorate) {
			t.Fatalf("while west is active: %v", err)
		}
		for _, status := range []vnodes.Status{vnodes.Withdrawing, vnodes.Standby} {
			east.mustPropose(&Entry{Kind: EntryDatacenter, Ring: east.log.State().RingEpoch,
				Datacenter: vnodes.Datacenter{Name: "west", Status: status, Held: true}})
		}
		must(t, east.log.AdjustVoters(t.Context(), healthOf(Down, 4)))
		w.machines[3].off() // it is not given up with west
		plan, err := east.log.PlanRecovery(t.Context())
		must(t, err)
		must(t, east.log.Recover(t.Context(), plan))
		east.mustPropose(&Entry{Kind: EntrySettle, Ring: east.log.State().RingEpoch})
		if st := east.log.State(); len(st.Members) != 3 || st.Datacenters.Get("west").AwaitsFailback() {
			t.Errorf("%d members, datacenters %v", len(st.Members), st.Datacenters)
		}
	})
}

// TestSimRecoveries has two datacenters of equal size propose while their link fails. Two operators fail over in east,
// and in some seeds another in west, while machines crash and the link may return at any moment.
func TestSimRecoveries(t *testing.T) {
	testscale.RequireCIOrRace(t)
	met := map[string]int{}
	for seed := *firstSeed; seed < *firstSeed+testscale.Count[uint64](20, 60, 3000); seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { met[recoveryStorm(t, seed)]++ })
	}
	t.Log(met)
	if met["recovered"] == 0 || met["diverged"] == 0 {
		t.Errorf("this tests too little: %v", met)
	}
}

func recoveryStorm(t *testing.T, seed uint64) (outcome string) {
	rng := rand.New(rand.NewPCG(seed, 9))
	half, bothSides := 1+rng.IntN(3), seed%3 == 0
	simulate(t, 2*half, seed, slowLink, func(w *world) {
		twoSides(w, half)
		w.machines[1].mustPropose(keyspace("ks"))
		s := &storm{world: w, founders: 2 * half, contest: 5, live: map[int]*Log{}, met: map[string]bool{}}
		for _, m := range w.machines[1:] {
			s.live[m.i] = m.log
		}
		w.net.SetFaults(simnet.Faults{Drop: 0.05 * rng.Float64(), Duplicate: 0.1 * rng.Float64(), MaxDelay: 60 * time.Millisecond})
		within := func(d time.Duration) time.Duration { return time.Duration(rng.Int64N(int64(d))) }
		var all sync.WaitGroup
		for i := 1; i <= 2*half; i++ {
			all.Go(func() { s.createTables(i, 12) })
		}
		time.Sleep(within(2 * time.Second))
		w.cutSides()
		operators := []int{1 + rng.IntN(half), 1 + rng.IntN(half)}
		if bothSides {
			operators = append(operators, 2*half)
		}
		for _, i := range operators {
			log, delay := s.running(i), within(300*time.Millisecond)
			all.Go(func() {
				time.Sleep(delay)
				_ = regain(log, false) // it may be interrupted
			})
		}
		crasher := 1 + rng.IntN(half)
		time.Sleep(callTimeout + within(400*time.Millisecond)) // the surveys end
		s.machines[crasher].store.crashIn(1+rng.IntN(4), rng.IntN(2) == 0)
		time.Sleep(within(time.Second << rng.IntN(5)))
		w.net.HealAll()
		time.Sleep(within(5 * time.Second))
		s.machines[crasher].store.crashIn(-1, false)
		s.power(crasher, true)
		all.Wait()
		w.net.SetFaults(slowLink)
		time.Sleep(time.Minute)
		outcome = s.checkHistories(bothSides)
	})
	return outcome
}

// createTables is propose without the changes of voters and members.
func (s *storm) createTables(i, count int) {
	rng := rand.New(rand.NewPCG(s.seed, uint64(1000+i)))
	for k := range count {
		time.Sleep(time.Duration(rng.Int64N(int64(400 * time.Millisecond))))
		if a := s.draw(rng, i, k); a.table != "" {
			s.try(rng, a, i)
			s.mu.Lock()
			s.asked = append(s.asked, a)
			s.mu.Unlock()
		}
	}
}

// checkHistories requires that each side can decide, and that the sides have one history with every acknowledged table.
// Only failovers on both sides may leave two, and then each node must know that.
func (s *storm) checkHistories(bothSides bool) (outcome string) {
	machines := s.machines[1:]
	for _, m := range machines {
		for _, other := range machines {
			if err := m.log.compare(context.Background(), other.peer()); err != nil && !errors.Is(err, ErrDiverged) {
				s.t.Errorf("machines %d and %d: %v", m.i, other.i, err)
			}
		}
	}
	for _, m := range machines {
		m.mustPropose(keyspace(fmt.Sprint("after", m.i)))
	}
	east, west := machines[0].log, machines[len(machines)-1].log
	if east.State().Generation == west.State().Generation {
		st := s.agree()
		for _, a := range s.asked {
			table, exists := st.Catalog.Table("ks", a.table)
			if mine := exists && table.ID == a.id; a.fate == done && !mine || a.fate == refused && mine {
				s.t.Errorf("table %s was told %v, and exists: %v", a.table, a.err, mine)
			}
		}
		return map[bool]string{true: "recovered", false: "healed first"}[st.Generation > 0]
	}
	for _, m := range machines {
		for _, other := range machines {
			apart := m.log.State().Generation != other.log.State().Generation
			_, merged := m.log.State().Catalog.Keyspace(fmt.Sprint("after", other.i))
			if apart && (!bothSides || merged) || apart != m.log.HasDiverged(other.host) {
				s.t.Errorf("machines %d and %d: apart %v, merged %v, noticed %v", m.i, other.i, apart, merged, m.log.HasDiverged(other.host))
			}
		}
	}
	for _, a := range s.asked {
		has := func(l *Log) bool {
			table, exists := l.State().Catalog.Table("ks", a.table)
			return exists && table.ID == a.id
		}
		if a.fate == done && !slices.ContainsFunc([]*Log{east, west}, has) {
			s.t.Errorf("table %s was acknowledged, and neither side has it", a.table)
		}
	}
	return "diverged"
}

// A node on standby hears of an epoch from a node that it can't reach, like all voters. Its neighbor has that epoch,
// and refuses its requests until it has caught up.
func TestCatchUpFromANeighborWithoutAVote(t *testing.T) {
	simulate(t, 4, 1, slowLink, func(w *world) {
		twoSides(w, 2)
		behind, neighbor, far := w.machines[1], w.machines[2], w.machines[3]
		for _, m := range []*machine{behind, neighbor} {
			far.mustPropose(&Entry{Kind: EntryVoters, Host: m.host, Drop: true})
		}
		w.agree()
		for _, i := range []int{3, 4} {
			w.net.Cut(rpcAddress(1), rpcAddress(i))
			w.net.Cut(rpcAddress(i), rpcAddress(1))
		}
		far.mustPropose(keyspace("later"))
		epoch := far.log.State().Epoch
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		if err := neighbor.log.WaitFor(ctx, far.peer(), epoch); err != nil {
			t.Fatal(err)
		}
		behind.log.Heard(far.peer(), epoch)
		if err := behind.log.WaitFor(ctx, neighbor.peer(), epoch); err != nil {
			t.Error(err)
		}
	})
}
