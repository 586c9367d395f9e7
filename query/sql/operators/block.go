package operators

import (
	"maps"
	"slices"
	"sort"
)

// Block gives those of N packed rows that meet conditions.
type Block struct {
	N       int
	Columns map[int]*Packed
	Where   []*Expr
	Sieves  []Sieve

	from int // rows before it are left out
}

// Shape implements Node.
func (k *Block) Shape() Shape { return Shape{Makes: SetOf(slices.Collect(maps.Keys(k.Columns))...)} }

// Narrow leaves the rows for whose value in a column place returns 0. REQUIRES: place does not fall from row to row.
func (k *Block) Narrow(column int, place func(value *Vector) int) {
	first := func(least int) int {
		return sort.Search(k.N, func(r int) bool { return place(k.Columns[column].Pick([]int32{int32(r)})) >= least })
	}
	k.from, k.N = first(0), first(1)
}

// Rows implements Node.
func (k *Block) Rows(x *Run, need Set, yield func(*Batch) bool) {
	PackedRows{Columns: k.Columns, From: k.from, To: k.N}.Scan(x, k.Where, k.Sieves, need, yield)
}
