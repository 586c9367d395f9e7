package migrate

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"github.com/nodedb/nodedb/query/client/cells"
	"github.com/nodedb/nodedb/query/client/sstable"
	"github.com/nodedb/nodedb/vnodes"
)

// merger reads the SSTables of a table as one stream of entries, in the table's order.
//
//  1. It holds one row of each file, so memory does not grow with a partition.
//  2. The deleted ranges of one file don't overlap. So the deletion that covers a position is the newest of those that
//     are open in each file, and no range is kept after its end.
//  3. A file is in waiting, in current, or at its end.
type merger struct {
	t       *cells.Table
	all     []*file
	waiting []*file // at the start of a partition, ordered by it
	current []*file // within the current partition

	token   int64
	key     [][]byte
	deleted int64 // of the current partition
}

// entry is the start of a partition, a bound of deleted ranges, or a row.
type entry struct {
	token   int64
	key     [][]byte
	deleted int64 // the partition's deletion, or sstable.None

	at     position
	ranges int64      // the newest range deletion of the rows since the entry before, this one included
	row    *mergedRow // nil: a bound, or the partition's start
	starts bool       // the partition starts here
}

// position is a place in a partition: a row, or the gap before or after the rows that begin with some values.
type position struct {
	statics bool
	values  [][]byte
	side    int // -1: before, 0: the row, 1: after
}

func comparePositions(t *cells.Table, a, b position) int {
	switch {
	case a.statics && b.statics:
		return 0
	case a.statics:
		return -1
	case b.statics:
		return 1
	}
	columns := t.Key(true)[len(t.Key(false)):]
	for i := range min(len(a.values), len(b.values), len(columns)) {
		c := columns[i].Type.Compare(a.values[i], b.values[i])
		if columns[i].Desc {
			c = -c
		}
		if c != 0 {
			return c
		}
	}
	switch {
	case len(a.values) < len(b.values):
		return a.side
	case len(a.values) > len(b.values):
		return -b.side
	}
	return cmp.Compare(a.side, b.side)
}

// file is an SSTable, and how far it has been read.
type file struct {
	*sstable.File
	statics, regular []fileColumn

	partition *sstable.Partition
	token     int64
	item      any // the next *sstable.Row or *sstable.Bound
	at        position
	open      int64 // the deletion of the range that item is in
}

func comparePartitions(a, b *file) int {
	return cmp.Or(cmp.Compare(a.token, b.token), bytes.Compare(a.partition.Key, b.partition.Key))
}

func (g *merger) close() {
	for _, f := range g.all {
		f.Close()
	}
}

// nextPartition moves a file to its next partition, and queues it.
func (g *merger) nextPartition(f *file) (err error) {
	before := *f
	if f.partition, err = f.NextPartition(); f.partition == nil || err != nil {
		return err
	}
	f.token, f.open, f.item = int64(vnodes.PartitionToken(f.partition.Key)), sstable.None, nil
	if before.partition != nil && comparePartitions(&before, f) >= 0 {
		return fmt.Errorf("%s: %w: its partitions are not in the order of Murmur3Partitioner", f.Name(), sstable.ErrDamaged)
	}
	i, _ := slices.BinarySearchFunc(g.waiting, f, comparePartitions)
	g.waiting = slices.Insert(g.waiting, i, f)
	return nil
}

// advance moves a file to its next item. At the end of the partition, item is nil.
func (g *merger) advance(f *file) (err error) {
	before, first := f.at, f.item == nil
	if f.item, err = f.Next(); err != nil {
		return err
	}
	switch x := f.item.(type) {
	case nil:
		return g.nextPartition(f)
	case *sstable.Row:
		f.at = position{statics: x.Statics, values: x.Clustering}
		if !x.Statics && len(x.Clustering) > len(g.t.Key(true))-len(g.t.Key(false)) {
			return fmt.Errorf("%s: %w: it has Thrift columns that %s does not declare", f.Name(), sstable.ErrFormat, g.t)
		}
	case *sstable.Bound:
		f.at = position{values: x.Values, side: -1}
		if x.After {
			f.at.side = 1
		}
	}
	if !first && len(g.current) > 1 && comparePositions(g.t, before, f.at) > 0 {
		return fmt.Errorf("%s: %w: its rows are not in the clustering order of %s", f.Name(), sstable.ErrDamaged, g.t)
	}
	return nil
}

// next returns the next entry, or nil at the end.
func (g *merger) next() (*entry, error) {
	g.current = slices.DeleteFunc(g.current, func(f *file) bool { return f.item == nil })
	if len(g.current) == 0 {
		return g.startPartition()
	}
	first := slices.MinFunc(g.current, func(a, b *file) int { return comparePositions(g.t, a.at, b.at) })
	e := &entry{token: g.token, key: g.key, deleted: g.deleted, at: first.at, ranges: sstable.None}
	for _, f := range g.current {
		e.ranges = max(e.ranges, f.open)
		if f != first && comparePositions(g.t, f.at, e.at) != 0 {
			continue
		}
		switch x := f.item.(type) {
		case *sstable.Bound:
			f.open = x.Begins
		case *sstable.Row:
			if e.row == nil {
				e.row = newMergedRow()
			}
			e.row.add(f, x)
		}
		if err := g.advance(f); err != nil {
			return nil, err
		}
	}
	if e.row != nil {
		e.row.reconcile(g.t)
	}
	return e, nil
}

func (g *merger) startPartition() (e *entry, err error) {
	if len(g.waiting) == 0 {
		return nil, nil
	}
	first, n := g.waiting[0], 1
	for n < len(g.waiting) && comparePartitions(first, g.waiting[n]) == 0 {
		n++
	}
	g.current = append(g.current, g.waiting[:n]...)
	g.waiting = slices.Delete(g.waiting, 0, n)
	g.token, g.deleted = first.token, sstable.None
	if g.key, err = first.KeyValues(first.partition.Key); err != nil {
		return nil, err
	}
	for _, f := range g.current {
		g.deleted = max(g.deleted, f.partition.Deleted)
		if err := g.advance(f); err != nil {
			return nil, err
		}
	}
	return &entry{token: g.token, key: g.key, deleted: g.deleted, ranges: sstable.None, starts: true}, nil
}
