package snapshotmodel

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

const (
	replicas, quorum = 3, 2
	partitions       = 3
	// Times are in ticks. A message usually takes 1 to 4.
	busyTime, endTime = 150, 500 // all requests begin within busyTime
	timeout           = 40       // of a step
)

// mistake is a rule of the protocol that a run breaks.
type mistake string

const (
	none             mistake = ""
	noKeptCommits    mistake = "a pin keeps no commits"
	rowsFirst        mistake = "rows are pinned before commits are kept"
	openVotesIgnored mistake = "a pin ignores the votes that are open already"
	votesForgotten   mistake = "a restart forgets the open votes"
	noAsk            mistake = "the cut comes from the answers to the pin step"
	noWait           mistake = "a cut does not wait for open votes"
	votesAsCommits   mistake = "a cut takes open votes for commits"
	keptAboveCut     mistake = "commits above the cut are read"
	noRefusal        mistake = "a sealed pin allows new proposals below the cut"
	noDrop           mistake = "a sealed pin survives a repeated proposal below the cut"
	frozenAtSeal     mistake = "a sealed pin keeps no more commits"
	ringIgnored      mistake = "a sealed pin ignores commits under a newer ring"
	clockStamps      mistake = "stamps come from the clock alone"
	oneReplica       mistake = "a read goes to one replica"
	unconfirmedPages mistake = "pages that differ are merged although a pin is gone"
	outOfScope       mistake = "a partition is read whose replicas have not been asked"
	lateGuest        mistake = "a request shares a snapshot that is being taken"
)

// world is one schedule. All that happens is an event, and only the seed decides their order.
type world struct {
	*rand.Rand
	mistake mistake
	scope   int // how many partitions the snapshots read
	// Percentages, which differ from seed to seed.
	loss, commitLoss, slow, deaths int

	now      int
	events   [endTime][]func()
	replicas [replicas]replica
	ballots  int

	txns                  []*txn
	acknowledged, aborted set
	snapshots             []*snapshot
	fault                 string
	tally                 *tally
}

// tally counts what the schedules have reached.
type tally struct{ snapshots, read, cut, refused, dropped, lateCommits, aborts int }

func (w *world) chance(percent int) bool { return w.IntN(100) < percent }

func (w *world) oneOf(values ...int) int { return values[w.IntN(len(values))] }

func (w *world) after(ticks int, event func()) {
	if at := w.now + max(ticks, 1); at < endTime {
		w.events[at] = append(w.events[at], event)
	}
}

// send delivers a message at most once, after any delay.
func (w *world) send(deliver func()) {
	switch {
	case w.chance(w.loss):
	case w.chance(w.slow):
		w.after(w.IntN(timeout+timeout/2), deliver)
	default:
		w.after(1+w.IntN(4), deliver)
	}
}

func (w *world) failf(format string, args ...any) {
	if w.fault == "" {
		w.fault = fmt.Sprintf("tick %d: ", w.now) + fmt.Sprintf(format, args...)
	}
}

// run returns the first fault of a schedule, or "".
func run(seed uint64, m mistake, counts *tally) string {
	w := &world{Rand: rand.New(rand.NewPCG(seed, 0)), mistake: m, tally: counts}
	w.loss, w.commitLoss, w.slow, w.deaths = w.oneOf(0, 2, 10), w.oneOf(0, 30), w.oneOf(0, 5, 20), w.oneOf(0, 10)
	if w.scope = partitions; m == outOfScope || m == none && seed%3 == 0 {
		w.scope--
	}
	some := func(n int, event func()) {
		for range n {
			w.after(w.IntN(busyTime), event)
		}
	}
	some(2+w.IntN(5), func() { w.newClient().attempt() })
	some(6, w.takeSnapshot)
	some(w.oneOf(0, 0, 2), func() { w.restart(&w.replicas[w.IntN(replicas)]) })
	some(w.oneOf(0, 2), w.repair)
	some(w.oneOf(0, 0, 3), w.changeRing)
	for ; w.now < endTime && w.fault == ""; w.now++ {
		for _, event := range w.events[w.now] {
			event()
			for _, s := range w.snapshots {
				w.readAll(s)
			}
		}
	}
	for _, s := range w.snapshots {
		w.checkContent(s)
	}
	return w.fault
}

// readAll makes every quorum read of a snapshot that could end now. The two replicas of a read answer at different
// moments. A pin's page only grows, so the earlier answer is either the replica's first page or its latest.
func (w *world) readAll(s *snapshot) {
	for _, at := range s.nodes {
		if p := s.pins[at]; !p.gone {
			s.latest[at] = w.page(p)
		}
	}
	for _, last := range s.nodes {
		for _, other := range s.nodes {
			if s.pins[last].gone || (other == last) != (w.mistake == oneReplica) {
				continue
			}
			confirmed := !s.pins[other].gone || w.mistake == unconfirmedPages
			for _, earlier := range []*page{&s.first[other], &s.latest[other]} {
				for part, rows := range s.latest[last][:s.parts] {
					if earlier[part] != unread && (confirmed || earlier[part] == rows) {
						w.noteRead(s, part, earlier[part]|rows)
					}
				}
			}
		}
	}
}

func (w *world) noteRead(s *snapshot, part int, rows set) {
	if s.content[part] == unread {
		s.content[part] = rows
	} else if s.content[part] != rows {
		w.failf("two reads of partition %d differ: transactions %b, then %b", part, s.content[part], rows)
	}
}

// checkContent compares what was read of a snapshot with what became of the transactions.
func (w *world) checkContent(s *snapshot) {
	if slices.Contains(s.content[:s.parts], unread) {
		return
	}
	w.tally.read++
	var all set
	for _, rows := range s.content[:s.parts] {
		all |= rows
	}
	for _, t := range slices.Backward(w.txns) { // those that wrote only elsewhere count as there if they have to be
		if slices.Contains(t.writes[:s.parts], true) {
			continue
		}
		follows := func(later *txn) bool { return all&later.bit != 0 && later.follows&t.bit != 0 }
		if s.required&t.bit != 0 || slices.ContainsFunc(w.txns, follows) {
			all |= t.bit
		}
	}
	for _, t := range w.txns {
		for _, part := range t.parts {
			if part < s.parts && all&t.bit != 0 && t.writes[part] && s.content[part]&t.bit == 0 {
				w.failf("transaction %b is partly there: partition %d lacks it", t.bit, part)
			}
		}
		if all&t.bit != 0 && t.follows&^all != 0 {
			w.failf("transaction %b is there without %b, which it read or overwrote", t.bit, t.follows&^all)
		}
	}
	if s.required&^all != 0 {
		w.failf("the acknowledged transactions %b are missing", s.required&^all)
	}
	if all&w.aborted != 0 {
		w.failf("the aborted transactions %b are there", all&w.aborted)
	}
}

func TestModel(t *testing.T) {
	testscale.RequireCIOrRace(t)
	var n tally
	for seed := range testscale.Count[uint64](5_000, 20_000, 1_000_000) {
		if fault := run(seed, none, &n); fault != "" {
			t.Fatalf("seed %d, %s", seed, fault)
		}
	}
	t.Logf("%+v", n)
	if n.read < n.snapshots/2 || min(n.cut, n.refused, n.dropped, n.lateCommits, n.aborts) == 0 {
		t.Errorf("the schedules reach too little: %+v", n)
	}
}

func TestModelCatchesMistakes(t *testing.T) {
	for _, c := range []struct {
		mistake mistake
		fault   string
		from    uint64 // where the search begins: a seed that shows the fault, until the model changes
	}{
		{noKeptCommits, "partly there", 1},
		{rowsFirst, "partly there", 13},
		{openVotesIgnored, "acknowledged", 200},
		{votesForgotten, "partly there", 4551},
		{noAsk, "partly there", 982},
		{noWait, "differ", 0},
		{votesAsCommits, "aborted", 28},
		{keptAboveCut, "partly there", 237},
		{noRefusal, "differ", 1496},
		{noDrop, "differ", 407},
		{frozenAtSeal, "partly there", 4109},
		{ringIgnored, "partly there", 4109},
		{clockStamps, "read or overwrote", 106},
		{oneReplica, "differ", 0},
		{outOfScope, "partly there", 0},
		{lateGuest, "acknowledged", 0},
		{unconfirmedPages, "differ", 1496},
	} {
		t.Run(string(c.mistake), func(t *testing.T) {
			for seed := c.from; seed < 200_000; seed++ {
				if fault := run(seed, c.mistake, &tally{}); strings.Contains(fault, c.fault) {
					t.Logf("seed %d, %s", seed, fault)
					return
				}
			}
			t.Errorf("no schedule has a fault with %q", c.fault)
		})
	}
}
