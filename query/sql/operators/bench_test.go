package operators

import (
	"fmt"
	"testing"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/types"
)

// BenchmarkFilterGroupSort runs the inner loops of a typical query over one cached block.
func BenchmarkFilterGroupSort(b *testing.B) {
	const rows = 4 * eval.MaxBatchRows
	numbers, names := eval.NewVector(types.BigintType, rows), eval.NewVector(types.VarcharType, rows)
	for i := range rows {
		numbers.I[i], names.S[i] = int64(i*7919%10007), fmt.Sprint("name ", i%500)
	}
	number, name := eval.Column(0, "number", types.BigintType), eval.Column(1, "name", types.VarcharType)
	total, most := eval.Column(3, "total", types.DecimalType), eval.Column(4, "most", types.BigintType)
	block := &Block{
		N:       rows,
		Columns: map[int]*eval.Packed{0: eval.Pack(numbers), 1: eval.Pack(names)},
		Where:   []*eval.Expr{eval.Compare(">", number, eval.Integer(1000))},
	}
	group := &Group{Input: block, Keys: []*eval.Expr{name}, As: []int{2}, Calls: []*eval.Call{
		{Name: "sum", Args: []*eval.Expr{number}, As: total},
		{Name: "max", Args: []*eval.Expr{number}, As: most},
	}}
	root := &Sort{Input: group, Order: []eval.Order{{By: total}}}
	b.ReportAllocs()
	for b.Loop() {
		x := &eval.Run{Ctx: b.Context(), Pool: &eval.Pool{Query: 1 << 30, Total: 1 << 30}}
		if got := Collect(x, root, eval.SetOf(2, 3, 4)); len(got) != 1 || got[0].N != 500 {
			b.Fatalf("got %d batches, want one of 500 groups", len(got))
		}
		x.Close()
	}
}
