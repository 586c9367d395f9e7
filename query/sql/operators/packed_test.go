package operators

import (
	"math"
	"slices"
	"testing"

	"github.com/nodedb/nodedb/vnodes/types"
)

func TestZonesRuleOutWhatNoRowMeets(t *testing.T) {
	v, x := vectorOf([]int32{3, 0, 5, 4}), &Run{}
	v.Null[1] = true
	k, column := &Block{N: 4, Columns: map[int]*Packed{0: Pack(v)}}, &Expr{Op: OpColumn, Type: bigint, columns: SetOf(0)}
	for op := range comparisons {
		for n := range int64(8) {
			e := Compare(op, column, Integer(n))
			if none := len(x.passing([]*Expr{e}, &Batch{4, []*Vector{v}})) == 0; outOfZone(k, x, e) != none {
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
		k, column := &Block{N: len(v.Null), Columns: map[int]*Packed{0: Pack(v)}}, &Expr{Op: OpColumn, Type: v.Type, columns: SetOf(0)}
		for op := range comparisons {
			for i := range constants.Null {
				e := []*Expr{Compare(op, column, &Expr{Op: OpValue, Type: v.Type, Value: constants.slice(i, i+1)})}
				want := x.passing(e, &Batch{len(v.Null), []*Vector{v}})
				if got := passingRows(t, k, e); !slices.Equal(got, want) {
					t.Errorf("%s: rows %v, want %v", e[0], got, want)
				}
			}
		}
	}
}
