package operators

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"github.com/nodedb/nodedb/vnodes/types"
)

func outOfZone(k *Block, x *Run, e *Expr) bool {
	with := *k
	with.Where = []*Expr{e}
	return !(&blockFilter{Block: &with, x: x}).prepare()
}

// passingRows returns the numbers of a block's rows that meet some conditions.
func passingRows(t *testing.T, k *Block, where []*Expr) (rows []int32) {
	const number = 9
	k.Where, k.Columns[number] = where, Pack(vectorOf(upTo(k.N)))
	for b := range (&Run{Ctx: t.Context()}).Rows(k, SetOf(number)) {
		for _, r := range b.Cols[number].I {
			rows = append(rows, int32(r))
		}
	}
	return rows
}

func TestBlocksKeepTheSameRowsInAnyOrderOfConditions(t *testing.T) {
	const n = 3*BatchRows + 77
	r := rand.New(rand.NewPCG(1, 1))
	b := &Batch{n, []*Vector{NewVector(bigint, n), NewVector(bigint, n), NewVector(bigint, n), NewVector(types.VarcharType, n)}}
	for i := range n {
		b.Cols[0].I[i], b.Cols[1].I[i] = r.Int64N(100), r.Int64N(100)
		if null := r.IntN(9) == 0; null {
			b.Cols[2].Null[i], b.Cols[3].Null[i] = true, true
		} else {
			b.Cols[2].I[i], b.Cols[3].S[i] = r.Int64N(100), strconv.Itoa(r.IntN(10))
		}
	}
	k := &Block{N: n, Columns: map[int]*Packed{}}
	for c, v := range b.Cols {
		k.Columns[c] = Pack(v)
	}
	var condition func() *Expr
	condition = func() *Expr {
		op, column := []string{"=", "<>", "<", "<=", ">", ">="}[r.IntN(6)], Column(r.IntN(3), "", bigint)
		switch r.IntN(6) {
		case 0:
			return Compare(op, column, Column(r.IntN(3), "", bigint))
		case 1:
			return Compare(op, Column(3, "", types.VarcharType), Constant(types.VarcharType, []byte{'0' + byte(r.IntN(10))}))
		case 2:
			return Form(OpOr, boolean, Not(condition()), IsNull(column))
		}
		return Compare(op, column, Integer(r.Int64N(110)-5))
	}
	for range 200 {
		where := []*Expr{condition(), condition(), condition()}[r.IntN(3):]
		if got, want := passingRows(t, k, where), (&Run{Ctx: t.Context()}).passing(where, b); !slices.Equal(got, want) {
			t.Fatalf("%s: %d rows, want %d", List(where), len(got), len(want))
		}
	}
}
