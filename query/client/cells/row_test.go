package cells

import (
	"cmp"
	"testing"

	"github.com/nodedb/nodedb/vnodes/types"
)

func TestPartialClusteringKeyComesFirst(t *testing.T) {
	table := &Table{Columns: []Column{
		{Name: "k", Type: types.IntType},
		{Name: "c", Kind: Clustering, Type: types.VarcharType},
		{Name: "d", Kind: Clustering, Type: types.VarcharType, Desc: true},
	}}
	table.arrange()
	a, b := []byte("a"), []byte("b")
	ordered := [][][]byte{{a, nil}, {a, b}, {a, a}, {b, nil}, {b, {}}}
	for i, x := range ordered {
		for j, y := range ordered {
			if got := table.Compare(&Row{Clustering: x}, &Row{Clustering: y}); cmp.Compare(got, 0) != cmp.Compare(i, j) {
				t.Errorf("rows %d and %d compare as %d", i, j, got)
			}
		}
	}
}
