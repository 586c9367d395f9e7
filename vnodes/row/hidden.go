package row

import (
	"math"
	"slices"
)

// Ever is a time at which no cell has expired. Entries of indexes and views are kept by it.
const Ever = math.MinInt64 / 2

// Hidden holds, for columns that were dropped USING TIMESTAMP, the timestamp up to which their cells don't count.
type Hidden map[ColumnID]int64

func (h Hidden) hides(c *Cell) bool {
	limit, ok := h[c.Column]
	return ok && c.Timestamp <= limit
}

// Visible returns a row without its hidden cells. That is v itself if it has none.
func (h Hidden) Visible(v View) View {
	if len(h) == 0 || len(v) == 0 {
		return v
	}
	x := v.Index()
	m := mergers.Get().(*merger)
	defer m.release()
	m.add(&x, NoDeletion)
	m.from = slices.DeleteFunc(m.from, func(c Cell) bool { return h.hides(&c) })
	if len(m.from) == x.n {
		return v
	}
	return appendRow(nil, x.deletion, m.from)
}
