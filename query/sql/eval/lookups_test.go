package eval

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/fault/shortcuttest"
	"github.com/nodedb/nodedb/vnodes/types"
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

func TestALongCaseTakesTheFirstBranchThatHolds(t *testing.T) {
	shortcuttest.Compare(t, fault.LongCase, 500, func(random *rand.Rand) string {
		of := shortcuttest.Pick(random, types.DoubleType, decimal, types.VarcharType)
		draw := func() *Expr {
			text := shortcuttest.Pick(random, "", "0", "-0", "1", "1.0", "NaN", fmt.Sprint(random.IntN(20)))
			if text == "" || text == "NaN" && of == decimal {
				return Constant(of, nil)
			}
			return Constant(of, Parse(of, text).Value(0))
		}
		subject, row := Column(0, "a", of), &Batch{N: 1, Cols: []*Vector{draw().Value}}
		var branches []*Expr
		for i := range int64(longCase) {
			branches = append(branches, Compare("=", subject, draw()), Integer(i))
		}
		x := &Run{Ctx: t.Context(), Pool: &Pool{}}
		defer x.Close()
		e := Form(OpCase, bigint, append(branches, Integer(-1))...)
		return fmt.Sprintf("%x: branch %d of %s", row.Cols[0].Value(0), x.Eval(e, row).I[0], e)
	})
}
