package storage

import (
	"bytes"
	"slices"
	"sort"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// runOverhead is the memory of a run or a change beside its keys.
const runOverhead = 112

var (
	// minRunCost is the number of Pebble's keys from which a span is worth remembering, and skipping by a seek.
	minRunCost = sizes.Vary("storage.minRunCost", 32, 2)
	// A write into a run makes the next read walk all of that run. So adjoining runs are joined only up to a cost of
	// joinedRunCost, or up to one of chainParts parts of their chain.
	joinedRunCost = sizes.Vary("storage.joinedRunCost", 1024, 2)
	chainParts    = sizes.Vary("storage.chainParts", 128, 1)
)

// deadSum stands for some dead entries. The zero value stands for none.
type deadSum struct {
	count   int
	sum     uint64 // of their hashes
	expired int64  // the time from which all of them are dead, in unix seconds
	due     int64  // the lowest purge horizon that changes any of them
}

func (d *deadSum) empty() bool { return d.count == 0 && d.sum == 0 }

func (d *deadSum) add(o deadSum) {
	if d.empty() {
		*d = o
	} else if !o.empty() {
		*d = deadSum{d.count + o.count, d.sum + o.sum, max(d.expired, o.expired), min(d.due, o.due)}
	}
}

// deadRun is a span of keys [from, to) without a live entry. An empty run has nothing that any read returns: only rows
// that are covered or purged, and Pebble's own tombstones. A run is immutable once it is published.
type deadRun struct {
	from, to []byte
	deadSum
	cost  int    // roughly how many of Pebble's keys a walk over it passes
	since uint64 // the run holds for readers that see the changes up to this number
}

func (r *deadRun) size() int { return runOverhead + len(r.from) + len(r.to) }

// runList is runs that ascend and don't overlap.
type runList struct {
	runs   []*deadRun
	bytes  int
	joined int // the number of runs after the last join
}

// overlapping returns the indexes [i, j) of the runs that overlap a span. REQUIRES: from < to.
func (l *runList) overlapping(from, to []byte) (i, j int) {
	i = sort.Search(len(l.runs), func(k int) bool { return bytes.Compare(l.runs[k].to, from) > 0 })
	return i, i + sort.Search(len(l.runs)-i, func(k int) bool { return bytes.Compare(l.runs[i+k].from, to) >= 0 })
}

func (l *runList) replace(i, j int, with ...*deadRun) {
	for _, r := range l.runs[i:j] {
		l.bytes -= r.size()
	}
	for _, r := range with {
		l.bytes += r.size()
	}
	l.runs = slices.Replace(l.runs, i, j, with...)
}

// cut removes the runs that overlap a span. The rest of an empty run stays, and refers to the span's keys.
func (l *runList) cut(from, to []byte) {
	i, j := l.overlapping(from, to)
	if i == j {
		return
	}
	var rest []*deadRun
	if r := l.runs[i]; r.empty() && bytes.Compare(r.from, from) < 0 {
		rest = append(rest, &deadRun{from: r.from, to: from, cost: (r.cost + 1) / 2, since: r.since})
	}
	if r := l.runs[j-1]; r.empty() && bytes.Compare(to, r.to) < 0 {
		rest = append(rest, &deadRun{from: to, to: r.to, cost: (r.cost + 1) / 2, since: r.since})
	}
	l.replace(i, j, rest...)
}

// dropDue removes the runs of a span that have an entry which is due at a horizon.
func (l *runList) dropDue(from, to []byte, horizon int64) {
	i, j := l.overlapping(from, to)
	if due := func(r *deadRun) bool { return !r.empty() && r.due <= horizon }; slices.ContainsFunc(l.runs[i:j], due) {
		l.replace(i, j, slices.DeleteFunc(slices.Clone(l.runs[i:j]), due)...)
	}
}

// insert adds a run in the place of those that it overlaps.
func (l *runList) insert(r *deadRun) {
	l.cut(r.from, r.to)
	i, _ := l.overlapping(r.from, r.to)
	l.replace(i, i, r)
}

// join makes fewer runs of each chain of adjoining runs.
func (l *runList) join() {
	var all []*deadRun
	for rest := l.runs; len(rest) > 0; {
		n, total := 1, rest[0].cost
		for ; n < len(rest) && bytes.Equal(rest[n-1].to, rest[n].from); n++ {
			total += rest[n].cost
		}
		all, rest = appendJoined(all, rest[:n], total), rest[n:]
	}
	l.replace(0, len(l.runs), all...)
	l.joined = len(all)
}

// appendJoined appends a chain with the given cost. No joined run is longer than its distance from either end of the
// chain, because writes, older snapshots and differences between replicas mostly concern the ends.
func appendJoined(dst, chain []*deadRun, total int) []*deadRun {
	last, before := chain[0], 0
	for _, r := range chain[1:] {
		cost := last.cost + r.cost
		if cost > max(minRunCost, min(before, total-before-cost, max(joinedRunCost, total/chainParts))) {
			dst, before, last = append(dst, last), before+last.cost, r
			continue
		}
		last = &deadRun{from: last.from, to: r.to, deadSum: last.deadSum, cost: cost, since: max(last.since, r.since)}
		last.add(r.deadSum)
	}
	return append(dst, last)
}
