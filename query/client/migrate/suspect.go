package migrate

import (
	"bytes"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/nodedb/nodedb/query/client/cells"
	"github.com/nodedb/nodedb/vnodes/types"
)

// A suspect is a row that a scan could not show to be equal. The difference may be a write in flight, which has reached
// only one cluster so far. This file decides that from repeated reads of the row, and has no clock or I/O.
//
//  1. Each unit of the row is decided by itself, so a column that changes constantly does not hold up the others.
//  2. A unit is equal once both clusters have shown the same value. A counter must do so for the write delay, because
//     an increment in flight can make up for a missing one.
//  3. A unit differs if the same difference has lasted for the write delay.
//  4. After a correction, all units are compared again, and none is equal before the write delay has passed. By then,
//     every write that raced with the correction has arrived.

const (
	pausesPerDelay = 25 // a row that changes is read this often within the write delay
	leastEvidence  = 4  // reads, or pauses at different values, that decide a unit that keeps changing
	mostFixes      = 10 // of one unit
)

// sample is a row as both clusters showed it between two moments.
type sample struct {
	pair
	began, ended time.Time
	tolerance    cells.Tolerance
}

// streak is an observation that has been the same in consecutive samples.
type streak struct {
	since time.Time
	count int
}

func (k *streak) extend(same bool, s *sample) {
	if !same || k.count == 0 {
		*k = streak{since: s.ended}
	}
	k.count++
}

func (k *streak) lasted(d time.Duration, s *sample) bool {
	return k.count > 1 && s.began.Sub(k.since) >= d
}

// track is the history of a unit that is not known to be equal.
type track struct {
	want, have           []cells.Cell // in the last sample
	unequal              streak
	wantStill, haveStill streak
	wantChanges          int  // while the target has been still
	paused               bool // neither side has changed for a pause
	differs              bool // the verdict so far

	pauses streak // different pauses that showed the same offset of a counter, or an unequal list
	offset offset // in those pauses
	moved  int64  // the sum of a counter's changes on both sides

	first    map[string]bool // a list's values in the first sample
	mismatch string          // the first place where the lists differ in those values
	repeated streak          // of mismatch
}

// offset is how a counter differs between the clusters.
type offset struct {
	by               int64
	missing, surplus bool // it is null only in the target, or only in the source
}

func counterOf(c []cells.Cell) int64 {
	if len(c) == 0 {
		return 0
	}
	return types.Int64(c[0].Value)
}

func distance(a, b []cells.Cell) int64 {
	d := counterOf(a) - counterOf(b)
	return max(d, -d)
}

func sameWrites(a, b []cells.Cell) bool {
	return slices.EqualFunc(a, b, func(x, y cells.Cell) bool { return x.Time == y.Time && bytes.Equal(x.Value, y.Value) })
}

// fixHistory is what has been tried for a unit.
type fixHistory struct {
	count int
	want  []cells.Cell // the source's cells at the last attempt
	quiet bool         // the last attempt was acknowledged, and the unit had been still for the write delay
}

type suspect struct {
	table  *cells.Table
	delay  time.Duration
	tracks map[cells.Unit]*track
	tried  map[cells.Unit]fixHistory

	racesEnd time.Time // the write delay after the last correction
	closed   bool      // a sample was taken after racesEnd, so further differences are new writes
	busy     bool      // a unit has changed between two samples
}

func newSuspect(t *cells.Table, delay time.Duration) *suspect {
	return &suspect{table: t, delay: delay, tracks: map[cells.Unit]*track{}, tried: map[cells.Unit]fixHistory{}}
}

func (r *suspect) pause() time.Duration { return r.delay / pausesPerDelay }

// equal reports whether all units have been found equal.
func (r *suspect) equal() bool { return r.closed && len(r.tracks) == 0 }

// differs reports whether any unit has been found to differ.
func (r *suspect) differs() bool {
	for _, k := range r.tracks {
		if k.differs {
			return true
		}
	}
	return false
}

// observe takes the next sample, and returns the units that may be corrected from it.
func (r *suspect) observe(s *sample) (fixes []cells.Fix) {
	want, have := r.table.Units(s.want), r.table.Units(s.have)
	unequal := r.table.Unequal(s.want, s.have, &s.tolerance)
	if !r.closed {
		r.closed = !s.began.Before(r.racesEnd)
		for _, units := range []map[cells.Unit][]cells.Cell{want, have} {
			for u := range units {
				if r.tracks[u] == nil && (unequal[u] || r.table.Counter) {
					r.tracks[u] = &track{want: want[u], have: have[u]}
				}
			}
		}
	}
	for u, k := range r.tracks {
		newPause := r.advance(k, want[u], have[u], unequal[u], s)
		equal, fixable := !unequal[u], false
		switch {
		case r.table.Counter:
			equal, fixable = r.judgeCounter(k, newPause, s)
		case equal:
		case r.table.IsList(u) && k.still(r.delay, s):
			settled := s.tolerance // Nothing is in flight, whatever the timestamps say.
			settled.Settled = math.MaxInt64
			equal, fixable = !r.table.Unequal(s.want, s.have, &settled)[u], true
		case r.table.IsList(u):
			fixable = r.judgeList(k, newPause, s)
		default:
			fixable = r.judgeCell(k, r.tried[u].count > 0, s)
		}
		if equal {
			delete(r.tracks, u)
			continue
		}
		tried := r.tried[u]
		lacking := tried.count > 0 && len(k.have) < len(k.want) && !r.table.Counter
		ineffective := lacking && sameWrites(tried.want, k.want)
		if (fixable || ineffective && tried.count == 1 && tried.quiet) && tried.count < mostFixes {
			fixes = append(fixes, cells.Fix{Unit: u, Hidden: ineffective || lacking && tried.count > 1})
		}
	}
	return fixes
}

// advance adds a sample to a track, and reports whether a new pause has begun.
func (r *suspect) advance(k *track, want, have []cells.Cell, unequal bool, s *sample) (newPause bool) {
	sameWant, sameHave := sameWrites(k.want, want), sameWrites(k.have, have)
	r.busy = r.busy || !sameWant || !sameHave
	if r.table.Counter {
		k.moved += distance(k.want, want) + distance(k.have, have)
	}
	if !sameHave {
		k.wantChanges = 0
	} else if !sameWant {
		k.wantChanges++
	}
	k.want, k.have = want, have
	k.wantStill.extend(sameWant, s)
	k.haveStill.extend(sameHave, s)
	if k.unequal.extend(true, s); !unequal {
		k.unequal = streak{}
	}
	was := k.paused
	k.paused = k.still(r.pause(), s)
	stuck := func(side *streak) bool { return side.lasted(r.delay, s) && side.count >= leastEvidence }
	k.differs = k.unequal.lasted(r.delay, s) && (k.still(r.delay, s) || stuck(&k.wantStill) || stuck(&k.haveStill))
	return k.paused && !was
}

func (k *track) still(d time.Duration, s *sample) bool {
	return k.wantStill.lasted(d, s) && k.haveStill.lasted(d, s)
}

// steady reports whether enough pauses, over the write delay and up to now, have shown the same.
func (r *suspect) steady(k *track, s *sample) bool {
	return k.paused && k.pauses.count >= leastEvidence && k.pauses.lasted(r.delay, s)
}

// judgeCell reports whether a cell may be corrected. A chain of LWTs fails in the target until a correction arrives
// between two of them. So a cell that falls behind again is corrected without waiting for the write delay.
func (r *suspect) judgeCell(k *track, tried bool, s *sample) bool {
	behind := len(k.want) > 0 && len(k.have) > 0 && k.want[0].Time > k.have[0].Time
	return k.differs && k.haveStill.lasted(r.delay, s) || tried && behind && k.wantChanges >= leastEvidence
}

func (r *suspect) judgeCounter(k *track, newPause bool, s *sample) (equal, fixable bool) {
	now := offset{counterOf(k.want) - counterOf(k.have), len(k.have) < len(k.want), len(k.have) > len(k.want)}
	if newPause {
		k.pauses.extend(now == k.offset, s)
		k.offset = now
	}
	if k.still(r.delay, s) || r.steady(k, s) {
		k.differs = now != offset{}
		return !k.differs && r.closed, k.differs
	}
	// The increments in flight cannot explain an offset that is larger than all recent changes together.
	far := k.unequal.lasted(r.delay, s) && k.unequal.count >= leastEvidence && distance(k.want, k.have) > 2*k.moved
	k.differs = k.differs || far
	return false, far && k.pauses.count == 0 && !k.wantStill.lasted(r.delay, s)
}

// judgeList reports whether a changing list may be corrected: it differs, and no new element is on only one side.
func (r *suspect) judgeList(k *track, newPause bool, s *sample) bool {
	if newPause {
		k.pauses.extend(true, s)
	}
	mismatch := k.firstMismatch()
	k.repeated.extend(mismatch == k.mismatch && mismatch != "", s)
	k.mismatch = mismatch
	if cells.SameValues(k.want, k.have) { // Only the times differ, which recent elements cannot show for certain.
		k.differs = false
		return false
	}
	k.differs = k.differs || r.steady(k, s) || k.repeated.lasted(r.delay, s) && k.repeated.count >= leastEvidence
	stuck := k.haveStill.lasted(r.delay, s) && k.wantChanges >= leastEvidence
	aligned := cells.SameValues(newestElement(k.want), newestElement(k.have))
	if len(k.want) > 0 && k.want[0].Guessed { // The source does not show which element is the newest.
		aligned = aligned || r.steady(k, s)
	}
	return k.differs && !k.wantStill.lasted(r.delay, s) && (stuck || aligned)
}

// firstMismatch describes where two lists first differ, without the values that were added since the first sample.
func (k *track) firstMismatch() string {
	if k.first == nil {
		k.first = map[string]bool{}
		for _, c := range slices.Concat(k.want, k.have) {
			k.first[string(c.Value)] = true
		}
	}
	added := func(c cells.Cell) bool { return !k.first[string(c.Value)] }
	a, b := slices.DeleteFunc(slices.Clone(k.want), added), slices.DeleteFunc(slices.Clone(k.have), added)
	describe := func(list []cells.Cell, i int) string {
		if i == len(list) {
			return "end"
		}
		return fmt.Sprintf("%x %d", list[i].Value, list[i].Time)
	}
	for i := range max(len(a), len(b)) {
		if i == min(len(a), len(b)) || !bytes.Equal(a[i].Value, b[i].Value) {
			return fmt.Sprintf("%d %s %s", i, describe(a, i), describe(b, i))
		}
	}
	return ""
}

func newestElement(list []cells.Cell) (newest []cells.Cell) {
	for i := range list {
		if newest == nil || list[i].Time >= newest[0].Time {
			newest = list[i : i+1]
		}
	}
	return newest
}

// corrected records that fixes were sent, at a moment after the sample that they were made from.
func (r *suspect) corrected(fixes []cells.Fix, s *sample, at time.Time, acknowledged bool) {
	for _, f := range fixes {
		k := r.tracks[f.Unit]
		r.tried[f.Unit] = fixHistory{r.tried[f.Unit].count + 1, k.want, acknowledged && k.still(r.delay, s)}
		delete(r.tracks, f.Unit)
	}
	r.racesEnd, r.closed = at.Add(r.delay), false
}
