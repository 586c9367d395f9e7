package migrate

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/nodedb/nodedb/query/client/cells"
	"github.com/nodedb/nodedb/query/client/sstable"
	"github.com/nodedb/nodedb/vnodes/types"
)

// merged is a partition as several files have it together: of each cell the newest.
type merged struct {
	t       *cells.Table
	key     [][]byte
	deleted int64
	ranges  []deletedRange
	rows    map[string]*mergedRow
	order   []*mergedRow
}

type deletedRange struct {
	from, to *sstable.Bound
	time     int64
}

type mergedRow struct {
	statics    bool
	clustering [][]byte
	marker     sstable.Cell
	deleted    int64
	cells      map[cellName]sstable.Cell
	covers     map[int]int64
}

type cellName struct {
	column int // of the table
	path   string
}

// source is a file of the table, and where the columns of its rows are in it.
type file struct {
	*sstable.File
	statics, regular []int
	dropped          map[int]int64
	next             *sstable.Partition
	token            int64
}

// columnsOf finds a file's columns; -1: it was dropped since.
func columnsOf(t *cells.Table, columns []sstable.Column) (all []int) {
	for i, c := range columns {
		at := slices.IndexFunc(t.Columns, func(o cells.Column) bool { return o.Name == c.Name })
		if all = append(all, at); at >= 0 && c.Type.Kind == types.UDT && t.Columns[at].Type.Kind == types.UDT {
			columns[i].Type = t.Columns[at].Type // Cassandra 3 doesn't say which are frozen
		}
	}
	return all
}

// add reads the file's next partition into m.
func (m *merged) add(f *file) error {
	m.deleted = max(m.deleted, f.next.Deleted)
	var open *sstable.Bound
	for {
		what, err := f.Next()
		if err != nil || what == nil {
			return err
		}
		switch x := what.(type) {
		case *sstable.Row:
			m.row(f, x)
		case *sstable.Bound:
			if x.Ends != sstable.None && open != nil {
				m.ranges = append(m.ranges, deletedRange{open, x, x.Ends})
			}
			open = x
		}
	}
}

func (m *merged) row(f *file, r *sstable.Row) {
	name, columns := "s", f.regular
	if r.Statics {
		columns = f.statics
	} else {
		key := []byte{'r'}
		for _, v := range r.Clustering {
			key = types.AppendElement(key, v)
		}
		name = string(key)
	}
	into := m.rows[name]
	if into == nil {
		statics := r.Statics && len(m.t.Key(true)) > len(m.t.Key(false)) // COMPACT STORAGE keeps a partition's only row so
		into = &mergedRow{statics: statics, clustering: r.Clustering, marker: r.Marker, deleted: sstable.None, cells: map[cellName]sstable.Cell{}, covers: map[int]int64{}}
		m.rows[name], m.order = into, append(m.order, into)
	}
	into.deleted = max(into.deleted, r.Deleted)
	if r.Marker.Time > into.marker.Time || r.Marker.Time == into.marker.Time && r.Marker.End > into.marker.End {
		into.marker = r.Marker
	}
	for _, c := range r.Covers {
		if column := columns[c.Column]; column >= 0 {
			if old, ok := into.covers[column]; !ok || c.Time > old {
				into.covers[column] = c.Time
			}
		}
	}
	for _, c := range r.Cells {
		if until, ok := f.dropped[columns[c.Column]]; columns[c.Column] < 0 || ok && c.Time <= until {
			continue
		}
		at := cellName{columns[c.Column], string(c.Path)}
		if old, ok := into.cells[at]; !ok || m.newer(&c, &old) {
			into.cells[at] = c
		}
	}
}

// wins says which of two values of one cell stays, as Cassandra does: the later, a deletion, one that ends, the one that ends later, the larger value.
func wins(a, b *sstable.Cell) bool {
	dead := func(c *sstable.Cell) int {
		switch {
		case c.Value == nil:
			return 2
		case c.End != 0:
			return 1
		}
		return 0
	}
	return cmp.Or(cmp.Compare(a.Time, b.Time), cmp.Compare(dead(a), dead(b)), cmp.Compare(a.End, b.End), bytes.Compare(a.Value, b.Value)) > 0
}

// covered gives the newest deletion of rows that a row lies in.
func (m *merged) covered(clustering [][]byte) int64 {
	newest := m.deleted
	for i := range m.ranges {
		if r := &m.ranges[i]; r.time > newest && m.behind(clustering, r.from) && !m.behind(clustering, r.to) {
			newest = r.time
		}
	}
	return newest
}

// behind reports whether a row lies behind a bound.
func (m *merged) behind(clustering [][]byte, b *sstable.Bound) bool {
	keys := m.t.Key(true)[len(m.t.Key(false)):]
	for i, v := range b.Values {
		c := keys[i].Type.Compare(clustering[i], v)
		if keys[i].Desc {
			c = -c
		}
		if c != 0 {
			return c > 0
		}
	}
	return !b.After
}

// live gives what is left of a row; nil: nothing.
func (m *merged) live(r *mergedRow) *cells.Row {
	shadow := max(m.deleted, r.deleted)
	if !r.statics {
		shadow = max(shadow, m.covered(r.clustering))
	}
	out := &cells.Row{Key: m.key, Clustering: r.clustering, Statics: r.statics}
	if m.t.Counter {
		if out.Cells = r.sums(shadow); len(out.Cells) == 0 {
			return nil
		}
		return out
	}
	out.Marker = cells.Marker{Known: true, There: r.marker.Time > shadow, Time: r.marker.Time, End: r.marker.End}
	for at, c := range r.cells {
		cover, ok := r.covers[at.column]
		if c.Value == nil || c.Time <= shadow || ok && c.Time <= cover {
			continue
		}
		cell := cells.Cell{Column: at.column, Path: c.Path, Value: c.Value, Time: c.Time, End: c.End}
		if m.t.Columns[at.column].Type.Kind == types.Set {
			cell.Value = nil
		}
		out.Cells = append(out.Cells, cell)
	}
	slices.SortFunc(out.Cells, func(a, b cells.Cell) int {
		return cmp.Or(cmp.Compare(a.Column, b.Column), pathOrder(m.t.Columns[a.Column].Type, a.Path, b.Path))
	})
	for i := range out.Cells {
		if t := m.t.Columns[out.Cells[i].Column].Type; t.Kind == types.List && t.IsMultiCell() {
			out.Cells[i].Path = nil // its place, which is told by the order now
		}
	}
	if len(out.Cells) == 0 && !out.Marker.There {
		return nil
	}
	return out
}

func pathOrder(t *types.Type, a, b []byte) int {
	switch {
	case !t.IsMultiCell():
		return 0
	case t.Kind == types.List:
		return types.TimeuuidType.Compare(a, b)
	case t.Kind == types.UDT:
		return bytes.Compare(a, b)
	}
	return t.Elems[0].Compare(a, b)
}
