package cells

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/fault/shortcuttest"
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
	w, large := NewWriter(table), make([]byte, statementBytes)
	draw := func(random *rand.Rand) stamp {
		all := []stamp{{6, 0}, {5, now}, {5, now + 1}, {5, 0}}
		return all[min(random.IntN(9), len(all)-1)]
	}
	shortcuttest.Compare(t, fault.WholeRows, 3000, func(random *rand.Rand) string {
		m := draw(random)
		r := &Row{Key: [][]byte{{1}}, Clustering: [][]byte{{2}}, Statics: random.IntN(8) == 0,
			Marker: Marker{Known: random.IntN(2) == 0, There: random.IntN(4) > 0, Time: m.time, End: m.end}}
		for column := 2; column < len(table.Columns); column++ {
			if s := draw(random); r.Statics == (column == 2) && random.IntN(2) == 0 {
				r.Cells = append(r.Cells, Cell{Column: column, Value: []byte{byte(column)}, Time: s.time, End: s.end})
			}
		}
		if len(r.Cells) > 0 && random.IntN(100) == 0 {
			r.Cells[0].Value = large
		}
		c := Change{Now: now}
		w.put(&c, r, r.Cells)
		for _, st := range c.Statements {
			for i, v := range st.Values {
				st.Values[i] = v[:min(len(v), 16)]
			}
		}
		return fmt.Sprintf("%d cells and the marker %+v: %#v", len(r.Cells), r.Marker, c)
	})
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
