package exec

import (
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// hasDropped reports whether a table's rows may have cells of dropped columns.
func hasDropped(t *schema.Table) bool {
	return int(t.NextColumn)-1 != len(t.Statics)+len(t.Regulars) || t.Hidden() != nil
}

// live reports whether a row exists now.
func (w *walk) live(x *row.Index, v row.View) bool {
	return len(v) > 0 && IsLive(w.sel.Table, x, w.r.env.Now)
}

// IsLive reports whether a row without hidden cells exists at a time. Cells of dropped columns don't count.
func IsLive(t *schema.Table, x *row.Index, now int64) bool {
	if !hasDropped(t) || t.View != nil { // cells that a view doesn't select keep its rows live
		return x.LiveAt(now)
	}
	return firstLive(t, x, now) >= 0
}

// firstLive returns the index of the first cell that makes a row live, or -1.
func firstLive(t *schema.Table, x *row.Index, now int64) int {
	for i := range x.Len() {
		cell := x.At(i)
		if _, known := t.ColumnByID(cell.Column); (known || cell.Column == row.Marker) && cell.LiveAt(now) {
			return i
		}
	}
	return -1
}
