package cells

import (
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/nodedb/nodedb/vnodes/types"
)

func TestPutWholeEqualsPutByStamps(t *testing.T) {
	table := &Table{Columns: []Column{
		{Name: "k", Type: types.IntType}, {Name: "c", Kind: Clustering, Type: types.IntType},
		{Name: "s", Kind: Static, Type: types.IntType},
		{Name: "a", Kind: Regular, Type: types.BlobType}, {Name: "b", Kind: Regular, Type: types.BlobType},
		{Name: "l", Kind: Regular, Type: types.NewList(types.IntType, false)},
	}}
	table.arrange()
	const now = 100
	w, random, large, taken := NewWriter(table), rand.New(rand.NewPCG(1, 2)), make([]byte, statementBytes), 0
	draw := func() stamp {
		all := []stamp{{6, 0}, {5, now}, {5, now + 1}, {5, 0}}
		return all[min(random.IntN(9), len(all)-1)]
	}
	for range 3000 {
		m := draw()
		r := &Row{Key: [][]byte{{1}}, Clustering: [][]byte{{2}}, Statics: random.IntN(8) == 0,
			Marker: Marker{Known: random.IntN(2) == 0, There: random.IntN(4) > 0, Time: m.time, End: m.end}}
		for column := 2; column < len(table.Columns); column++ {
			if s := draw(); r.Statics == (column == 2) && random.IntN(2) == 0 {
				r.Cells = append(r.Cells, Cell{Column: column, Value: []byte{byte(column)}, Time: s.time, End: s.end})
			}
		}
		if len(r.Cells) > 0 && random.IntN(100) == 0 {
			r.Cells[0].Value = large
		}
		got, want := Change{Now: now}, Change{Now: now}
		if !w.putWhole(&got, r, r.Cells) {
			continue
		}
		taken++
		if w.putByStamps(&want, r, r.Cells); !reflect.DeepEqual(got, want) {
			t.Fatalf("the changes differ for a row with %d cells and the marker %+v", len(r.Cells), r.Marker)
		}
	}
	if taken < 100 {
		t.Errorf("only %d rows took the shortcut", taken)
	}
}

func TestClonesOfASlabAreIndependent(t *testing.T) {
	var s slab[int]
	var got, want [][]int
	for n := range 1000 {
		items := slices.Repeat([]int{n}, 1+n%5)
		got, want = append(got, s.clone(items)), append(want, items)
	}
	for _, items := range got {
		_ = append(items, -1)
	}
	if !reflect.DeepEqual(got, want) || s.clone([]int{}) != nil {
		t.Error("a clone differs from its original")
	}
}
