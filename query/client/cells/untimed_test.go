package cells

import (
	"testing"

	"github.com/nodedb/nodedb/vnodes/types"
)

// What has no timestamp in the source is stamped just above what was imported, whenever it was read.
func TestUntimedDataIsNotStampedNow(t *testing.T) {
	table := &Table{Columns: []Column{{Name: "k", Type: types.IntType}, {Name: "l", Kind: Regular, Type: types.NewList(types.IntType, false)}}}
	table.arrange()
	w := NewWriter(table)
	const known, read = 100, 1_800_000_000
	if got := w.stamped(&Row{Read: read}, nil, known).Marker.Time; got != known+1 {
		t.Errorf("a row without values is stamped %d", got)
	}
	want := &Row{Read: read, Cells: []Cell{
		{Column: 1, Value: []byte{1}, Guessed: true}, {Column: 1, Value: []byte{2}, Guessed: true},
	}}
	have := &Row{Cells: []Cell{{Column: 1, Value: []byte{1}, Time: 7}}}
	got := w.stamped(want, have, known)
	if got.Cells[0].Time != 7 || got.Cells[1].Time != known+1 {
		t.Errorf("an element that is there and a new one are stamped %+v", got.Cells)
	}
	if !w.Same(want, got) || w.Same(want, have) {
		t.Error("elements without timestamps must be compared by value")
	}
}
