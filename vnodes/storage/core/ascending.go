package core

import (
	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/lend"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// minAscendingReads is the number of reads from which they share an iterator.
var minAscendingReads = sizes.Vary("core.minAscendingReads", 32, 2)

// ascending is a source for many forward reads of single partitions of one table, in the order in which they are
// stored. They share an iterator, whose seeks go on from the blocks that it has open. So all see the state at its opening.
type ascending struct {
	Source
	it    lend.Iterator
	table *Table
}

// OpenAscending returns nil if so many reads are better made one by one.
func (e *storeState) OpenAscending(from Source, t *Table, reads int) *ascending {
	if reads < minAscendingReads || !fault.PointGet.Allowed() {
		return nil
	}
	lower, upper := keys.TableSpan(t.ID)
	before := e.Doubt.GlanceAll()
	it, err := lend.Iter(from.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper, UseL6Filters: true}))
	if err != nil {
		return nil
	}
	a := &ascending{from, it, t}
	if !before.SawAll() { // A flush may hide rows from the iterator.
		a.Close()
		return nil
	}
	return a
}

// Or returns the source for a read of one slice. A part of a wide partition keeps the usual source, which has the header
// cache. a may be nil.
func (a *ascending) Or(usual Source, t *Table, rows storeapi.Slice) Source {
	if a == nil || a.table != t || len(rows.Start) > 0 || rows.End != nil && !rows.IsPoint() {
		return usual
	}
	return a
}

// lend makes the iterator a reader's cursor.
func (a *ascending) lend(r *reader) {
	a.it.ResetStats()
	r.disk.it, r.disk.keeps, r.disk.borrowed = a.it, true, true
	r.cur = &r.disk
}

// Close accepts nil.
func (a *ascending) Close() {
	if a != nil {
		_ = a.it.Close() // Each read has returned its own error.
	}
}
