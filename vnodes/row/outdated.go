package row

import (
	"cmp"
	"maps"
	"slices"
)

// Outdated finds the elements of a column that have lost to another one whose path is equal by compare, though not as bytes: 1.0 and 1.00 in a set. They are told by their numbers in
// the row. The merge knows no types and keeps both, so who reads leaves them out, and a purge removes them. A nil compare finds none.
func (x *Index) Outdated(column ColumnID, compare func(a, b []byte) int) (lost map[int]bool) {
	if compare == nil {
		return nil
	}
	return x.lostTo(column, compare, func(Cell) bool { return true })
}

// lostTo finds those that have lost to an element that counts.
func (x *Index) lostTo(column ColumnID, compare func(a, b []byte) int, counts func(Cell) bool) (lost map[int]bool) {
	var order []int
	for i, to := x.Span(column); i < to; i++ {
		if x.At(i).Kind != ComplexTombstone {
			order = append(order, i)
		}
	}
	slices.SortStableFunc(order, func(i, j int) int { // of equal ones the newest first, and of these a tombstone
		a, b := x.At(i), x.At(j)
		return cmp.Or(compare(a.Path, b.Path), cmp.Compare(b.Timestamp, a.Timestamp), cmp.Compare(b.WrittenKind(), a.WrittenKind()))
	})
	lost = map[int]bool{}
	for n := 1; n < len(order); n++ {
		stronger := x.At(order[n-1])
		if compare(stronger.Path, x.At(order[n]).Path) == 0 && (lost[order[n-1]] || counts(stronger)) {
			lost[order[n]] = true
		}
	}
	return lost
}

// withoutOutdated takes from all cells of a row the elements that have lost to one that goes, or they would be back.
func (p *Purge) withoutOutdated(x *Index, cells []Cell) []Cell {
	if len(p.Loose) == 0 {
		return cells
	}
	lost := map[int]bool{}
	for column, compare := range p.Loose {
		maps.Copy(lost, x.lostTo(column, compare, func(c Cell) bool { return p.due(&c) <= p.Horizon }))
	}
	kept := cells[:0]
	for i, c := range cells {
		if !lost[i] {
			kept = append(kept, c)
		}
	}
	return kept
}
