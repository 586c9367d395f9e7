package storage

import (
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/rowkey"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
)

const (
	// maxEras bounds the eras of a log. Beyond it, the oldest versions become unknown.
	maxEras = 256
	// maxPendingChangeBytes bounds a table's pending changes if the merger falls behind. They then become one interval.
	maxPendingChangeBytes = 16 << 20
)

// pendingChangeBytes is the size at which a table's pending changes are sorted. Until then, each search reads them all.
var pendingChangeBytes = sizes.Vary("storage.pendingChangeBytes", 8<<10, 1)

// changedRows is a table's log of changes, for code that keeps copies of rows. It maps intervals of row keys to the
// position of their last change. changed_rows_saved.go keeps it across restarts.
//
// A position counts the changes so far. A version names a position, and no other state of any table, process or copy
// of the data directory: each process that adds to the log begins an era, whose versions start at a random number.
//
// Invariants:
//  1. A write is noted once it is visible, and while it is in doubt and holds Engine.order. It is thus noted before it is
//     acknowledged, and before a read of the disk that saw it returns (indoubt.go).
//  2. All mutations of one Apply have the same position, so no version has a part of them.
//  3. A key's position may be newer than its last change, but never older.
type changedRows struct {
	sealed atomic.Bool // the store holds this log as it is now

	sync.Mutex
	changeState
	borrowed  bool      // the last era is an earlier process's
	queued    bool      // the merger will look at the pending changes
	asked     bool      // Changed was called since lastAsked
	lastAsked time.Time // set by the merger, so that queries need no clock
	partition []byte    // scratch
}

// changeState is the content of a log. A copy stays valid without the lock.
type changeState struct {
	end     uint64       // the position of the last change
	eras    []era        // at least one
	runs    []*changeRun // from old to new; the first has what was coarsened, and may be empty
	pending changeList   // newer than all runs, in the order of time
}

// era gives the positions from at on the versions from version on.
type era struct{ at, version uint64 }

func newEra(at uint64) era { return era{at, 1<<62 | rand.Uint64()>>2} }

func newChangedRows() *changedRows {
	return &changedRows{changeState: changeState{eras: []era{newEra(0)}, runs: []*changeRun{{}}}}
}

func (c *changedRows) snapshot() changeState {
	c.Lock()
	defer c.Unlock()
	return c.changeState
}

func (s changeState) bytes() int {
	size := s.pending.bytes()
	for _, r := range s.runs {
		size += r.bytes()
	}
	return size
}

func (s changeState) version() uint64 {
	last := s.eras[len(s.eras)-1]
	return last.version + s.end - last.at
}

func (s changeState) positionOf(version uint64) (position uint64, known bool) {
	end := s.end
	for _, e := range slices.Backward(s.eras) {
		if offset := version - e.version; offset <= end-e.at {
			return e.at + offset, true
		}
		end = e.at
	}
	return 0, false
}

// after returns the parts of an interval that have changed after a position.
func (s changeState) after(position uint64, in rowkey.Interval) (list []rowkey.Interval) {
	for _, r := range s.runs {
		list = r.appendAfter(list, position, in)
	}
	for i := len(s.pending.entries) - 1; i >= 0 && s.pending.entries[i].at > position; i-- {
		if change := s.pending.interval(i); change.From < in.To && in.From < change.To {
			list = append(list, change.Clip(in))
		}
	}
	list = rowkey.Union(list)
	detachKeys(list)
	return list
}

// detachKeys copies the keys of a list, so that they keep no run in memory.
func detachKeys(list []rowkey.Interval) {
	size := 0
	for _, in := range list {
		size += len(in.From) + len(in.To)
	}
	var all strings.Builder
	all.Grow(size)
	detach := func(k rowkey.Key) rowkey.Key {
		all.WriteString(string(k))
		return rowkey.Key(all.String()[all.Len()-len(k):])
	}
	for i, in := range list {
		list[i] = rowkey.Interval{From: detach(in.From), To: detach(in.To)}
	}
}

// Changed returns the parts of an interval whose rows may have changed since a version, and the current version. The list
// ascends, is disjoint, and belongs to the caller. For an old version, it may include rows between the changed ones.
//
// known is false if the log cannot tell, as for version 0, or while a part of the interval is being replaced. A table's
// writes are noted from the first call on, until there was none for changesIdle.
//
// Versions are opaque. They stay known across a restart if the table was sealed (changed_rows_saved.go).
func (e *Engine) Changed(id row.StorageID, since uint64, in rowkey.Interval) (list []rowkey.Interval, now uint64, known bool) {
	t, err := e.tables.Load().find(id)
	if err != nil || e.failed.Load() != nil {
		return nil, 0, false
	}
	c := e.seals.noteWrites(t)
	c.Lock()
	state, replaced := c.changeState, t.beingReplaced()
	c.asked = true
	c.Unlock()
	position, known := state.positionOf(since)
	for _, r := range replaced {
		for _, part := range keys.Unwrap(r) {
			known = known && rowkey.OfTokens(part).Clip(in).Empty()
		}
	}
	if known && position < state.end {
		list = state.after(position, in)
	}
	return list, state.version(), known
}

// noteWrites returns a table's log, which it starts if there is none.
func (s *seals) noteWrites(t *table) *changedRows {
	for {
		if c := t.changed.Load(); c != nil {
			return c
		}
		if t.changed.CompareAndSwap(nil, newChangedRows()) {
			s.wake()
		}
	}
}

// note gives the next position to all that add adds, if the table has a log.
func (s *seals) note(t *table, add func(*changedRows)) {
	c := t.changed.Load()
	if c == nil {
		return
	}
	c.Lock()
	defer c.Unlock()
	if c.borrowed { // a copy of the data directory may have gone on in that era, with other writes
		c.borrowed, c.eras = false, append(c.eras[max(0, len(c.eras)+1-maxEras):], newEra(c.end))
	}
	c.end++
	if add(c); !c.queued && c.pending.bytes() >= pendingChangeBytes {
		c.queued = true
		s.merger.enqueue(t)
	}
}

func (s *seals) noteChanges(tables *tableSet, ms []row.Mutation) {
	logged := make([]*table, 0, 16)
	for i := range ms {
		t := tables.kinds.get(ms[i].Storage)
		t.version.raise(ms[i].Token)
		t.zones.note(&ms[i])
		if t.changed.Load() != nil && !slices.Contains(logged, t) {
			logged = append(logged, t)
		}
	}
	for _, t := range logged {
		s.note(t, func(c *changedRows) {
			for i := range ms {
				if ms[i].Storage == t.id {
					c.addMutation(&ms[i], t.memory != nil || t.series != nil)
				}
			}
		})
	}
}

// addMutation adds what a mutation may change, or its whole partition. REQUIRES: c is locked.
func (c *changedRows) addMutation(m *row.Mutation, whole bool) {
	const suffix rowkey.Partition = "" // Its keys are what follows the bytes of any partition.
	c.partition = rowkey.AppendPartition(c.partition[:0], m.Token, m.Key)
	if whole || len(m.Header) > 0 && !row.OnlyRanges(m.Header) {
		c.room().add(c.end, c.partition, suffix.Whole())
		return
	}
	if len(m.Header) > 0 {
		h, err := row.DecodeHeader(m.Header)
		if err != nil { // The next read of the partition reports it.
			c.room().add(c.end, c.partition, suffix.Whole())
		}
		for _, r := range h.Ranges {
			in := rowkey.Interval{From: suffix.Row(r.Start), To: suffix.Rows().To}
			if r.End != nil {
				in.To = suffix.Row(r.End)
			}
			c.room().add(c.end, c.partition, in)
		}
	}
	for i := range m.Rows {
		c.room().addRow(c.end, c.partition, m.Rows[i].Clustering)
	}
}

// addTokens adds a range that doesn't wrap. REQUIRES: c is locked.
func (c *changedRows) addTokens(r vnodes.Range) {
	c.room().add(c.end, nil, rowkey.Interval{From: rowkey.AfterToken(r.Start), To: rowkey.AfterToken(r.End)})
}

// room returns the pending changes, with room for one more. REQUIRES: c is locked.
func (c *changedRows) room() *changeList {
	if c.pending.bytes() >= maxPendingChangeBytes {
		hull := c.pending.interval(0)
		for i := range c.pending.entries {
			in := c.pending.interval(i)
			hull = rowkey.Interval{From: min(hull.From, in.From), To: max(hull.To, in.To)}
		}
		c.pending = changeList{}
		c.pending.add(c.end, nil, hull)
	}
	return &c.pending
}

// beginReplacing precedes whatever changes the live rows of a range otherwise than by mutations. The caller calls end
// when the change is visible, or has failed.
func (s *seals) beginReplacing(t *table, r vnodes.Range) (end func()) {
	resume := s.dead.Suspend(t.id)
	s.Lock()
	t.replacing.Store(new(append(slices.Clone(t.beingReplaced()), r)))
	s.breakSeal(t.id)
	s.Unlock()
	return func() {
		resume()
		t.version.raiseAll()
		s.note(t, func(c *changedRows) {
			for _, part := range keys.Unwrap(r) {
				c.addTokens(part)
			}
		})
		if t.series == nil { // or each expired window would cost a count of the table
			t.zones.forget(t.id, r)
		}
		s.Lock()
		defer s.Unlock()
		all := slices.Clone(t.beingReplaced())
		i := slices.Index(all, r)
		t.replacing.Store(new(slices.Delete(all, i, i+1)))
	}
}

func (t *table) beingReplaced() []vnodes.Range {
	if ranges := t.replacing.Load(); ranges != nil {
		return *ranges
	}
	return nil
}
