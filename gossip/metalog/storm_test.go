package metalog

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nodedb/nodedb/gossip/rpc/simnet"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// fate is what a proposer was told.
type fate uint8

const (
	done    fate = iota // decided
	refused             // it has no effect, now or ever
	unknown             // either
)

// asked is a proposal, and the last word on it.
type asked struct {
	entry Entry
	table string // created with the id below; empty: another change
	id    [16]byte
	twice bool // proposed by two machines at once
	fate  fate
	err   error
}

// storm is a world in which all propose while the network and the machines fail.
type storm struct {
	*world
	founders int
	contest  int // names that tables contend for
	mu       sync.Mutex
	live     map[int]*Log // the machines that are on
	asked    []*asked
	met      map[string]bool
	calm     bool
	fierce   bool // machines are switched off and on at once, again and again, and much is lost
}

// fateOf reads an error as its documentation says.
func fateOf(err error) fate {
	switch {
	case err == nil:
		return done
	case isVerdict(err), errors.Is(err, ErrNoQuorum) && !strings.Contains(err.Error(), "may still take effect"),
		strings.Contains(err.Error(), "did not take effect"), strings.Contains(err.Error(), "waiting for this node's other changes"):
		return refused
	}
	return unknown
}

// isVerdict: the entry was judged by the newest state, so it is neither in effect nor will it be.
func isVerdict(err error) bool {
	return err != nil && (errors.Is(err, ErrInvalid) || errors.Is(err, schema.ErrExists) || errors.Is(err, schema.ErrNotFound) || errors.Is(err, schema.ErrInvalid))
}

func (s *storm) meet(what string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.met[what] = true
}

func (s *storm) running(i int) *Log {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.live[i]
}

func (s *storm) isCalm() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.calm
}

// power switches a machine on or off. Only the storm's own goroutine does.
func (s *storm) power(i int, on bool) {
	m := s.machines[i]
	s.mu.Lock()
	delete(s.live, i)
	s.mu.Unlock()
	m.off()
	if !on {
		return
	}
	list := []int{1} // joiners name two of the founders
	if i <= s.founders {
		list = nil
		for j := range s.founders {
			list = append(list, j+1)
		}
	} else if s.founders > 1 {
		list = append(list, 2)
	}
	m.on(list...)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.live[i] = m.log
}

// draw makes a proposal of machine i.
func (s *storm) draw(rng *rand.Rand, i, k int) *asked {
	a := &asked{}
	binary.BigEndian.PutUint64(a.entry.ID[:], rng.Uint64())
	a.entry.ID[15] = byte(i)
	other := s.machines[1+rng.IntN(len(s.machines)-1)].host
	switch what := rng.IntN(20); {
	case what < 9:
		a.table = fmt.Sprintf("t%d_%d", i, k)
	case what < 16:
		a.table = fmt.Sprintf("contested%d", rng.IntN(s.contest))
	case what < 18:
		a.entry.Kind, a.entry.Host, a.entry.Drop = EntryVoters, other, rng.IntN(2) == 0
	default:
		steps := []vnodes.NodeState{vnodes.StateWaiting, vnodes.StateJoining, vnodes.StateJoiningRead, vnodes.StateNormal}
		step := rng.IntN(3)
		a.entry.Kind, a.entry.From, a.entry.Node = EntrySetState, steps[step], vnodes.Node{ID: other, State: steps[step+1]}
	}
	if a.table != "" {
		binary.BigEndian.PutUint64(a.id[:], rng.Uint64())
		ch := schema.Change{Op: schema.CreateTable, Keyspace: "ks", Name: a.table, ID: a.id, Columns: []schema.ColumnDef{{Name: "k", Type: "int", Kind: schema.PartitionKey}}}
		a.entry.Kind, a.entry.Change = EntrySchema, ch.Append(nil)
	}
	return a
}

// propose makes a number of proposals from machine i, each once more from any machine where its fate is unknown.
func (s *storm) propose(i, count int) {
	rng := rand.New(rand.NewPCG(s.seed, uint64(1000+i)))
	for k := range count {
		time.Sleep(time.Duration(rng.Int64N(int64(400 * time.Millisecond))))
		a := s.draw(rng, i, k)
		if rng.IntN(8) == 0 {
			s.twice(rng, a, i)
			continue
		}
		s.try(rng, a, i)
		if again, where := rng.IntN(2) == 0, 1+rng.IntN(len(s.machines)-1); again && a.fate == unknown {
			s.try(rng, a, where)
			s.meet("a proposal sent again")
		}
		s.mu.Lock()
		s.asked = append(s.asked, a)
		s.mu.Unlock()
	}
}

// weight orders what two proposers of one entry were told. That a table exists is so for ever here, unless it is the
// entry's own; that a step isn't valid may change before the other proposes it.
func (a *asked) weight() int {
	switch {
	case a.table != "" && isVerdict(a.err):
		return 3
	case a.fate == done:
		return 2
	case a.fate == unknown:
		return 1
	}
	return 0
}

// twice has two machines make one proposal at once, as a node that joins does.
func (s *storm) twice(rng *rand.Rand, a *asked, i int) {
	a.twice = true
	b := *a
	own := rand.New(rand.NewPCG(rng.Uint64(), 0))
	where := 1 + rng.IntN(len(s.machines)-1)
	var wg sync.WaitGroup
	wg.Go(func() {
		time.Sleep(time.Duration(own.IntN(1e6)))
		s.try(own, &b, where)
	})
	s.try(rng, a, i)
	wg.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.met["a proposal by two machines at once"] = true
	if b.weight() > a.weight() {
		*a = b
	}
	s.asked = append(s.asked, a)
}

func (s *storm) try(rng *rand.Rand, a *asked, i int) {
	log := s.running(i)
	for range 20 {
		if log != nil && log.State() != nil {
			break
		}
		time.Sleep(500*time.Millisecond + time.Duration(rng.IntN(1e6)))
		log = s.running(i)
	}
	if log == nil || log.State() == nil {
		if a.err == nil {
			a.fate, a.err = refused, errors.New("the machine was off")
		}
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second+time.Duration(rng.Int64N(int64(15*time.Second))))
	defer cancel()
	e := a.entry
	_, _, err := log.Propose(ctx, &e)
	if f := fateOf(err); a.err == nil || f != refused { // that the second try did nothing says nothing of the first
		a.fate, a.err = f, err
	}
}

// rage lets things fail until it is told to be calm.
func (s *storm) rage() {
	n := len(s.machines) - 1
	for !s.isCalm() {
		pause := 500*time.Millisecond + time.Duration(s.rng.Int64N(int64(3*time.Second)))
		if s.fierce {
			pause /= 10
		}
		time.Sleep(pause)
		for i := 1; i <= n; i++ {
			if s.isDead(i) {
				s.power(i, s.rng.IntN(3) > 0)
			}
		}
		i := 1 + s.rng.IntN(n)
		switch s.rng.IntN(12) {
		case 0, 1:
			s.meet("partition")
			s.split()
		case 2:
			s.meet("one-way cut")
			s.net.Cut(rpcAddress(i), rpcAddress(1+s.rng.IntN(n)))
		case 3, 4, 10, 11:
			s.net.HealAll()
		case 5, 6:
			s.meet("crash at a store's write")
			s.machines[i].store.crashIn(1+s.rng.IntN(12), s.rng.IntN(2) == 0)
		case 7:
			s.meet("power cut")
			s.power(i, s.fierce)
		case 8:
			s.meet("stall")
			s.net.Stall(rpcAddress(i), time.Duration(s.rng.Int64N(int64(6*time.Second))))
		case 9:
			s.meet("full disk")
			s.machines[i].store.fillAfter(1 + s.rng.IntN(5))
			time.Sleep(time.Duration(s.rng.Int64N(int64(time.Second))))
			s.machines[i].store.fill(false)
		}
	}
}

// isDead reports whether a machine is off, or has crashed.
func (s *storm) isDead(i int) bool {
	if s.machines[i].log == nil {
		return true
	}
	select {
	case <-s.machines[i].died:
		return true
	default:
		return false
	}
}

func (s *storm) split() {
	var sides [2][]string
	for i := range s.machines[1:] {
		side := s.rng.IntN(2)
		sides[side] = append(sides[side], rpcAddress(i+1))
	}
	s.net.Partition(sides[:]...)
}

// settle ends all faults, and gives how long it took until every machine had the same state.
func (s *storm) settle() time.Duration {
	s.net.HealAll()
	s.net.SetFaults(simnet.Faults{MinDelay: time.Millisecond, MaxDelay: 10 * time.Millisecond})
	for i := range s.machines[1:] {
		s.machines[i+1].store.crashIn(-1, false)
		s.machines[i+1].store.fill(false)
		if s.isDead(i + 1) {
			s.power(i+1, true)
		}
	}
	start := time.Now()
	for _, m := range s.machines[1:] {
		if err := m.in(); err != nil {
			s.t.Error(err)
		}
	}
	s.agree()
	took := time.Since(start)
	time.Sleep(20 * time.Second) // what was begun is finished
	s.agree()
	return took
}

// stormy runs a storm of a seed, and gives the history of all messages and the state in the end.
func stormy(t *testing.T, seed uint64, proposals int, f *family) string {
	var final []byte
	rng := rand.New(rand.NewPCG(seed, 7))
	founders := 1 + rng.IntN(7)
	n := max(2, founders+rng.IntN(3))
	faults := simnet.Faults{MinDelay: time.Duration(rng.IntN(3)) * time.Millisecond}
	faults.MaxDelay = faults.MinDelay + time.Duration(rng.IntN(80))*time.Millisecond
	if rng.IntN(3) > 0 {
		faults.Drop, faults.Duplicate = 0.15*rng.Float64(), 0.15*rng.Float64()
	}
	fierce := rng.IntN(3) == 0
	if fierce {
		founders, n = 3, 3+rng.IntN(2)
		faults.Drop = 0.2 + 0.2*rng.Float64()
	}
	log := &strings.Builder{}
	simulateLogged(t, n, seed, faults, log, func(w *world) {
		s := &storm{world: w, founders: founders, fierce: fierce, contest: 2 + rng.IntN(20), live: map[int]*Log{}, met: map[string]bool{}}
		w.net.SetFaults(simnet.Faults{})
		for i := 1; i <= n; i++ {
			s.power(i, true)
			time.Sleep(time.Duration(1+rng.IntN(1000)) * time.Microsecond)
		}
		if err := w.machines[1].in(); err != nil {
			t.Fatal(err)
		}
		if _, _, err := w.machines[1].log.Propose(context.Background(), keyspace("ks")); err != nil {
			t.Fatal(err)
		}
		w.net.SetFaults(faults)
		var raging, proposers sync.WaitGroup
		raging.Go(s.rage)
		for i := 1; i <= n; i++ {
			proposers.Go(func() { s.propose(i, (proposals+n-1)/n) })
		}
		proposers.Wait()
		s.mu.Lock()
		s.calm = true
		s.mu.Unlock()
		raging.Wait()
		took := s.settle()
		s.check(took)
		f.add(s, n, faults, took)
		final = w.agree().Append(nil)
	})
	return fmt.Sprintf("%s%x", log.String(), final) // the network writes to the log until it closes
}

// check holds the logs and the state to what proposers were told.
func (s *storm) check(took time.Duration) {
	if took > 10*time.Second {
		s.t.Errorf("the machines agreed %v after the faults ended", took)
	}
	all := s.wholeLog()
	st := s.agree()
	if uint64(len(all)) != st.Epoch {
		s.t.Errorf("%d entries at epoch %d", len(all), st.Epoch)
	}
	count, at := map[[16]byte]int{}, &State{}
	at = nil
	for epoch := uint64(1); epoch <= uint64(len(all)); epoch++ {
		e, err := DecodeEntry(all[epoch])
		if err != nil {
			s.t.Fatal(err)
		}
		count[e.ID]++
		if at, _, _ = Apply(at, e); at == nil {
			s.t.Fatalf("entry %d can't be applied", epoch)
		}
		at.withRing()
	}
	if !slices.Equal(at.Append(nil), st.Append(nil)) {
		s.t.Error("the entries, applied one after the other, give another state than the machines have")
	}
	for _, a := range s.asked {
		s.checkOne(a, count[a.entry.ID], st)
	}
}

func (s *storm) checkOne(a *asked, count int, st *State) {
	table, exists := st.Catalog.Table("ks", a.table)
	mine := exists && table.ID == a.id
	effect := a.table != "" && a.fate == done && !mine
	switch {
	case count > 1 && !a.twice, a.fate == done && a.table != "" && count < 1, a.fate == refused && mine, effect:
		s.t.Errorf("proposal %x (%s %q) was told %v: it is in the log %d times, its table is there: %v", a.entry.ID, a.entry.Kind, a.table, a.err, count, mine)
	}
	if a.fate == refused && count > 0 {
		if ok, _ := st.seen(a.entry.ID); ok {
			s.t.Errorf("proposal %x (%s %q) was told %v, and had an effect", a.entry.ID, a.entry.Kind, a.table, a.err)
		}
	}
}

// wholeLog gathers the entries that the machines have, which must not differ.
func (s *storm) wholeLog() map[uint64][]byte {
	all := map[uint64][]byte{}
	for _, m := range s.machines[1:] {
		for key, raw := range m.entries() {
			var epoch uint64
			fmt.Sscanf(strings.TrimPrefix(key, prefixEntry), "%x", &epoch)
			if other, ok := all[epoch]; ok && !slices.Equal(other, raw) {
				s.t.Errorf("entry %d differs on machine %d", epoch, m.i)
			}
			all[epoch] = raw
		}
	}
	return all
}

// family sums up the seeds of a campaign.
type family struct {
	met       map[string]int
	seeds     int
	fates     [3]int
	tables    int // proposals that create one, of the storm with the fewest
	slowest   time.Duration
	repeated  int
	beginning time.Time
}

func newFamily() *family { return &family{met: map[string]int{}, beginning: time.Now()} }

func (f *family) add(s *storm, n int, faults simnet.Faults, took time.Duration) {
	if faults.Drop > 0 {
		s.met["loss and duplicates"] = true
	}
	if s.fierce {
		s.met["fierce"] = true
	}
	if n > s.founders {
		s.met["joiners"] = true
	}
	for what := range s.met {
		f.met[what]++
	}
	f.seeds++
	f.slowest = max(f.slowest, took)
	tables := 0
	for _, a := range s.asked {
		f.fates[a.fate]++
		if a.table != "" {
			tables++
		}
	}
	if f.seeds == 1 || tables < f.tables {
		f.tables = tables
	}
}

func (f *family) report(t *testing.T) {
	t.Logf("%d runs (%d of them a second time) in %.1f minutes: %d proposals done, %d refused, %d unknown; agreement at most %v after the faults",
		f.seeds, f.repeated, time.Since(f.beginning).Minutes(), f.fates[done], f.fates[refused], f.fates[unknown], f.slowest)
	for what, k := range f.met {
		t.Logf("%3d%% met: %s", 100*k/max(1, f.seeds), what)
	}
	if f.fates[done] == 0 {
		t.Error("nothing was decided: this tests nothing")
	}
}

// TestSimProposals is row 24 of the fault table in many small storms; in campaigns one in ten is run twice, to the same history.
func TestSimProposals(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // what is woken together runs in one order
	f := newFamily()
	for seed := *firstSeed; seed < *firstSeed+seeds(); seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			first := stormy(t, seed, 60, f)
			if seed%10 == 0 && testscale.AtLeast(testscale.Campaign) {
				f.repeated++
				if second := stormy(t, seed, 60, f); first != second {
					t.Errorf("two histories of one seed: %s", firstDifference(first, second))
				}
			}
		})
	}
	f.report(t)
	reportRow(t, 13, "%d storms of proposals, %d of them twice, %d%% under loss and duplicates: one log, agreement at most %.1f s after the faults", f.seeds, f.repeated,
		100*f.met["loss and duplicates"]/max(1, f.seeds), f.slowest.Seconds())
}

// TestSim500 is row 24 of the fault table at its count: 500 concurrent DDLs, and changes of voters and members beside them, in campaigns.
func TestSim500(t *testing.T) {
	f, proposals, least := newFamily(), 100, 0
	if testscale.AtLeast(testscale.Campaign) {
		proposals, least = 660, 500 // four of five are DDLs
	}
	for seed := *firstSeed; seed < *firstSeed+max(1, seeds()/50); seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { stormy(t, seed, proposals, f) })
	}
	f.report(t)
	if f.tables < least {
		t.Errorf("a storm had %d DDLs, want %d", f.tables, least)
	}
	reportRow(t, 24, "%d storms of at least %d concurrent DDLs, partitions and crashes: one id each; %d changes done, %d refused, %d unknown; agreement at most %.1f s after the faults",
		f.seeds, f.tables, f.fates[done], f.fates[refused], f.fates[unknown], f.slowest.Seconds())
}

func firstDifference(a, b string) string {
	x, y := strings.Split(a, "\n"), strings.Split(b, "\n")
	for i := range min(len(x), len(y)) {
		if x[i] != y[i] {
			return fmt.Sprintf("line %d of %d and %d: %q and %q", i, len(x), len(y), x[i], y[i])
		}
	}
	return fmt.Sprintf("%d and %d lines", len(x), len(y))
}

// reportRow says the figures of a row of the fault table in the line that .ci/campaign gathers: row, test, figures, verdict.
func reportRow(t *testing.T, row int, format string, args ...any) {
	t.Helper()
	verdict := "ok"
	if t.Failed() {
		verdict = "FAILED"
	}
	t.Logf("row %d: metalog/%s: %s: %s", row, t.Name(), fmt.Sprintf(format, args...), verdict)
}
