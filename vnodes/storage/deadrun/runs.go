// Package deadrun remembers the spans of keys that have no live entry, so that reads can seek past them. Readers add
// runs, and writers cut them. It does no I/O. Start reading at Runs, then Tables.
package deadrun

import (
	"bytes"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
)

// Level says of which units a run consists.
type Level int

// The levels of runs.
const (
	OfEntries    Level = iota // rows of one partition, or entries of an index
	OfPartitions              // whole partitions
	runLevels
)

// Runs has the dead runs of one table or index. DESIGN.md has the design.
//
// Invariants:
//  1. A change gets its number, and cuts the runs that it touches, before it is visible.
//  2. A reader takes its Moment before it opens its cursor or snapshot, and looks for runs afterwards.
//  3. New runs are cut by all changes that their reader may have missed, or are discarded if the log lacks any.
//
// So a run describes its span in every state from change Run.Since up to the present.
type Runs struct {
	used     atomic.Uint64 // the engine's number of reads when a run was last looked for
	maxBytes atomic.Int64  // of each list

	mu       sync.RWMutex
	retired  bool // writers no longer report to it
	lists    [runLevels]List
	last     uint64      // the number of the last change
	log      []keyChange // the changes up to last
	logBytes int
	pending  []uint64 // the first change of each write that may not be visible yet, ascending
}

// keyChange is a change to the keys [from, to).
type keyChange struct {
	from, to []byte
	// removes says that the change only takes entries away, so that empty runs stay empty. It changes the dead entries
	// that are due at horizon.
	removes bool
	horizon int64
}

func (c *keyChange) size() int { return runOverhead + len(c.from) + len(c.to) }

// writeOf is the change of one key.
func writeOf(key []byte) keyChange {
	to := slices.Concat(key, []byte{0})
	return keyChange{from: to[:len(key)], to: to}
}

// removalOf is a change that may remove any entry of a span.
func removalOf(from, to []byte) keyChange { return keyChange{from, to, true, row.Never} }

// deletedSpan returns a span that has all rows which a header covers. ok is false if it covers none.
func deletedSpan(prefix, header []byte) (from, to []byte, ok bool) {
	h, err := row.DecodeHeader(header)
	from, to = slices.Concat(prefix, []byte{keys.MarkerRow}), keys.AppendPrefixEnd(nil, prefix)
	if err != nil || h.Deletion != row.NoDeletion {
		return from, to, true
	}
	if len(h.Ranges) == 0 {
		return nil, nil, false
	}
	if end := h.Ranges[len(h.Ranges)-1].End; end != nil {
		to = slices.Concat(from, end)
	}
	return append(from, h.Ranges[0].Start...), to, true
}

func (c *keyChange) applyTo(l *List, level Level) {
	switch i, j := l.overlapping(c.from, c.to); {
	case i == j:
	case c.removes:
		l.dropDue(c.from, c.to, c.horizon)
	case level == OfPartitions:
		prefix := c.from[:keys.Split(c.from)]
		l.cut(prefix, keys.AppendPrefixEnd(nil, prefix))
	default:
		l.cut(c.from, c.to)
	}
}

// note records a change, and returns its number. The first change of a write is pending until end is called.
func (d *Runs) note(c keyChange, first bool) uint64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	for level := range runLevels {
		c.applyTo(&d.lists[level], level)
		d.shrink(&d.lists[level])
	}
	d.log, d.logBytes = append(d.log, c), d.logBytes+c.size()
	for d.logBytes > MaxChangeLogBytes {
		d.logBytes -= d.log[0].size()
		d.log[0], d.log = keyChange{}, d.log[1:]
	}
	if d.last++; first {
		d.pending = append(d.pending, d.last)
	}
	return d.last
}

// end says that a write is visible, or has failed.
func (d *Runs) end(first uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	i := slices.Index(d.pending, first)
	d.pending = slices.Delete(d.pending, i, i+1)
}

// NoteUse records that a read looks for runs. reads is the engine's number of reads.
func (d *Runs) NoteUse(reads uint64) { d.used.Store(reads) }

// visible returns the number up to which all changes are visible.
func (d *Runs) visible() uint64 {
	d.mu.RLock()
	defer d.mu.RUnlock()
	if len(d.pending) > 0 {
		return d.pending[0] - 1
	}
	return d.last
}

// Learn adds the runs of a reader that has seen all changes up to a number, and perhaps later ones.
func (d *Runs) Learn(level Level, learnt *List, seen uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.retired || d.last-seen > uint64(len(d.log)) {
		return
	}
	for n, c := range d.log[len(d.log)-int(d.last-seen):] {
		c.applyTo(learnt, level)
		i, j := learnt.overlapping(c.from, c.to)
		for _, r := range learnt.runs[i:j] { // the run may be empty only because of this removal
			r.Since = seen + uint64(n) + 1
		}
	}
	l := &d.lists[level]
	for _, r := range learnt.runs {
		l.Insert(r)
	}
	if l.joined = min(l.joined, len(l.runs)); len(l.runs) > l.joined+l.joined/2+PublishEvery {
		l.join()
	}
	d.shrink(l)
}

// shrink forgets an arbitrary quarter of a list until it is small enough. REQUIRES: mu is held.
func (d *Runs) shrink(l *List) {
	for int64(l.bytes) > d.maxBytes.Load() {
		n := (len(l.runs) + 3) / 4
		i := min(int(d.last%4)*n, len(l.runs)-n)
		l.replace(i, i+n)
	}
}

// Find returns the first or last usable run that overlaps a span, or nil.
func (d *Runs) Find(level Level, from, to []byte, last bool, usable func(*Run) bool) *Run {
	if bytes.Compare(from, to) >= 0 {
		return nil
	}
	d.mu.RLock()
	defer d.mu.RUnlock()
	l := &d.lists[level]
	i, j := l.overlapping(from, to)
	for n, r := range l.runs[i:j] {
		if last {
			r = l.runs[j-1-n]
		}
		if usable(r) {
			return r
		}
	}
	return nil
}

// HasRowsOf reports whether a partition has any run of rows.
func (d *Runs) HasRowsOf(prefix []byte) bool {
	var room [64]byte
	return d.Find(OfEntries, prefix, keys.AppendPrefixEnd(room[:0], prefix), false, func(*Run) bool { return true }) != nil
}

func (d *Runs) retire() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.retired, d.lists, d.log, d.logBytes = true, [runLevels]List{}, nil, 0
}

// PublishEvery is how many runs a skipper collects at most. The sooner it publishes them, the likelier the table's
// log of changes still reaches back to its view.
var PublishEvery = sizes.Vary("deadrun.PublishEvery", 64, 1)
