package eval

import (
	"math"

	"github.com/nodedb/nodedb/query/postgres/datetime"
	"github.com/nodedb/nodedb/vnodes/types"
)

func defineIntervalArithmetic() {
	define("+", of2(func(a, b string) string { return intervalValue(Must(intervalOf(a).Plus(intervalOf(b)))) }),
		Interval, Interval, Interval)
	define("-", of2(func(a, b string) string { return intervalValue(minus(intervalOf(a), intervalOf(b))) }),
		Interval, Interval, Interval)
	times := of2(func(v string, factor float64) string { return intervalValue(Must(intervalOf(v).Times(factor))) })
	define("*", times, Interval, Interval, double)
	define("*", swapped(times), Interval, double, Interval)
	define("/", of2(func(v string, divisor float64) string { return intervalValue(Must(intervalOf(v).Over(divisor))) }),
		Interval, Interval, double)
	for name, f := range map[string]func(datetime.Interval) (datetime.Interval, error){
		"-":                datetime.Interval.Negated,
		"justify_hours":    datetime.Interval.JustifyHours,
		"justify_days":     datetime.Interval.JustifyDays,
		"justify_interval": datetime.Interval.Justify,
	} {
		define(name, of1(func(v string) string { return intervalValue(Must(f(intervalOf(v)))) }), Interval, Interval)
	}
}

func minus(a, b datetime.Interval) datetime.Interval { return Must(a.Plus(Must(b.Negated()))) }

// The aggregates of intervals have states of their own, and so names of their own, which no statement can spell.
const (
	SumOfIntervals = "SUM INTERVAL"
	AvgOfIntervals = "AVG INTERVAL"
)

// IntervalFolds has the aggregates that stand in for those of numbers.
var IntervalFolds = map[string]string{"sum": SumOfIntervals, "avg": AvgOfIntervals, "percentile_cont": "PERCENTILE INTERVAL"}

func init() {
	for _, name := range []string{SumOfIntervals, AvgOfIntervals} {
		folds[name] = &Fold{Overloads: [][]*types.Type{{Interval, Interval}}, bytes: 64,
			begin: func(*Run, *Call) AggregateState { return &intervalSum{mean: name == AvgOfIntervals} }}
	}
	folds[IntervalFolds["percentile_cont"]] = &Fold{Overloads: [][]*types.Type{{Interval, Interval, double}}, bytes: 512,
		begin: func(x *Run, c *Call) AggregateState { return &ordered{x: x, call: c, finish: interpolateIntervals} }}
}

type intervalSum struct {
	total datetime.Interval
	n     int64
	mean  bool
}

func (s *intervalSum) Add(args []*Vector, i int) int {
	s.total, s.n = Must(s.total.Plus(args[0].Interval(i))), s.n+1
	return 0
}

func (s *intervalSum) Merge(other AggregateState) {
	o := other.(*intervalSum)
	s.total, s.n = Must(s.total.Plus(o.total)), s.n+o.n
}

func (s *intervalSum) Result(out *Vector, i int) {
	switch {
	case s.n == 0:
		out.Null[i] = true
	case s.mean:
		out.S[i] = intervalValue(Must(s.total.Over(float64(s.n))))
	default:
		out.S[i] = intervalValue(s.total)
	}
}

func interpolateIntervals(out *Vector, i int, values, option *Vector) {
	whole, part := math.Modf(fraction(option) * float64(len(values.S)-1))
	v := values.Interval(int(whole))
	if part > 0 {
		v = Must(v.Plus(Must(minus(values.Interval(int(whole)+1), v).Times(part))))
	}
	out.S[i] = intervalValue(v)
}
