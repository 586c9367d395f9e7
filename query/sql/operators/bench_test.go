package operators

import (
	"fmt"
	"testing"

	"github.com/nodedb/nodedb/vnodes/types"
)

// BenchmarkFilterGroupSort runs the inner loops of a typical query over one cached block.
func BenchmarkFilterGroupSort(b *testing.B) {
	const rows = 4 * BatchRows
	numbers, names := NewVector(types.BigintType, rows), NewVector(types.VarcharType, rows)
	for i := range rows {
		numbers.I[i], names.S[i] = int64(i*7919%10007), fmt.Sprint("name ", i%500)
	}
	number, name := Column(0, "number", types.BigintType), Column(1, "name", types.VarcharType)
	total, most := Column(3, "total", types.DecimalType), Column(4, "most", types.BigintType)
	block := &Block{
		N:       rows,
		Columns: map[int]*Packed{0: Pack(numbers), 1: Pack(names)},
		Where:   []*Expr{Compare(">", number, Integer(1000))},
	}
	group := &Group{Input: block, Keys: []*Expr{name}, As: []int{2}, Calls: []*Call{
		{Name: "sum", Args: []*Expr{number}, As: total},
		{Name: "max", Args: []*Expr{number}, As: most},
	}}
	root := &Sort{Input: group, Order: []Order{{By: total}}}
	b.ReportAllocs()
	for b.Loop() {
		x := &Run{Ctx: b.Context(), Pool: &Pool{Query: 1 << 30, Total: 1 << 30}}
		if got := Collect(x, root, SetOf(2, 3, 4)); len(got) != 1 || got[0].N != 500 {
			b.Fatalf("got %d batches, want one of 500 groups", len(got))
		}
		x.Close()
	}
}
