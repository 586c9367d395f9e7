package operators

import "testing"

func TestZonesRuleOutWhatNoRowMeets(t *testing.T) {
	v, x := vectorOf([]int32{3, 0, 5, 4}), &Run{}
	v.Null[1] = true
	k, column := &Block{N: 4, Columns: map[int]*Packed{0: Pack(v)}}, &Expr{Op: OpColumn, Type: bigint, columns: SetOf(0)}
	for op := range comparisons {
		for n := range int64(8) {
			e := Compare(op, column, Integer(n))
			if none := len(x.passing([]*Expr{e}, &Batch{4, []*Vector{v}})) == 0; k.outOfZone(x, e) != none {
				t.Errorf("%s %d: want %v", op, n, none)
			}
		}
	}
}
