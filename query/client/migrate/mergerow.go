package migrate

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/nodedb/nodedb/query/client/cells"
	"github.com/nodedb/nodedb/query/client/sstable"
	"github.com/nodedb/nodedb/vnodes/types"
)

// mergedRow is a row as several SSTables have it together. Its columns are numbered as in the table.
type mergedRow struct {
	marker  sstable.Cell
	deleted int64
	cells   []sstable.Cell // after reconcile: by column and path, and of each only the winner
	covers  []sstable.Cover
	// replaced has, after reconcile, the elements of lists that have lost to a tombstone or to another value.
	replaced []sstable.Cell
}

func newMergedRow() *mergedRow {
	return &mergedRow{marker: sstable.Cell{Time: sstable.None}, deleted: sstable.None}
}

func (r *mergedRow) add(f *file, row *sstable.Row) {
	columns := f.regular
	if row.Statics {
		columns = f.statics
	}
	r.deleted = max(r.deleted, row.Deleted)
	r.mark(row.Marker)
	for _, c := range row.Covers {
		if column := columns[c.Column]; column.index >= 0 && c.Time > column.dropped {
			r.covers = append(r.covers, sstable.Cover{Column: column.index, Time: c.Time})
		}
	}
	for _, c := range row.Cells {
		switch column := columns[c.Column]; {
		case column.index == markerColumn && c.Value == nil:
			r.deleted = max(r.deleted, c.Time)
		case column.index == markerColumn:
			r.mark(c)
		case column.index >= 0 && c.Time > column.dropped:
			c.Column = column.index
			r.cells = append(r.cells, c)
		}
	}
}

func (r *mergedRow) mark(c sstable.Cell) {
	if cmp.Or(cmp.Compare(c.Time, r.marker.Time), cmp.Compare(c.End, r.marker.End)) > 0 {
		r.marker = c
	}
}

// reconcile keeps the winner of each cell.
func (r *mergedRow) reconcile(t *cells.Table) {
	place := func(a, b sstable.Cell) int {
		if a.Column != b.Column {
			return a.Column - b.Column
		}
		return pathOrder(t.Columns[a.Column].Type, a.Path, b.Path)
	}
	slices.SortFunc(r.cells, func(a, b sstable.Cell) int {
		if c := place(a, b); c != 0 {
			return c
		}
		if t.Counter { // the shard with the higher clock
			return cmp.Or(bytes.Compare(b.Value, a.Value), precedence(&b, &a))
		}
		return precedence(&b, &a)
	})
	for i := 1; i < len(r.cells); i++ {
		c, before := r.cells[i], r.cells[i-1]
		if c.Value == nil || !isList(t.Columns[c.Column].Type) || place(c, before) != 0 {
			continue
		}
		if before.Value == nil || before.Time != c.Time || !bytes.Equal(before.Value, c.Value) { // not a replica's copy
			r.replaced = append(r.replaced, c)
		}
	}
	r.cells = slices.CompactFunc(r.cells, func(a, b sstable.Cell) bool { return place(a, b) == 0 })
}

func pathOrder(t *types.Type, a, b []byte) int {
	switch {
	case !t.IsMultiCell() || t.Kind == types.UDT: // the path of a counter's shard is its node
		return bytes.Compare(a, b)
	case t.Kind == types.List:
		return types.TimeuuidType.Compare(a, b)
	}
	return t.Elems[0].Compare(a, b)
}

// precedence is positive if a wins over b, by Cassandra's rules: the later cell, a tombstone, a cell that expires, the
// one that expires later, the larger value.
func precedence(a, b *sstable.Cell) int {
	dead := func(c *sstable.Cell) int {
		switch {
		case c.Value == nil:
			return 2
		case c.End != 0:
			return 1
		}
		return 0
	}
	return cmp.Or(cmp.Compare(a.Time, b.Time), cmp.Compare(dead(a), dead(b)), cmp.Compare(a.End, b.End), bytes.Compare(a.Value, b.Value))
}

func isList(t *types.Type) bool { return t.Kind == types.List && t.IsMultiCell() }

func expired(end, now int64) bool { return end != 0 && end <= now }

// name returns a row without cells that has the entry's primary key.
func (e *entry) name(t *cells.Table) *cells.Row {
	clustered := len(t.Key(true)) > len(t.Key(false)) // else COMPACT STORAGE keeps the only row as statics
	return &cells.Row{Token: e.token, Key: e.key, Clustering: e.at.values, Statics: e.at.statics && clustered}
}

// shadow returns the newest tombstone that covers a column of the entry's row, or with -1 its marker. Each
// tombstone's timestamp passes through stamp.
func (e *entry) shadow(column int, stamp func(int64) int64) int64 {
	newest := max(stamp(e.deleted), stamp(e.ranges), stamp(e.row.deleted))
	for _, c := range e.row.covers {
		if c.Column == column {
			newest = max(newest, stamp(c.Time))
		}
	}
	return newest
}

func unchanged(timestamp int64) int64 { return timestamp }

// liveRow returns what is neither deleted nor expired of an entry's row, or nil.
func (m *migration) liveRow(t *cells.Table, e *entry, now int64) *cells.Row {
	out := e.name(t)
	out.Read = now
	if t.Counter {
		out.Cells = e.row.sums(e.shadow(-1, unchanged))
		return unexpired(out, now)
	}
	stamp := func(timestamp int64) int64 { return m.stamp(t, timestamp) }
	above := func(column int, timestamp int64) int64 { // clamping must not move a cell below a tombstone
		return max(stamp(timestamp), e.shadow(column, stamp)+1)
	}
	out.Marker.Known = true
	if c := e.row.marker; c.Time > e.shadow(-1, unchanged) && !out.Statics {
		out.Marker = cells.Marker{Known: true, There: true, Time: above(-1, c.Time), End: c.End}
	}
	for _, c := range e.row.cells {
		if c.Value == nil || c.Time <= e.shadow(c.Column, unchanged) {
			continue
		}
		cell := cells.Cell{Column: c.Column, Time: above(c.Column, c.Time), End: c.End}
		cell.Path, cell.Value = asRead(t.Columns[c.Column].Type, c.Path, c.Value)
		out.Cells = append(out.Cells, cell)
	}
	return unexpired(out, now)
}

// asRead returns a cell's path and value in the form in which the cluster returns them.
func asRead(t *types.Type, path, value []byte) (_, _ []byte) {
	canonical := func(t *types.Type, value []byte) []byte {
		if len(t.Elems) == 0 || t.Validate(value) != nil { // the cluster refuses an invalid one
			return value
		}
		return t.Canonical(value)
	}
	switch {
	case !t.IsMultiCell():
		return nil, canonical(t, value)
	case t.Kind == types.List: // the order of the cells tells the places
		return nil, canonical(t.Elems[0], value)
	case t.Kind == types.Set:
		return canonical(t.Elems[0], path), nil
	case t.Kind == types.Map:
		return canonical(t.Elems[0], path), canonical(t.Elems[1], value)
	}
	return path, canonical(t.Elems[types.Int16(path)], value)
}

// unexpired removes from a row what has expired. It returns nil if nothing is left.
func unexpired(r *cells.Row, now int64) *cells.Row {
	if r == nil {
		return nil
	}
	r.Cells = slices.DeleteFunc(r.Cells, func(c cells.Cell) bool { return expired(c.End, now) })
	r.Marker.There = r.Marker.There && !expired(r.Marker.End, now)
	if len(r.Cells) == 0 && !r.Marker.There {
		return nil
	}
	return r
}

// sums adds up the shards of a row's counters. A counter that was deleted stays so, as in Cassandra.
func (r *mergedRow) sums(shadow int64) (all []cells.Cell) {
	deleted := -1 // a column's tombstone has no path, so it comes before the shards
	for _, c := range r.cells {
		switch {
		case c.Time <= shadow || c.Column == deleted:
		case c.Value == nil:
			deleted = c.Column
		case len(all) > 0 && all[len(all)-1].Column == c.Column:
			last := &all[len(all)-1]
			last.Value = types.AppendInt64(nil, types.Int64(last.Value)+c.Sum())
		default:
			all = append(all, cells.Cell{Column: c.Column, Value: types.AppendInt64(nil, c.Sum())})
		}
	}
	return all
}
