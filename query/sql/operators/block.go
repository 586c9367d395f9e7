package operators

import (
	"maps"
	"slices"
	"sort"

	"github.com/nodedb/nodedb/query/sql/eval"
)

// Block gives those of N packed rows that meet conditions.
type Block struct {
	N       int
	Columns map[int]*eval.Packed
	Where   []*eval.Expr
	Sieves  []eval.Sieve

	from int // rows before it are left out
}

// Shape implements Node.
func (k *Block) Shape() Shape {
	return Shape{Makes: eval.SetOf(slices.Collect(maps.Keys(k.Columns))...)}
}

// Narrow leaves the rows for whose value in a column place returns 0. REQUIRES: place does not fall from row to row.
func (k *Block) Narrow(column int, place func(value *eval.Vector) int) {
	first := func(least int) int {
		return sort.Search(k.N, func(r int) bool { return place(k.Columns[column].Pick([]int32{int32(r)})) >= least })
	}
	k.from, k.N = first(0), first(1)
}

// Rows implements Node.
func (k *Block) Rows(x *eval.Run, need eval.Set, yield func(*eval.Batch) bool) {
	k.packed().Scan(x, k.Where, k.Sieves, need, yield)
}

// Any reports whether a row meets the conditions.
func (k *Block) Any(x *eval.Run) bool { return k.packed().Any(x, k.Where) }

func (k *Block) packed() eval.PackedRows {
	return eval.PackedRows{Columns: k.Columns, From: k.from, To: k.N}
}
