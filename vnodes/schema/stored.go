package schema

import (
	"cmp"
	"slices"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/types"
)

// storedRow is a row, or a fragment of one, as storage has it. Its key is taken apart when it is first asked for.
type storedRow struct {
	t               *Table
	key, clustering []byte
	cells           row.Index
	now             int64
	split           [2][][]byte // by ColumnKind
}

// value gives that of a key column or of a regular one with one cell; nil is null.
func (r *storedRow) value(c *Column) (v []byte) {
	switch {
	case c.Kind >= Static:
		cell, ok := r.cells.Find(c.ID)
		if !ok {
			cell, ok = r.t.Missing().Cell(&r.cells, c)
		}
		if !ok || !cell.LiveAt(r.now) {
			return nil
		}
		return orEmpty(cell.Value)
	case r.split[c.Kind] != nil:
	case c.Kind == PartitionKey:
		r.split[c.Kind], _ = r.t.SplitPartitionKey(nil, r.key) // what is no key has no values
	default:
		r.split[c.Kind], _ = r.t.SplitClustering(nil, r.clustering)
	}
	if r.split[c.Kind] == nil {
		return nil
	}
	return r.split[c.Kind][c.Position]
}

func orEmpty(v []byte) []byte {
	if v == nil {
		return []byte{}
	}
	return v
}

// live reports whether the row exists. Cells of dropped columns don't count; those of columns that this version of the table doesn't know yet do.
func (r *storedRow) live() bool {
	for i := range r.cells.Len() {
		cell := r.cells.At(i)
		if _, known := r.t.ColumnByID(cell.Column); (known || cell.Column == row.Marker || cell.Column >= r.t.NextColumn) && cell.LiveAt(r.now) {
			return true
		}
		// A kept cell brings its row back when the column is added again, and nothing writes the row's entries then.
		if r.now == row.Ever && r.keepsForLater(&cell) && cell.LiveAt(r.now) {
			return true
		}
	}
	return false
}

// keepsForLater reports whether a cell has outlived a DROP … USING TIMESTAMP of its column.
func (r *storedRow) keepsForLater(c *row.Cell) bool {
	return slices.ContainsFunc(r.t.Dropped, func(d DroppedColumn) bool { return d.ID == c.Column && c.Timestamp > d.Timestamp })
}

// fails reports whether a condition keeps the row out of a view. IS NOT NULL keeps none out but by the view's key, as in Cassandra.
func (r *storedRow) fails(c Condition) bool {
	return c.Op != NotNull && !slices.ContainsFunc(c.Values, func(want [][]byte) bool {
		order := 0
		for i := 0; i < len(want) && order == 0; i++ {
			col := r.t.byName[c.Columns[i]]
			order = col.Type.Compare(r.value(col), want[i])
		}
		return satisfies(c.Op, order)
	})
}

// Values returns the values by which the index finds a row at a time (unix seconds). An entry of a map is found by its
// value, and its key is checked on the row.
func (x *Index) Values(t *Table, key, clustering []byte, v row.View, now int64) (values [][]byte) {
	r := storedRow{t: t, key: key, clustering: clustering, cells: t.hidden.Visible(v).Index(), now: now}
	c := t.byName[x.Column]
	if x.Cuts() {
		for _, term := range x.Terms(string(r.value(c))) {
			values = append(values, []byte(term))
		}
		return values
	}
	if !c.Type.IsMultiCell() {
		if value := r.value(c); value != nil && r.live() {
			values = append(values, value)
		}
		return values
	}
	for i, to := r.cells.Span(c.ID); i < to; i++ {
		switch cell := r.cells.At(i); {
		case !cell.LiveAt(now):
		case x.Target == IndexKeys || c.Type.Kind == types.Set:
			values = append(values, orEmpty(cell.Path))
		default:
			values = append(values, orEmpty(cell.Value))
		}
	}
	return values
}

// TermEncoder returns the function that appends the term of one of Values. A term is a clustering key's encoding, so
// equal values have the same term.
func (x *Index) TermEncoder(t *Table) func(dst, value []byte) []byte {
	if x.HasWords() { // its values are terms already, and the stem of a stem may be another
		return func(dst, value []byte) []byte { return append(dst, value...) }
	}
	of, analyses := t.byName[x.Column].Type, x.Analyses()
	if x.Target == IndexKeys {
		of = of.Elems[0]
	} else if of.IsMultiCell() {
		of = of.Elems[len(of.Elems)-1]
	}
	return func(dst, value []byte) []byte {
		if analyses {
			return append(dst, cmp.Or(x.Terms(string(value))...)...) // the first
		}
		dst, _ = of.AppendKey(dst, value, false) // what isn't a value of the type equals none
		return dst
	}
}

// LooseKeys gives types.Type.LooseKeys of the columns that have cells with such paths.
func (t *Table) LooseKeys() map[row.ColumnID]func(a, b []byte) int {
	loose := map[row.ColumnID]func(a, b []byte) int{}
	for _, c := range t.Columns {
		if compare := c.Type.LooseKeys(); compare != nil && c.Type.IsMultiCell() {
			loose[c.ID] = compare
		}
	}
	return loose
}
