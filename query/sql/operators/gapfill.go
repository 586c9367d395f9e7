package operators

import (
	"math"
	"slices"

	"github.com/nodedb/nodedb/query/postgres/datetime"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/types"
)

// GapFill adds a row for each bucket that a series lacks. Its input has one row for each series and bucket. An added
// row has the columns of its series, its bucket, and otherwise NULLs.
type GapFill struct {
	Input  Node
	Series []*eval.Expr // columns
	Bucket *eval.Expr   // a column of timestamps in microseconds, or of bigints
	Width  *eval.Expr   // fixed
	Zone   *eval.Expr   // fixed; nil: UTC
	// Limits are comparisons of the time with a fixed value, which is their second argument. That has the time's type,
	// or is a whole number of another type. On a side without a limit, each series ends with its own rows.
	Limits []*eval.Expr
	Column func(int) *eval.Expr // gives a column by its number
}

// Shape implements Node.
func (g *GapFill) Shape() Shape {
	return Shape{Name: "Fill gaps of", Inputs: []*Node{&g.Input}, Exprs: append(slices.Clip(g.Series), g.Bucket)}
}

// span has the starts of the first and the last bucket to give.
type span struct {
	first, last       int64
	hasFirst, hasLast bool
}

func (g *GapFill) span(x *eval.Run, of eval.Buckets) span {
	s := span{first: math.MinInt64, last: math.MaxInt64}
	for _, limit := range g.Limits {
		v := x.Scalar(limit.Args[1])
		if v.Class != eval.Ints && eval.Fails(func() { v = x.Scalar(eval.Cast(limit.Args[1], types.BigintType)) }) {
			continue // it is beyond all bigints, like infinity
		}
		if v.Null[0] || v.Type.Kind == types.Timestamp && !datetime.IsFinite(v.I[0]) {
			continue
		}
		t := v.I[0]
		if limit.Op == ">" || limit.Op == "<" { // times are whole numbers
			t = eval.AddInts(t, 2*eval.Truth(limit.Op == ">")-1)
		}
		if limit.Op[0] != '<' {
			s.first, s.hasFirst = max(s.first, of.Start(t)), true
		}
		if limit.Op[0] != '>' {
			s.last, s.hasLast = min(s.last, of.Start(t)), true
		}
	}
	return s
}

// Rows implements Node.
func (g *GapFill) Rows(x *eval.Run, need eval.Set, yield func(*eval.Batch) bool) {
	need = below(x, g, need).And(Outputs(g))
	var zone *eval.Vector
	if g.Zone != nil {
		zone = x.Scalar(g.Zone)
	}
	f := &filler{GapFill: g, columns: need.List(), buckets: eval.BucketsOf(x.Scalar(g.Width), zone), yield: yield}
	f.span = g.span(x, f.buckets)
	var order []eval.Order
	for _, e := range g.Shape().Exprs {
		order = append(order, eval.Order{By: e})
	}
	if len(g.Series) == 0 { // the only series is there even without rows
		f.begin([]*eval.Vector{})
	}
	for b := range RowsOf(x, &Sort{Input: g.Input, Order: order}, need) {
		series := x.EvalAll(g.Series, b)
		for i := range b.N {
			if f.series == nil || eval.CompareRows(order[:len(series)], f.series, 0, series, i) != 0 {
				f.end()
				f.begin((&eval.Batch{N: b.N, Cols: series}).Slice(i, i+1).Cols)
			}
			if f.take(b, i); f.stopped {
				return
			}
		}
	}
	f.end()
	f.flush()
}

// filledRows is the size of a GapFill's batches.
var filledRows = sizes.Vary("operators.filledRows", eval.ShortRows, 1)

// filler makes the rows of a GapFill, one series after the other.
type filler struct {
	*GapFill
	columns []int
	buckets eval.Buckets
	span    span
	yield   func(*eval.Batch) bool
	stopped bool
	out     *eval.Batch

	series []*eval.Vector // of one row; nil before the first series
	next   int64          // the series has not been given the buckets that start from here on
	begun  bool           // next is known
}

func (f *filler) begin(series []*eval.Vector) {
	f.series, f.next, f.begun = series, f.span.first, f.span.hasFirst
}

func (f *filler) end() {
	if f.series != nil && f.span.hasLast {
		f.fillTo(f.span.last)
	}
}

// take gives a row of the input, after the gap before it. A row without a time comes last in its series.
func (f *filler) take(b *eval.Batch, i int) {
	if bucket := b.Cols[f.Bucket.Index]; bucket.Null[i] {
		f.end()
	} else {
		start := bucket.I[i]
		f.fillTo(min(start-1, f.span.last))
		f.next, f.begun = max(f.next, eval.AddInts(start, 1)), true
	}
	at := f.add()
	for _, c := range f.columns {
		f.out.Cols[c].Set(at, b.Cols[c], i)
	}
}

func (f *filler) fillTo(last int64) {
	for ; f.begun && f.next <= last && !f.stopped; f.next = eval.AddInts(f.next, 1) {
		if f.next = f.buckets.From(f.next); f.next > last {
			return
		}
		at := f.add()
		for k, column := range f.Series {
			f.out.Cols[column.Index].Set(at, f.series[k], 0)
		}
		bucket := f.out.Cols[f.Bucket.Index]
		bucket.I[at], bucket.Null[at] = f.next, false
	}
}

// add appends a row of NULLs, and returns its place.
func (f *filler) add() int {
	if f.out != nil && f.out.N == filledRows {
		f.flush()
	}
	if f.out == nil {
		f.out = &eval.Batch{}
		for _, c := range f.columns {
			f.out.Put(c, eval.Nulls(f.Column(c).Type, filledRows))
		}
	}
	f.out.N++
	return f.out.N - 1
}

func (f *filler) flush() {
	if f.out != nil && !f.stopped {
		f.stopped = !f.yield(f.out.Slice(0, f.out.N))
	}
	f.out = nil
}

// carryForward is locf over one partition: a NULL becomes the last value before it, or else the second argument.
func (f *frames) carryForward(i int) {
	switch {
	case !f.args[0].Null[i]:
		f.out.Set(i, f.args[0], i)
	case i > f.from && !f.out.Null[i-1]:
		f.out.Set(i, f.out, i-1)
	default:
		f.out.Set(i, f.args[1], i)
	}
}

// interpolateRow is interpolate over one partition. A row with a value fills the run of NULLs before it, on the straight
// line from the last such row. The second argument is the time.
func (f *frames) interpolateRow(i int) {
	values, times := f.args[0], f.args[1]
	if f.out.Set(i, values, i); values.Null[i] || times.Null[i] {
		return
	}
	before := i - 1
	for before >= f.from && values.Null[before] {
		before--
	}
	if before < f.from || times.Null[before] {
		return
	}
	whole := eval.TimeDistance(times, before, i)
	for k := before + 1; k < i; k++ {
		part := 0.0
		if whole != 0 {
			part = eval.TimeDistance(times, before, k) / whole
		}
		f.out.F[k], f.out.Null[k] = values.F[before]+part*(values.F[i]-values.F[before]), false
	}
}
