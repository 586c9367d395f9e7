package row

import "slices"

// A column may have a missing value in the catalog, which a live row has while it has no cell of that column (see
// vnodes/schema/missing.go). In such a column, a dead cell is all that says NULL.

var unsetPath = []byte{0}

// UnsetCell returns the cell which says that a row was created without a value of a column. It is a tombstone with a
// path of its own, so it covers no value, whatever their timestamps are.
func UnsetCell(column ColumnID, timestamp int64) Cell {
	return Cell{Column: column, Kind: Tombstone, Timestamp: timestamp, Path: unsetPath}
}

// Has reports whether the row has any cell of a column, live or not.
func (x *Index) Has(column ColumnID) bool {
	i := x.search(column)
	return i < x.n && x.Column(i) == column
}

// With returns the row with further cells. That is v itself if there are none.
func (v View) With(cells ...Cell) View {
	if len(cells) == 0 {
		return v
	}
	x := v.Index()
	m := mergers.Get().(*merger)
	defer m.release()
	m.add(&x, NoDeletion)
	m.from = coverCells(sortCells(append(m.from, cells...)), x.deletion)
	return appendRow(nil, x.deletion, m.from)
}

// saysNull reports whether a cell has to stay for as long as anything else of its row does. Of an UnsetCell and the
// column's own cell, only the newer one has to. So a row that is created again revives no cell that a replica has swept.
func (p *Purge) saysNull(x *Index, c *Cell) bool {
	if !slices.Contains(p.KeepsNulls, c.Column) {
		return false
	}
	for i, end := x.Span(c.Column); i < end; i++ {
		other := x.At(i)
		if other.Timestamp > c.Timestamp || other.Timestamp == c.Timestamp && len(other.Path) < len(c.Path) {
			return false
		}
	}
	return true
}

// lastDue returns the lowest horizon at which all cells of a row go.
func (p *Purge) lastDue(x *Index) int64 {
	last := NoDeletion
	for i := 0; i < x.n && last != Never; i++ {
		c := x.At(i)
		last = max(last, p.due(&c))
	}
	return last
}
