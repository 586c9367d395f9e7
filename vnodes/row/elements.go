package row

import (
	"bytes"
	"sort"
)

// Elements names the cells of a collection whose paths are in [Start, End), as bytes. An empty End is unbounded.
type Elements struct {
	Column     ColumnID
	Start, End []byte
}

// SpanOf returns the half-open range of the elements' cell indexes. It may include the collection's tombstone.
// O(log cells).
func (x *Index) SpanOf(e Elements) (from, to int) {
	from, to = x.Span(e.Column)
	seek := func(path []byte) int {
		return from + sort.Search(to-from, func(i int) bool { return bytes.Compare(x.At(from+i).Path, path) >= 0 })
	}
	if len(e.Start) > 0 {
		from = seek(e.Start)
	}
	if len(e.End) > 0 {
		to = seek(e.End)
	}
	return from, to
}

// Narrow returns a row whose named columns lack the elements that are not wanted. Each of them keeps its tombstone and
// its first live element. So if the narrowed rows of some replicas are equal, they have the wanted elements of the
// merged row, and are live if and only if that row is. Narrowed rows that differ must not be merged.
func Narrow(v View, wanted []Elements, now int64) View {
	x := v.Index()
	if !x.LiveAt(now) {
		return v
	}
	var b Builder
	b.Delete(x.Deletion())
	keep := func(from, to int) {
		for i := from; i < to && len(b.cells) < x.Len(); i++ {
			b.Add(x.At(i))
		}
	}
	for from, to := 0, 0; from < x.Len(); from = to {
		column, named := x.Column(from), false
		_, to = x.Span(column)
		for _, e := range wanted {
			if e.Column == column {
				named = true
				keep(x.SpanOf(e))
			}
		}
		if !named {
			keep(from, to)
			continue
		}
		for i, live := from, false; i < to && !live; i++ {
			c := x.At(i)
			if live = c.LiveAt(now); live || c.Kind == ComplexTombstone {
				b.Add(c)
			}
		}
	}
	if len(b.cells) >= x.Len() { // the ranges cover the row, or overlap so much that keep gave up
		return v
	}
	return b.Append(nil)
}
