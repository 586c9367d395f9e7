package deadrun

import (
	"bytes"
	"slices"
	"sort"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// runOverhead is the memory of a run or a change beside its keys.
const runOverhead = 112

var (
	// MinCost is the number of Pebble's keys from which a span is worth remembering, and skipping by a seek.
	MinCost = sizes.Vary("deadrun.MinCost", 32, 2)
	// A write into a run makes the next read walk all of that run. So adjoining runs are joined only up to a cost of
	// joinedRunCost, or up to one of chainParts parts of their chain.
	joinedRunCost = sizes.Vary("deadrun.joinedRunCost", 1024, 2)
	chainParts    = sizes.Vary("deadrun.chainParts", 128, 1)
)

// Sum stands for some dead entries. The zero value stands for none.
type Sum struct {
	Count   int
	Hash    uint64 // of their hashes
	Expired int64  // the time from which all of them are dead, in unix seconds
	Due     int64  // the lowest purge horizon that changes any of them
}

// Empty reports whether the sum stands for no entry.
func (d *Sum) Empty() bool { return d.Count == 0 && d.Hash == 0 }

// Add adds the entries of another sum.
func (d *Sum) Add(o Sum) {
	if d.Empty() {
		*d = o
	} else if !o.Empty() {
		*d = Sum{d.Count + o.Count, d.Hash + o.Hash, max(d.Expired, o.Expired), min(d.Due, o.Due)}
	}
}

// Run is a span of keys [from, to) without a live entry. An empty run has nothing that any read returns: only rows
// that are covered or purged, and Pebble's own tombstones. A run is immutable once it is published.
type Run struct {
	From, To []byte
	Sum
	Cost  int    // roughly how many of Pebble's keys a walk over it passes
	Since uint64 // the run holds for readers that see the changes up to this number
}

func (r *Run) size() int { return runOverhead + len(r.From) + len(r.To) }

// List is runs that ascend and don't overlap.
type List struct {
	runs   []*Run
	bytes  int
	joined int // the number of runs after the last join
}

// Len returns the number of runs.
func (l *List) Len() int { return len(l.runs) }

// overlapping returns the indexes [i, j) of the runs that overlap a span. REQUIRES: from < to.
func (l *List) overlapping(from, to []byte) (i, j int) {
	i = sort.Search(len(l.runs), func(k int) bool { return bytes.Compare(l.runs[k].To, from) > 0 })
	return i, i + sort.Search(len(l.runs)-i, func(k int) bool { return bytes.Compare(l.runs[i+k].From, to) >= 0 })
}

func (l *List) replace(i, j int, with ...*Run) {
	for _, r := range l.runs[i:j] {
		l.bytes -= r.size()
	}
	for _, r := range with {
		l.bytes += r.size()
	}
	l.runs = slices.Replace(l.runs, i, j, with...)
}

// cut removes the runs that overlap a span. The rest of an empty run stays, and refers to the span's keys.
func (l *List) cut(from, to []byte) {
	i, j := l.overlapping(from, to)
	if i == j {
		return
	}
	var rest []*Run
	if r := l.runs[i]; r.Empty() && bytes.Compare(r.From, from) < 0 {
		rest = append(rest, &Run{From: r.From, To: from, Cost: (r.Cost + 1) / 2, Since: r.Since})
	}
	if r := l.runs[j-1]; r.Empty() && bytes.Compare(to, r.To) < 0 {
		rest = append(rest, &Run{From: to, To: r.To, Cost: (r.Cost + 1) / 2, Since: r.Since})
	}
	l.replace(i, j, rest...)
}

// dropDue removes the runs of a span that have an entry which is due at a horizon.
func (l *List) dropDue(from, to []byte, horizon int64) {
	i, j := l.overlapping(from, to)
	if due := func(r *Run) bool { return !r.Empty() && r.Due <= horizon }; slices.ContainsFunc(l.runs[i:j], due) {
		l.replace(i, j, slices.DeleteFunc(slices.Clone(l.runs[i:j]), due)...)
	}
}

// Insert adds a run in the place of those that it overlaps.
func (l *List) Insert(r *Run) {
	l.cut(r.From, r.To)
	i, _ := l.overlapping(r.From, r.To)
	l.replace(i, i, r)
}

// join makes fewer runs of each chain of adjoining runs.
func (l *List) join() {
	var all []*Run
	for rest := l.runs; len(rest) > 0; {
		n, total := 1, rest[0].Cost
		for ; n < len(rest) && bytes.Equal(rest[n-1].To, rest[n].From); n++ {
			total += rest[n].Cost
		}
		all, rest = appendJoined(all, rest[:n], total), rest[n:]
	}
	l.replace(0, len(l.runs), all...)
	l.joined = len(all)
}

// appendJoined appends a chain with the given cost. No joined run is longer than its distance from either end of the
// chain, because writes, older snapshots and differences between replicas mostly concern the ends.
func appendJoined(dst, chain []*Run, total int) []*Run {
	last, before := chain[0], 0
	for _, r := range chain[1:] {
		cost := last.Cost + r.Cost
		if cost > max(MinCost, min(before, total-before-cost, max(joinedRunCost, total/chainParts))) {
			dst, before, last = append(dst, last), before+last.Cost, r
			continue
		}
		last = &Run{From: last.From, To: r.To, Sum: last.Sum, Cost: cost, Since: max(last.Since, r.Since)}
		last.Add(r.Sum)
	}
	return append(dst, last)
}
