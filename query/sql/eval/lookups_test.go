package eval

import (
	"sync"
	"testing"
)

func TestRunsOfAQueryHashAListOnce(t *testing.T) {
	allocations := func(n int64) float64 {
		id, row := Column(0, "id", bigint), &Batch{N: 1, Cols: []*Vector{Integer(n - 1).Value}}
		list, branches := []*Expr{id}, []*Expr{}
		for i := range n {
			list = append(list, Integer(i))
			branches = append(branches, Compare("=", id, Integer(i)), Integer(-i))
		}
		in, choice := Form(OpIn, boolean, list...), Form(OpCase, bigint, append(branches, id)...)
		var shared sync.Map
		return testing.AllocsPerRun(5, func() {
			x := &Run{Ctx: t.Context(), Pool: &Pool{}, Lookups: &shared}
			defer x.Close()
			if found, value := x.Eval(in, row).I[0], x.Eval(choice, row).I[0]; found != 1 || value != 1-n {
				t.Errorf("with %d values, IN gives %d and CASE %d", n, found, value)
			}
		})
	}
	if few, many := allocations(100), allocations(1000); many > 2*few {
		t.Errorf("a run allocates %v times with 100 values, and %v times with 1,000", few, many)
	}
}
