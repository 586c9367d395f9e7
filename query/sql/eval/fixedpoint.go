package eval

import (
	"math"
	"slices"

	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Sums and products of money are computed on integers, where the largest values of a batch show that none can overflow.

// scaled are decimals of one scale, none larger than bound.
type scaled struct {
	values []int64
	scale  int32
	bound  float64
}

func (e *Expr) isArithmetic() bool {
	return len(e.Args) == 2 && (e.Op == "+" || e.Op == "-" || e.Op == "*")
}

// fixedPoint gives nil where the expression is more than arithmetic on columns and constants, their scales vary, or 64 bits may be too few.
func (x *Run) fixedPoint(e *Expr, b *Batch) *Vector {
	out := &Vector{Type: e.Type, Class: Decimals, Null: make([]bool, b.N)}
	s, ok := x.scaled(e, b, out)
	if !ok {
		return nil
	}
	out.D = make([]Decimal, b.N)
	for i, n := range s.values {
		if !out.Null[i] {
			out.D[i].small, out.D[i].scale = n, s.scale
		}
	}
	return out
}

// units gives decimals without NULLs, or arithmetic on them, as integers to be read. False: it is something else.
func (x *Run) units(e *Expr, b *Batch) (scaled, bool) {
	if e.Op == OpColumn && b.N > 0 && b.Cols[e.Index].units != nil {
		return *b.Cols[e.Index].units, fault.FixedPoint.Take()
	}
	if e.Type.Kind != types.Decimal || !e.isArithmetic() || e.Fixed() || b.N < 2 {
		return scaled{}, false
	}
	nulls := &Vector{Null: make([]bool, b.N)}
	s, ok := x.scaled(e, b, nulls)
	return s, ok && !nulls.HasNulls() && fault.FixedPoint.Take()
}

// scaled notes NULLs in out. Of a constant it gives one value.
func (x *Run) scaled(e *Expr, b *Batch, out *Vector) (scaled, bool) {
	switch {
	case e.Fixed():
		return scaledOf(x.Scalar(e))
	case e.Op == OpColumn:
		nullsOf(out, b.Cols[e.Index:e.Index+1])
		return scaledOf(b.Cols[e.Index])
	case !e.isArithmetic():
		return scaled{}, false
	}
	l, okLeft := x.scaled(e.Args[0], b, out)
	r, okRight := x.scaled(e.Args[1], b, out)
	if !okLeft || !okRight {
		return scaled{}, false
	}
	s := scaled{l.values, l.scale + r.scale, l.bound * r.bound}
	stepLeft, stepRight := min(1, len(l.values)-1), min(1, len(r.values)-1)
	if stepLeft == 0 {
		s.values = r.values
	}
	if e.Op == "*" {
		for i := range s.values {
			s.values[i] = l.values[i*stepLeft] * r.values[i*stepRight]
		}
		return s, s.fits()
	}
	s.scale = max(l.scale, r.scale)
	f, g := powers[s.scale-l.scale], powers[s.scale-r.scale]
	if s.bound = l.bound*float64(f) + r.bound*float64(g); e.Op == "-" {
		g = -g
	}
	for i := range s.values {
		s.values[i] = l.values[i*stepLeft]*f + r.values[i*stepRight]*g
	}
	return s, s.fits()
}

func (s *scaled) fits() bool { return s.scale >= 0 && s.scale <= smallDigits && s.bound < 1<<62 }

func scaledOf(v *Vector) (scaled, bool) {
	if v.units != nil {
		s := *v.units
		s.values = slices.Clone(s.values) // arithmetic is done in place
		return s, s.fits()
	}
	s, bits := scaled{values: make([]int64, len(v.D)), scale: math.MinInt32}, uint64(0)
	for i := range v.D {
		d := &v.D[i]
		if v.Null[i] {
			continue
		}
		if d.large != nil || d.scale != s.scale && s.scale != math.MinInt32 {
			return s, false
		}
		s.values[i], s.scale, bits = d.small, d.scale, bits|uint64(max(d.small, -d.small))
	}
	s.bound = float64(bits)
	return s, s.fits()
}

// AddFixedPoint adds a batch to the accumulator of a call without making a vector of decimals, and returns how many more
// bytes are held. It returns false and adds nothing unless the call is a sum or mean whose argument can be computed on integers.
func (x *Run) AddFixedPoint(to Accumulator, c *Call, numbers []int32, b *Batch) (bytes int, ok bool) {
	sums, ok := to.(*exactSums)
	if !ok || c.Distinct {
		return 0, false
	}
	s, ok := x.units(c.Args[0], b)
	if !ok || !sums.takes(s.scale) {
		return 0, false
	}
	return sums.addUnits(numbers, s.values), true
}
