package eval

import (
	"math"
	"slices"
	"strings"

	"github.com/axiomhq/hyperloglog"

	"github.com/nodedb/nodedb/vnodes/types"
)

// AggregateState is an aggregate of the rows so far. Rows with a NULL argument reach it only if Call.KeepsNulls.
type AggregateState interface {
	// Add takes row i, and says how many more bytes the state holds.
	Add(args []*Vector, i int) int
	// Result sets value i; more rows may follow.
	Result(out *Vector, i int)
}

// MergeableState is a state that can take the rows of another: frames of windows are put together of such.
type MergeableState interface{ Merge(AggregateState) }

// Fold is an aggregate function.
type Fold struct {
	// Overloads are the types of the result, then of the arguments. nil is any type, and as a result that of the first argument.
	Overloads [][]*types.Type
	bytes     int // of an empty state
	begin     func(*Run, *Call) AggregateState
}

// FoldOf finds an aggregate function; nil: there is none.
func FoldOf(name string) *Fold { return folds[name] }

var folds = map[string]*Fold{}

func init() {
	type overloads = [][]*types.Type
	newSum := func(_ *Run, c *Call) AggregateState { return &sum{mean: c.Name == "avg"} }
	folds["count"] = &Fold{overloads{{bigint}, {bigint, nil}}, 24, func(*Run, *Call) AggregateState { return new(counter) }}
	folds["sum"] = &Fold{overloads{
		{bigint, types.IntType}, {decimal, bigint}, {decimal, decimal}, {types.FloatType, types.FloatType}, {double, double},
	}, 64, newSum}
	folds["avg"] = &Fold{overloads{{decimal, bigint}, {decimal, decimal}, {double, double}}, 64, newSum}
	folds["approx_count_distinct"] = &Fold{overloads{{bigint, nil}}, 256,
		func(*Run, *Call) AggregateState { return &sketch{of: hyperloglog.New14()} }}
	for name, direction := range map[string]int{"min": -1, "max": 1, "any_value": 0, "bool_and": -1, "bool_or": 1,
		"min_by": -1, "max_by": 1} {
		folds[name] = &Fold{overloads{{nil, nil}}, 208, func(*Run, *Call) AggregateState { return &extreme{direction: direction} }}
	}
	folds["bool_and"].Overloads, folds["bool_or"].Overloads = overloads{{boolean, boolean}}, overloads{{boolean, boolean}}
	folds["min_by"].Overloads, folds["max_by"].Overloads = overloads{{nil, nil, nil}}, overloads{{nil, nil, nil}}
	defineStatistics()
	defineCounters()
	whole := func(name string, f func(out *Vector, i int, values, option *Vector), signature ...*types.Type) {
		folds[name] = &Fold{overloads{signature}, 512, func(x *Run, c *Call) AggregateState { return &ordered{x: x, call: c, finish: f} }}
	}
	whole("string_agg", joinTexts)
	folds["string_agg"].Overloads = overloads{{text, text, text}, {types.BlobType, types.BlobType, types.BlobType}}
	whole("array_agg", func(out *Vector, i int, values, _ *Vector) { out.S[i] = ArrayOf(values) }, nil, nil)
	whole("percentile_cont", interpolate, double, double, double)
	whole("percentile_disc", discretePercentile, nil, nil, double)
	whole("mode", mostFrequent, nil, nil)
	whole("ts_change_count", func(out *Vector, i int, values, _ *Vector) {
		for j := 1; j < len(values.Null); j++ {
			out.I[i] += Truth(compare(values, j-1, values, j) != 0)
		}
	}, bigint, nil)
}

type counter int64

func (c *counter) Add([]*Vector, int) int    { *c++; return 0 }
func (c *counter) Merge(o AggregateState)    { *c += *o.(*counter) }
func (c *counter) Result(out *Vector, i int) { out.I[i] = int64(*c) }

// sum is sum and avg. Integers are summed exactly, so only a result can be out of range.
type sum struct {
	exact Decimal
	float float64
	n     int64
	mean  bool
}

func (s *sum) Add(args []*Vector, i int) int {
	switch v := args[0]; {
	case v.Class == Floats && s.n == 0 && !s.mean: // 0 + -0 would lose the sign
		s.float = v.F[i]
	case v.Class == Floats:
		s.float = addFloats(s.float, v.F[i])
	case v.Class == Decimals:
		s.exact = s.exact.add(v.D[i])
	default:
		s.exact = s.exact.add(Decimal{small: v.I[i]})
	}
	s.n++
	return 0
}

func (s *sum) Merge(other AggregateState) {
	if o := other.(*sum); s.n == 0 {
		s.exact, s.float, s.n = o.exact, o.float, o.n
	} else if o.n > 0 {
		s.exact, s.float, s.n = s.exact.add(o.exact), addFloats(s.float, o.float), s.n+o.n
	}
}

func (s *sum) Result(out *Vector, i int) {
	switch {
	case s.n == 0:
		out.Null[i] = true
	case s.mean && out.Class == Decimals:
		out.D[i] = s.exact.quotient(Decimal{small: s.n})
	case s.mean:
		out.F[i] = s.float / float64(s.n)
	case out.Type.Kind == types.Float: // reals are added as doubles, so that a long sum doesn't stall
		out.F[i] = single(s.float)
	case out.Class == Floats:
		out.F[i] = s.float
	case out.Class == Decimals:
		out.D[i] = s.exact
	default:
		inRange(s.exact.large == nil)
		out.I[i] = s.exact.small
	}
}

// extreme is the first argument of the row whose last argument lies furthest in a direction.
type extreme struct {
	direction int
	best      []*Vector
}

func (e *extreme) Add(args []*Vector, i int) (bytes int) {
	if by := len(args) - 1; e.best == nil {
		for _, a := range args {
			e.best = append(e.best, NewVector(a.Type, 1))
		}
	} else if order := compare(args[by], i, e.best[by], 0) * e.direction; order < 0 || order == 0 && !e.takesLast(args) {
		return 0
	}
	for k, a := range args {
		e.best[k].Null[0] = true
		bytes += KeepExtreme(e.best[k], 0, a, i, 0)
	}
	return bytes
}

// takesLast reports whether the last of equal values wins. It does in PostgreSQL's min and max, which shows where equal
// values are written differently, as 0 and 0.00 are.
func (e *extreme) takesLast(args []*Vector) bool {
	v := args[0]
	return len(args) == 1 && e.direction != 0 && (v.Class == Decimals || v.Class == Floats || v.Type.Kind == types.Duration)
}

func (e *extreme) Merge(other AggregateState) {
	if o := other.(*extreme); o.best != nil {
		e.Add(o.best, 0)
	}
}

func (e *extreme) Result(out *Vector, i int) {
	if out.Null[i] = e.best == nil; e.best != nil {
		out.Set(i, e.best[0], 0)
	}
}

// sketch counts distinct values within about 1%, in 16 KiB at most.
type sketch struct {
	of  *hyperloglog.Sketch
	key []byte
	n   int
}

func (s *sketch) Add(args []*Vector, i int) int {
	s.key = AppendKey(s.key[:0], args, i)
	s.of.Insert(s.key)
	s.n++
	return 8 * int(Truth(s.n <= 2048))
}

func (s *sketch) Result(out *Vector, i int) { out.I[i] = int64(s.of.Estimate()) }

// ordered keeps all values, for a function that needs them in order. A second argument is the same for all rows.
type ordered struct {
	x      *Run
	call   *Call
	finish func(out *Vector, i int, values, option *Vector)
	values *Vector
	option *Vector
	keys   []*Vector // values itself, where they are their own order
}

func (o *ordered) Add(args []*Vector, i int) int {
	n := len(o.call.Args)
	if o.values == nil {
		o.values, o.option = NewVector(args[0].Type, 0), NewVector(args[n-1].Type, 0)
		o.option.Push(args[n-1], i)
		for _, k := range o.call.Order {
			if k.By.Equal(o.call.Args[0]) {
				o.keys = append(o.keys, o.values)
			} else {
				o.keys = append(o.keys, NewVector(k.By.Type, 0))
			}
		}
	}
	if v := o.values; v.Class == Floats { // as percentiles have them
		v.Null, v.F = Grow(o.x, v.Null, 1), Grow(o.x, v.F, 1)
	}
	bytes := o.values.Push(args[0], i)
	for k, v := range o.keys {
		if v != o.values {
			bytes += v.Push(args[n+k], i)
		}
	}
	return bytes
}

func (o *ordered) Result(out *Vector, i int) {
	if o.values == nil {
		out.Null[i] = o.call.Name != "ts_change_count"
		return
	}
	if v := o.values; len(o.keys) == 1 && o.keys[0] == v && !o.call.Order[0].Desc && !o.call.KeepsNulls() &&
		(v.Class == Ints || v.Class == Floats && !slices.ContainsFunc(v.F, math.IsNaN)) {
		from, to := 0, len(v.Null)
		if strings.HasPrefix(o.call.Name, "percentile_") && o.option.Class == Floats { // it looks at one value, or two that are neighbours
			at := int(fraction(o.option) * float64(to))
			from, to = at-2, at+2
		}
		sortNumbers(o.x, v.I, from, to)
		sortNumbers(o.x, v.F, from, to)
		o.finish(out, i, v, o.option)
		return
	}
	o.finish(out, i, o.values.Pick(o.x.SortedRows(o.call.Order, o.keys, len(o.values.Null))), o.option)
}

func joinTexts(out *Vector, i int, values, separator *Vector) {
	size := 0
	for _, s := range values.S {
		size += len(s) + len(separator.S[0])
	}
	textFits(int64(size))
	out.S[i] = strings.Join(values.S, separator.S[0])
}

func fraction(v *Vector) float64 {
	f := v.F[0]
	if math.IsNaN(f) || f < 0 || f > 1 {
		outOfRange("a percentile must be between 0 and 1, got %v", f)
	}
	return f
}

func interpolate(out *Vector, i int, values, option *Vector) {
	whole, part := math.Modf(fraction(option) * float64(len(values.F)-1))
	if out.F[i] = values.F[int(whole)]; part > 0 {
		out.F[i] += part * (values.F[int(whole)+1] - out.F[i])
	}
}

func mostFrequent(out *Vector, i int, values, _ *Vector) {
	from, most := 0, -1
	for j := range values.Null {
		if compare(values, from, values, j) != 0 {
			from = j
		}
		if j-from > most {
			most = j - from
			out.Set(i, values, j)
		}
	}
}

// KeepExtreme replaces a value by one that lies further in a direction, and says how many more bytes that takes.
func KeepExtreme(best *Vector, k int, v *Vector, i, direction int) (bytes int) {
	if !best.Null[k] && compare(v, i, best, k)*direction <= 0 {
		return 0
	}
	if v.Class != Strings {
		best.Set(k, v, i)
		return 0
	}
	bytes = len(v.S[i]) - len(best.S[k])
	best.S[k], best.Null[k] = strings.Clone(v.S[i]), false
	return bytes
}

// Call is a call of an aggregate or window function.
type Call struct {
	Name     string
	Args     []*Expr
	Order    []Order
	Filter   *Expr
	Distinct bool
	User     *UserFold // nil for a built-in function
	As       *Expr
}

// Inputs are the arguments, then the keys of their order.
func (c *Call) Inputs() []*Expr { return slices.Concat(c.Args, KeysOf(c.Order)) }

// KeepsNulls reports whether the aggregate takes rows whose argument is NULL.
func (c *Call) KeepsNulls() bool { return c.Name == "array_agg" || c.User != nil }

// Equal reports whether two calls give the same.
func (c *Call) Equal(o *Call) bool {
	return c.Name == o.Name && c.Distinct == o.Distinct && c.Filter.Equal(o.Filter) && slices.EqualFunc(c.Args, o.Args, (*Expr).Equal) &&
		slices.EqualFunc(c.Order, o.Order, func(a, b Order) bool {
			return a.By.Equal(b.By) && a.Desc == b.Desc && a.NullsFirst == b.NullsFirst
		})
}

// NewState returns the state of a built-in aggregate before its first row.
func (c *Call) NewState(x *Run) AggregateState { return folds[c.Name].begin(x, c) }

// StateBytes is the memory that the result of NewState takes.
func (c *Call) StateBytes() int { return folds[c.Name].bytes }
