package eval

import (
	"math"

	"github.com/nodedb/nodedb/vnodes/types"
)

// OfFractions follows the name of a percentile aggregate whose second argument is an array of fractions.
const OfFractions = " of fractions"

func init() {
	fractions := types.NewArray(double)
	for name, variant := range map[string]struct {
		of        func(out *Vector, i int, values, option *Vector)
		overloads [][]*types.Type
	}{
		"percentile_cont": {interpolateAny, [][]*types.Type{
			{fractions, double, fractions}, {types.NewArray(Interval), Interval, fractions},
		}},
		"percentile_disc": {discretePercentile, [][]*types.Type{{nil, nil, fractions}}},
	} {
		finish := func(out *Vector, i int, values, option *Vector) {
			wanted := option.ElementsAt(0)
			found := NewVector(values.Type, len(wanted.Null))
			for j, null := range wanted.Null {
				if found.Null[j] = null; !null {
					variant.of(found, j, values, wanted.Slice(j, j+1))
				}
			}
			out.S[i] = ArrayOf(found)
		}
		folds[name+OfFractions] = &Fold{variant.overloads, 512, func(x *Run, c *Call) AggregateState {
			return &ordered{x: x, call: c, finish: finish}
		}}
	}
}

func interpolateAny(out *Vector, i int, values, option *Vector) {
	if values.Class == Floats {
		interpolate(out, i, values, option)
	} else {
		interpolateIntervals(out, i, values, option)
	}
}

func discretePercentile(out *Vector, i int, values, option *Vector) {
	out.Set(i, values, max(0, int(math.Ceil(fraction(option)*float64(len(values.Null))))-1))
}
