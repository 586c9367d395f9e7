package eval

import (
	"math"

	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Sums and products of money are computed on integers, where the largest values of a batch show that none can overflow.

// scaled are decimals of one scale, none larger than bound. A constant has one value.
type scaled struct {
	values []int64
	scale  int32
	bound  float64
	own    bool // the values may be overwritten
}

// safeBound is a magnitude that certainly fits 64 bits, however its float was rounded.
const safeBound = 1 << 62

func (s *scaled) fits() bool { return s.scale >= 0 && s.scale <= smallDigits && s.bound < safeBound }

func (e *Expr) isArithmetic() bool {
	return len(e.Args) == 2 && (e.Op == "+" || e.Op == "-" || e.Op == "*")
}

// calculation is the arithmetic on one batch of more than one row. Its results are valid until release.
type calculation struct {
	intLists
	x     *Run
	b     *Batch
	nulls *Vector // is told which rows are NULL; nil: a NULL ends the calculation
}

// fixedPoint gives nil where the expression is more than arithmetic on columns and constants, their scales vary, or 64 bits may be too few.
func (x *Run) fixedPoint(e *Expr, b *Batch) *Vector {
	out := &Vector{Type: e.Type, Class: Decimals, Null: make([]bool, b.N)}
	c := calculation{x: x, b: b, nulls: out}
	defer c.release()
	s, ok := c.value(e)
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

// addFixedPoint adds a packed column or arithmetic on decimals to sums, if it can be computed on integers without NULLs.
func (x *Run) addFixedPoint(sums *exactSums, e *Expr, numbers []int32, b *Batch) (bytes int, ok bool) {
	c := calculation{x: x, b: b}
	defer c.release()
	s, ok := c.packed(e)
	if !ok && e.Type.Kind == types.Decimal && e.isArithmetic() && !e.Fixed() && b.N > 1 {
		s, ok = c.value(e)
	}
	if !ok || !fault.FixedPoint.Take() || !sums.takes(s.scale) {
		return 0, false
	}
	return sums.addBounded(numbers, s.values, s.bound), true
}

// packed returns a packed column of integers, or of decimals with one scale. It must have no NULLs.
func (c *calculation) packed(e *Expr) (s scaled, ok bool) {
	p := c.b.packedColumn(e)
	if p == nil || p.ints == nil || p.nulls != nil || p.scales != nil && !p.hasOneScale() {
		return s, false
	}
	if p.scales != nil {
		scale, _ := p.scales.Bounds()
		s.scale = int32(scale)
	}
	s.values, s.bound = c.b.packed.ints(p), max(math.Abs(float64(p.least)), math.Abs(float64(p.most)))
	return s, true
}

func (c *calculation) value(e *Expr) (scaled, bool) {
	switch {
	case e.Fixed():
		return scaledOf(c.x.Scalar(e), make([]int64, 1))
	case e.Op == OpColumn:
		return c.column(e)
	case !e.isArithmetic():
		return scaled{}, false
	}
	l, ok := c.value(e.Args[0])
	if !ok {
		return l, false
	}
	r, ok := c.value(e.Args[1])
	if !ok {
		return r, false
	}
	s := scaled{values: c.roomFor(l, r), own: true}
	if e.Op == "*" {
		s.scale, s.bound = l.scale+r.scale, l.bound*r.bound
		multiply(s.values, l.values, r.values)
		return s, s.fits()
	}
	s.scale = max(l.scale, r.scale)
	f, g := powers[s.scale-l.scale], powers[s.scale-r.scale]
	if s.bound = l.bound*float64(f) + r.bound*float64(g); e.Op == "-" {
		g = -g
	}
	addMultiples(s.values, l.values, r.values, f, g)
	return s, s.fits()
}

func (c *calculation) column(e *Expr) (scaled, bool) {
	if s, ok := c.packed(e); ok {
		return s, s.fits()
	}
	c.b.Unpack(e)
	v := c.b.Cols[e.Index]
	if c.nulls != nil {
		nullsOf(c.nulls, []*Vector{v})
	} else if v.HasNulls() {
		return scaled{}, false
	}
	return scaledOf(v, c.take(len(v.D)))
}

// roomFor returns memory for the result of two operands: one of theirs, if it can.
func (c *calculation) roomFor(l, r scaled) []int64 {
	switch {
	case l.own && len(l.values) == c.b.N:
		return l.values
	case r.own && len(r.values) == c.b.N:
		return r.values
	}
	return c.take(c.b.N)
}

// multiply sets out to a × b. One of them may be a constant.
func multiply(out, a, b []int64) {
	switch {
	case len(a) == 1:
		linear(out, b, a[0], 0)
	case len(b) == 1:
		linear(out, a, b[0], 0)
	default:
		a, b = a[:len(out)], b[:len(out)]
		for i := range out {
			out[i] = a[i] * b[i]
		}
	}
}

// addMultiples sets out to a × f + b × g. One of a and b may be a constant.
func addMultiples(out, a, b []int64, f, g int64) {
	switch {
	case len(a) == 1:
		linear(out, b, g, a[0]*f)
	case len(b) == 1:
		linear(out, a, f, b[0]*g)
	default:
		a, b = a[:len(out)], b[:len(out)]
		for i := range out {
			out[i] = a[i]*f + b[i]*g
		}
	}
}

func linear(out, values []int64, factor, offset int64) {
	for i, n := range values[:len(out)] {
		out[i] = n*factor + offset
	}
}

// scaledOf puts the digits of a vector into room.
func scaledOf(v *Vector, room []int64) (scaled, bool) {
	s, bits := scaled{values: room, scale: math.MinInt32, own: true}, uint64(0)
	for i := range v.D {
		d := &v.D[i]
		if room[i] = d.small; v.Null[i] {
			continue
		}
		if d.large != nil || d.scale != s.scale && s.scale != math.MinInt32 {
			return s, false
		}
		s.scale, bits = d.scale, bits|uint64(max(d.small, -d.small))
	}
	s.bound = float64(bits)
	return s, s.fits()
}
