// Package changed records which rows of a table have changed since a version, in bounded memory, for code that keeps
// copies of rows. It does no I/O. Start reading at Log.
package changed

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
)

const (
	// maxEras bounds the eras of a log. Beyond it, the oldest versions become unknown.
	maxEras = 256
	// maxPendingChangeBytes bounds a table's pending changes if the merger falls behind. They then become one interval.
	maxPendingChangeBytes = 16 << 20
)

// PendingBytes is the size at which a table's pending changes are sorted. Until then, each search reads them all.
var PendingBytes = sizes.Vary("changed.PendingBytes", 8<<10, 1)

// Log is a table's log of changes, for code that keeps copies of rows. It maps intervals of row keys to the
// position of their last change. Safe for concurrent use.
//
// A position counts the changes so far. A version names a position, and no other state of any table, process or copy
// of the data directory: each process that adds to the log begins an era, whose versions start at a random number.
//
// Invariants:
//  1. A write is noted once it is visible, and while it is in doubt and holds the store's order lock. It is thus noted before it is
//     acknowledged, and before a read of the disk that saw it returns.
//  2. All mutations of one write have the same position, so no version has a part of them.
//  3. A key's position may be newer than its last change, but never older.
type Log struct {
	Sealed atomic.Bool // the store holds this log as it is now

	mu        sync.Mutex
	state     State
	borrowed  bool      // the last era is an earlier process's
	queued    bool      // the merger will look at the pending changes
	asked     bool      // Ask was called since lastAsked
	lastAsked time.Time // set by the merger, so that queries need no clock
	partition []byte    // scratch
}

// State is the content of a log. A copy stays valid without the lock.
type State struct {
	End     uint64       // the position of the last change
	eras    []era        // at least one
	runs    []*changeRun // from old to new; the first has what was coarsened, and may be empty
	pending changeList   // newer than all runs, in the order of time
}

// era gives the positions from at on the versions from version on.
type era struct{ at, version uint64 }

func newEra(at uint64) era { return era{at, 1<<62 | rand.Uint64()>>2} }

// NewLog returns an empty log, whose versions no other log has.
func NewLog() *Log {
	return &Log{state: State{eras: []era{newEra(0)}, runs: []*changeRun{{}}}}
}

// Snapshot returns the present content.
func (c *Log) Snapshot() State {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.state
}

// Ask is Snapshot for a user of the log, which keeps the log from being idle. No change is noted while meanwhile runs.
func (c *Log) Ask(meanwhile func()) State {
	c.mu.Lock()
	defer c.mu.Unlock()
	meanwhile()
	c.asked = true
	return c.state
}

// Note gives the next position to all that add adds. It reports whether MergePending has become due.
func (c *Log) Note(add func(*Log)) (due bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.borrowed { // a copy of the data directory may have gone on in that era, with other writes
		c.borrowed, c.state.eras = false, append(c.state.eras[max(0, len(c.state.eras)+1-maxEras):], newEra(c.state.End))
	}
	c.state.End++
	add(c)
	if c.queued || c.state.pending.bytes() < PendingBytes {
		return false
	}
	c.queued = true
	return true
}

// Since returns the parts of an interval that have changed since a version. The caller owns the list.
func (s State) Since(version uint64, in rowkey.Interval) (list []rowkey.Interval, known bool) {
	position, known := s.positionOf(version)
	if known && position < s.End {
		list = s.after(position, in)
	}
	return list, known
}

// Bytes returns the memory that the changes take.
func (s State) Bytes() int {
	size := s.pending.bytes()
	for _, r := range s.runs {
		size += r.bytes()
	}
	return size
}

// Version names the position of the last change.
func (s State) Version() uint64 {
	last := s.eras[len(s.eras)-1]
	return last.version + s.End - last.at
}

func (s State) positionOf(version uint64) (position uint64, known bool) {
	end := s.End
	for _, e := range slices.Backward(s.eras) {
		if offset := version - e.version; offset <= end-e.at {
			return e.at + offset, true
		}
		end = e.at
	}
	return 0, false
}

// after returns the parts of an interval that have changed after a position.
func (s State) after(position uint64, in rowkey.Interval) (list []rowkey.Interval) {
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

// AddMutation adds what a mutation may change, or its whole partition. Only an argument of Note may call it.
func (c *Log) AddMutation(m *row.Mutation, whole bool) {
	const suffix rowkey.Partition = "" // Its keys are what follows the bytes of any partition.
	c.partition = rowkey.AppendPartition(c.partition[:0], m.Token, m.Key)
	if whole || len(m.Header) > 0 && !row.OnlyRanges(m.Header) {
		c.room().add(c.state.End, c.partition, suffix.Whole())
		return
	}
	if len(m.Header) > 0 {
		h, err := row.DecodeHeader(m.Header)
		if err != nil { // The next read of the partition reports it.
			c.room().add(c.state.End, c.partition, suffix.Whole())
		}
		for _, r := range h.Ranges {
			in := rowkey.Interval{From: suffix.Row(r.Start), To: suffix.Rows().To}
			if r.End != nil {
				in.To = suffix.Row(r.End)
			}
			c.room().add(c.state.End, c.partition, in)
		}
	}
	for i := range m.Rows {
		c.room().addRow(c.state.End, c.partition, m.Rows[i].Clustering)
	}
}

// AddTokens adds a range that doesn't wrap. Only an argument of Note may call it.
func (c *Log) AddTokens(r vnodes.Range) {
	c.room().add(c.state.End, nil, rowkey.Interval{From: rowkey.AfterToken(r.Start), To: rowkey.AfterToken(r.End)})
}

// room returns the pending changes, with room for one more. REQUIRES: c is locked.
func (c *Log) room() *changeList {
	if c.state.pending.bytes() >= maxPendingChangeBytes {
		hull := c.state.pending.interval(0)
		for i := range c.state.pending.entries {
			in := c.state.pending.interval(i)
			hull = rowkey.Interval{From: min(hull.From, in.From), To: max(hull.To, in.To)}
		}
		c.state.pending = changeList{}
		c.state.pending.add(c.state.End, nil, hull)
	}
	return &c.state.pending
}
