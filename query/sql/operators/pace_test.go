package operators

import (
	"slices"
	"testing"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/types"
)

// hurry is a Pace that wants short steps, and counts them.
type hurry struct{ rests int }

func (h *hurry) Rest()         { h.rests++ }
func (h *hurry) Stretch() int  { return 1 }
func (h *hurry) Hurried() bool { return true }
func (h *hurry) Wait(f func()) { f() }

// A join, a group and a sort give the same rows in short steps, and rest between them.
func TestShortSteps(t *testing.T) {
	const rows = 30_000
	column := func(c int) *eval.Expr { return eval.Column(c, "", types.BigintType) }
	numbers := func(c, most int) Node {
		v := eval.NewVector(types.BigintType, rows)
		for i := range v.I {
			v.I[i] = int64(i * 7 % most)
		}
		return &Block{N: rows, Columns: map[int]*eval.Packed{c: eval.Pack(v)}}
	}
	join := &Join{Inputs: []Node{numbers(0, rows), numbers(1, 9000)}, On: []*eval.Expr{eval.Compare("=", column(0), column(1))}}
	group := &Group{Input: join, Keys: []*eval.Expr{column(0)}, As: []int{0}, Calls: []*eval.Call{{Name: "sum", Args: []*eval.Expr{column(1)}, As: column(2)}}}
	run := func(p eval.Pace) (sums []int64) {
		x := &eval.Run{Ctx: t.Context(), Pool: &eval.Pool{Query: 1 << 30, Total: 1 << 30}, Pace: p}
		for b := range RowsOf(x, &Sort{Input: group, Order: []eval.Order{{By: column(0)}}}, eval.SetOf(2)) {
			if sums = append(sums, b.Cols[2].I...); p != nil && b.N > eval.ShortRows {
				t.Fatalf("a step of %d rows", b.N)
			}
		}
		return sums
	}
	h := &hurry{}
	if want, got := run(nil), run(h); len(want) != 9000 || !slices.Equal(got, want) || h.rests < 4*rows/eval.ShortRows {
		t.Errorf("%d sums of %d, with %d rests", len(got), len(want), h.rests)
	}
}

func (h *hurry) End() {}
