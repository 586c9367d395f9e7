package activity

import (
	"cmp"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/nodedb/nodedb/vnodes/base/metrics"
)

const (
	// MaxStatements is how many statements a node has statistics of. Each takes at most 2.3 KiB.
	MaxStatements = tallySets * tallyWays
	tallySets     = 256
	tallyWays     = 16

	// FromMemory is the time that is counted for a row that was at hand in memory. Reading the clock twice would add
	// several percent to such a read.
	FromMemory = time.Microsecond
)

// Source says whose run of which statement is counted.
type Source struct {
	Fingerprint    uint64 // of Text
	Text           string // with or without values
	Keyspace, Role string
	Batch          bool // Text is the first statement of a batch
}

func (s *Source) key() uint64 {
	const odd = 0x9e3779b97f4a7c15
	key := (s.Fingerprint + xxhash.Sum64String(s.Keyspace)) * odd
	if s.Role != "" {
		key = (key + xxhash.Sum64String(s.Role)) * odd
	}
	if s.Batch {
		return ^key
	}
	return key
}

// Tally counts one role's runs of one statement on this node. Its methods take no lock and don't allocate. A nil Tally
// counts nothing.
type Tally struct {
	board                     *Board
	key                       uint64
	statement, keyspace, role string
	inherited                 time.Duration // the weight of the tally that it has replaced

	scans   atomic.Bool
	running atomic.Int32 // listed runs

	rowsRead, rowsReturned atomic.Int64
	times                  metrics.Latency // of requests: each page of a result is one
	laterPages, errors     atomic.Int64

	slow struct{ runs, micros, mostMicros, lastUnixMicro atomic.Int64 }
}

// Outcome is how a request has ended.
type Outcome struct {
	Took      time.Duration
	Rows      int  // returned
	LaterPage bool // the request continues a result, so it is no new call
	Failed    bool
}

// Read counts rows that a run has read.
func (t *Tally) Read(rows int) {
	if t != nil && rows != 0 {
		t.rowsRead.Add(int64(rows))
	}
}

// Scans notes that no key or index finds the rows of a run.
func (t *Tally) Scans() {
	if t != nil {
		t.scans.Store(true)
	}
}

func (t *Tally) addRunning(n int32) {
	if t != nil {
		t.running.Add(n)
	}
}

// Record counts a request.
func (t *Tally) Record(o Outcome) {
	if t == nil {
		return
	}
	t.times.Observe(o.Took)
	if o.Rows != 0 {
		t.rowsReturned.Add(int64(o.Rows))
	}
	if o.LaterPage {
		t.laterPages.Add(1)
	}
	if o.Failed {
		t.errors.Add(1)
	}
	if after := t.board.slowAfter.Load(); after != 0 && int64(o.Took) >= after {
		t.recordSlow(o.Took.Microseconds())
	}
}

func (t *Tally) recordSlow(micros int64) {
	t.board.SlowRuns.Add(1)
	t.slow.runs.Add(1)
	t.slow.micros.Add(micros)
	t.slow.lastUnixMicro.Store(time.Now().UnixMicro())
	for most := t.slow.mostMicros.Load(); micros > most && !t.slow.mostMicros.CompareAndSwap(most, micros); {
		most = t.slow.mostMicros.Load()
	}
}

// tallySet has the tallies whose keys begin with the same bits. Its places fill from the first, under Board.adding.
type tallySet [tallyWays]atomic.Pointer[Tally]

func (set *tallySet) find(key uint64, role string) *Tally {
	for i := range set {
		if t := set[i].Load(); t == nil || t.key == key && t.role == role {
			return t
		}
	}
	return nil
}

// vacate returns the place for a new tally, and the weight of the tally that loses it.
//
// The costlier half of a set stays, however many statements pass through. The other half follows the algorithm
// Space-Saving: the lightest goes, and its successor inherits its weight. So a cheap statement that is called often
// stays long enough to show its cost, and statements that nobody calls any more make room.
func (set *tallySet) vacate() (place int, weight time.Duration) {
	type candidate struct {
		place        int
		cost, weight time.Duration
	}
	var all [tallyWays]candidate
	for i := range set {
		t := set[i].Load()
		if t == nil {
			return i, 0
		}
		cost := t.times.Sum()
		all[i] = candidate{i, cost, t.inherited + cost + FromMemory}
		if t.running.Load() > 0 { // its cost is not known yet
			all[i].cost += time.Hour
		}
	}
	slices.SortFunc(all[:], func(a, b candidate) int { return cmp.Compare(a.cost, b.cost) })
	lightest := slices.MinFunc(all[:tallyWays/2], func(a, b candidate) int { return cmp.Compare(a.weight, b.weight) })
	return lightest.place, lightest.weight
}

// Tally returns the tally of a statement. It takes a lock and allocates only for a statement that has none yet.
func (b *Board) Tally(s *Source) *Tally {
	key := s.key()
	set := &b.tallies[key>>32%tallySets]
	if t := set.find(key, s.Role); t != nil {
		return t
	}
	fresh := &Tally{board: b, key: key, statement: WithoutValues(s.Text), keyspace: strings.Clone(s.Keyspace), role: strings.Clone(s.Role)}
	if s.Batch {
		fresh.statement = "BATCH " + fresh.statement
	}
	b.adding.Lock()
	defer b.adding.Unlock()
	if t := set.find(key, s.Role); t != nil {
		return t
	}
	place, weight := set.vacate()
	fresh.inherited = weight
	if set[place].Swap(fresh) != nil {
		b.Evicted.Add(1)
	}
	return fresh
}

// Reset forgets all statistics. Runs that have begun are not counted any more.
func (b *Board) Reset() {
	b.adding.Lock()
	defer b.adding.Unlock()
	for i := range b.tallies {
		for j := range b.tallies[i] {
			b.tallies[i][j].Store(nil)
		}
	}
}

// Counts is a copy of a Tally, or the sum of several. Nodes send it to each other, by the names of its fields.
type Counts struct {
	Key                       uint64
	Statement, Keyspace, Role string
	Scans                     bool

	Calls, Errors, Running, RowsRead, RowsReturned int64

	Time    time.Duration // includes the runs in progress
	Buckets map[int]int64 // the requests by their bucket in a metrics.Distribution

	SlowRuns          int64
	SlowTime, Slowest time.Duration
	LastSlow          int64 // in microseconds since 1970
}

// Counts returns the statistics of a role's statements, or for "" those of all roles.
func (b *Board) Counts(role string) (all []Counts) {
	inProgress := map[*Tally]time.Duration{}
	b.mu.Lock()
	for _, q := range b.mu.running {
		inProgress[q.tally] += time.Since(q.begun)
	}
	b.mu.Unlock()
	for i := range b.tallies {
		for j := range b.tallies[i] {
			t := b.tallies[i][j].Load()
			if t == nil || role != "" && t.role != role {
				continue
			}
			if c := t.counts(); len(c.Buckets) > 0 || c.Running > 0 {
				c.Time += inProgress[t]
				all = append(all, c)
			}
		}
	}
	return all
}

func (t *Tally) counts() Counts {
	laterPages := t.laterPages.Load() // before the times, which Record counts first
	times := t.times.Snapshot()
	c := Counts{
		Key: t.key, Statement: t.statement, Keyspace: t.keyspace, Role: t.role, Scans: t.scans.Load(),
		Calls: times.Count() - laterPages, Errors: t.errors.Load(), Running: int64(t.running.Load()),
		RowsRead: t.rowsRead.Load(), RowsReturned: t.rowsReturned.Load(), Time: times.Sum, Buckets: map[int]int64{},
		SlowRuns: t.slow.runs.Load(), LastSlow: t.slow.lastUnixMicro.Load(),
		SlowTime: time.Duration(t.slow.micros.Load()) * time.Microsecond,
		Slowest:  time.Duration(t.slow.mostMicros.Load()) * time.Microsecond,
	}
	for bucket, n := range &times.Counts {
		if n > 0 {
			c.Buckets[bucket] = n
		}
	}
	return c
}
