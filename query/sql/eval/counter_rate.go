package eval

import (
	"math"

	"github.com/nodedb/nodedb/vnodes/types"
)

func defineCounters() {
	overloads := [][]*types.Type{{double, double, Timestamptz}, {double, double, Timestamp}, {double, double, bigint}}
	for _, name := range []string{"increase", "rate"} {
		folds[name] = &Fold{overloads, 320, func(x *Run, c *Call) AggregateState { return &readings{x: x, perTime: c.Name == "rate"} }}
	}
}

// readings are the values of a counter that only rises, except when it is reset to zero.
type readings struct {
	x             *Run
	perTime       bool
	values, times *Vector
}

func (r *readings) Add(args []*Vector, i int) int {
	if math.IsNaN(args[0].F[i]) { // Prometheus ends a series with it
		return 0
	}
	if r.values == nil {
		r.values, r.times = NewVector(args[0].Type, 0), NewVector(args[1].Type, 0)
	}
	return r.values.Push(args[0], i) + r.times.Push(args[1], i)
}

func (r *readings) Result(out *Vector, i int) {
	if out.Null[i] = r.values == nil || len(r.values.F) < 2; out.Null[i] {
		return
	}
	rows := r.x.SortedRows(make([]Order, 2), []*Vector{r.times, r.values}, len(r.values.F))
	values, first, last := r.values.F, rows[0], rows[len(rows)-1]
	increase := values[last] - values[first]
	for k := 1; k < len(rows); k++ {
		if before := values[rows[k-1]]; values[rows[k]] < before {
			increase += before
		}
	}
	if !r.perTime {
		out.F[i] = increase
		return
	}
	elapsed := TimeDistance(r.times, int(first), int(last))
	if r.times.Type.Kind == types.Timestamp {
		elapsed /= 1e6
	}
	if out.Null[i] = elapsed == 0; elapsed != 0 {
		out.F[i] = increase / elapsed
	}
}

// TimeDistance is from one time to another. Large integers are subtracted before they are rounded.
func TimeDistance(times *Vector, from, to int) float64 {
	if times.Class == Floats {
		return times.F[to] - times.F[from]
	}
	return float64(subtractInts(times.I[to], times.I[from]))
}
