package eval

import (
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"github.com/nodedb/nodedb/vnodes/types"
)

func TestZonesRuleOutWhatNoRowMeets(t *testing.T) {
	v, x := &Vector{Type: bigint, Class: Ints, Null: make([]bool, 4), I: []int64{3, 0, 5, 4}}, &Run{}
	v.Null[1] = true
	k, column := PackedRows{To: 4, Columns: map[int]*Packed{0: Pack(v)}}, &Expr{Op: OpColumn, Type: bigint, columns: SetOf(0)}
	for op := range comparisons {
		for n := range int64(8) {
			e := Compare(op, column, Integer(n))
			if none := len(x.Passing([]*Expr{e}, &Batch{N: 4, Cols: []*Vector{v}})) == 0; outOfZone(k, x, e) != none {
				t.Errorf("%s %d: want %v", op, n, none)
			}
		}
	}
}

func TestPackedComparisonsKeepTheSameRows(t *testing.T) {
	decimals := func(values ...Decimal) *Vector {
		return &Vector{Type: types.DecimalType, Class: Decimals, Null: make([]bool, len(values)), D: values}
	}
	ints := &Vector{Type: bigint, Class: Ints, Null: make([]bool, 5), I: []int64{math.MinInt64, 0, -7, 30, math.MaxInt64}}
	oneScale := decimals(Decimal{small: 150, scale: 2}, Decimal{}, Decimal{small: -50, scale: 2}, Decimal{small: 200, scale: 2})
	mixed := decimals(Decimal{small: 15, scale: 1}, Decimal{}, Decimal{small: 2}, Decimal{small: 1501, scale: 3},
		Decimal{small: math.MaxInt64}, Decimal{small: 1, scale: -30})
	large := decimals(Decimal{small: 3}.widen(30), Decimal{}, Decimal{small: 2})
	for _, c := range [][2]*Vector{{ints, ints}, {oneScale, mixed}, {oneScale, large}, {mixed, oneScale}, {large, mixed}} {
		v, constants, x := c[0], c[1], &Run{}
		v.Null[1] = true
		k, column := PackedRows{To: len(v.Null), Columns: map[int]*Packed{0: Pack(v)}}, &Expr{Op: OpColumn, Type: v.Type, columns: SetOf(0)}
		for op := range comparisons {
			for i := range constants.Null {
				e := []*Expr{Compare(op, column, &Expr{Op: OpValue, Type: v.Type, Value: constants.Slice(i, i+1)})}
				want := x.Passing(e, &Batch{N: len(v.Null), Cols: []*Vector{v}})
				if got := passingRows(t, k, e); !slices.Equal(got, want) {
					t.Errorf("%s: rows %v, want %v", e[0], got, want)
				}
			}
		}
	}
}

func TestBlocksKeepTheSameRowsInAnyOrderOfConditions(t *testing.T) {
	const n = 3*MaxBatchRows + 77
	r := rand.New(rand.NewPCG(1, 1))
	b := &Batch{N: n, Cols: []*Vector{NewVector(bigint, n), NewVector(bigint, n), NewVector(bigint, n), NewVector(types.VarcharType, n)}}
	for i := range n {
		b.Cols[0].I[i], b.Cols[1].I[i] = r.Int64N(100), r.Int64N(100)
		if null := r.IntN(9) == 0; null {
			b.Cols[2].Null[i], b.Cols[3].Null[i] = true, true
		} else {
			b.Cols[2].I[i], b.Cols[3].S[i] = r.Int64N(100), strconv.Itoa(r.IntN(10))
		}
	}
	k := PackedRows{To: n, Columns: map[int]*Packed{}}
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
		if got, want := passingRows(t, k, where), (&Run{Ctx: t.Context()}).Passing(where, b); !slices.Equal(got, want) {
			t.Fatalf("%s: %d rows, want %d", List(where), len(got), len(want))
		}
	}
}

func outOfZone(k PackedRows, x *Run, e *Expr) bool {
	return !(&packedFilter{PackedRows: k, x: x}).prepare([]*Expr{e}, nil)
}

// passingRows returns the numbers of the packed rows that meet some conditions.
func passingRows(t *testing.T, k PackedRows, where []*Expr) (rows []int32) {
	const number = 9
	numbers := NewVector(bigint, k.To)
	for i := range numbers.I {
		numbers.I[i] = int64(i)
	}
	k.Columns[number] = Pack(numbers)
	k.Scan(&Run{Ctx: t.Context()}, where, nil, SetOf(number), func(b *Batch) bool {
		for _, r := range b.Cols[number].I {
			rows = append(rows, int32(r))
		}
		return true
	})
	return rows
}
