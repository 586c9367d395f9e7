package cells

import (
	"slices"

	"github.com/nodedb/nodedb/vnodes/types"
)

// Untimed reports whether the row holds something whose write timestamp the source did not reveal: the row has no
// value besides its primary key, or it has cells that are Guessed.
func (r *Row) Untimed() bool { return anyGuessed(r.Cells) || r.keyOnly() }

func (r *Row) keyOnly() bool {
	return len(r.Cells) == 0 && !r.Statics && (!r.Marker.Known || r.Marker.Untimed)
}

// stamped returns want with a timestamp for everything that has none. The row itself is not changed.
//
// known is the newest timestamp that earlier writes and deletions from the same source used. Untimed data gets
// known+1, the lowest timestamp that wins over all of them. The clock is never used: a write stamped with the current
// time would win over what an application has done to the target since.
func (w *Writer) stamped(want, have *Row, known int64) *Row {
	if want == nil || w.t.Counter || !want.Untimed() {
		return want
	}
	stamp := known + 1
	out := *want
	if want.keyOnly() {
		out.Marker = Marker{Known: true, There: true, Time: stamp, End: want.Marker.End}
		return &out
	}
	if have == nil {
		have = &Row{}
	}
	out.Cells = slices.Clone(want.Cells)
	for i := range w.t.Columns {
		if column := out.of(i); anyGuessed(column) {
			w.stampCells(column, have.of(i), stamp, w.t.IsList(Unit{Column: i}))
		}
	}
	return &out
}

// stampCells gives a column's cells that the target already has the timestamps that they have there, so that they are
// not written again. The other cells get at least stamp. Of a list, only a common prefix counts as already there.
func (w *Writer) stampCells(want, have []Cell, stamp int64, list bool) {
	byPath := map[string]*Cell{}
	for i := range have {
		byPath[string(have[i].Path)] = &have[i]
	}
	prefix := true
	for i := range want {
		want[i].Guessed = false
		old := byPath[string(want[i].Path)]
		if list {
			old = nil
			if prefix && i < len(have) {
				old = &have[i]
			}
		}
		if old != nil && w.sameButTime(want[i], old) {
			want[i].Time = old.Time
			continue
		}
		prefix = false
		want[i].Time = max(want[i].Time, stamp)
	}
}

func (w *Writer) sameButTime(a Cell, b *Cell) bool {
	a.Time = b.Time
	return w.same(&a, b)
}

// OldestLocal returns the oldest timestamp above known among the cells that have holds and want does not. Such a cell
// was written to the target by someone else. ok is false if there is none.
func (w *Writer) OldestLocal(want, have *Row, known int64) (oldest int64, ok bool) {
	if have == nil {
		return 0, false
	}
	for i := range have.Cells {
		c := &have.Cells[i]
		if c.Time <= known || ok && c.Time >= oldest {
			continue
		}
		if want == nil || !slices.ContainsFunc(want.of(c.Column), func(o Cell) bool { return w.same(&o, c) }) {
			oldest, ok = c.Time, true
		}
	}
	return oldest, ok
}

// HasLists reports whether the table has a list that is not frozen.
func (t *Table) HasLists() bool {
	return slices.ContainsFunc(t.Columns, func(c Column) bool { return c.Type.Kind == types.List && c.many() })
}
