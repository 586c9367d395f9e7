package eval

import (
	"math"
	"strings"

	"github.com/nodedb/nodedb/vnodes/types"
)

func defineStatistics() {
	for _, name := range []string{"var_samp", "var_pop", "stddev_samp", "stddev_pop"} {
		folds[name] = &Fold{[][]*types.Type{{decimal, decimal}, {double, double}}, 160, func(_ *Run, c *Call) AggregateState {
			if ClassOf(c.Args[0].Type) == Decimals {
				return &exactMoments{name: name}
			}
			return &moments{name: name}
		}}
	}
	for _, name := range strings.Fields("covar_samp covar_pop corr regr_avgx regr_avgy regr_sxx regr_syy " +
		"regr_sxy regr_slope regr_intercept regr_r2") {
		folds[name] = &Fold{[][]*types.Type{{double, double, double}}, 80, func(*Run, *Call) AggregateState { return &moments{name: name} }}
	}
	folds["regr_count"] = &Fold{[][]*types.Type{{bigint, double, double}}, 24, func(*Run, *Call) AggregateState { return new(counter) }}
	for name, combine := range map[string]func(a, b int64) int64{
		"bit_and": func(a, b int64) int64 { return a & b },
		"bit_or":  func(a, b int64) int64 { return a | b },
		"bit_xor": func(a, b int64) int64 { return a ^ b },
	} {
		folds[name] = &Fold{nil, 40, func(*Run, *Call) AggregateState { return &bitwise{combine: combine} }}
		for _, t := range integerTypes {
			folds[name].Overloads = append(folds[name].Overloads, []*types.Type{t, t})
		}
	}
}

// moments are sums, and sums of products of deviations from the mean, by the method of Youngs and Cramer. Unlike sums of
// squares they lose no digits to a large mean. With one argument, x and y are the same.
type moments struct {
	name                string
	n, x, y, xx, yy, xy float64
}

func (m *moments) Add(args []*Vector, i int) int {
	y, x := args[0].F[i], args[0].F[i]
	isPair := !strings.HasPrefix(m.name, "var_") && !strings.HasPrefix(m.name, "stddev_")
	if isPair {
		x = args[1].F[i]
	}
	m.n, m.x, m.y = m.n+1, addFloats(m.x, x), addFloats(m.y, y)
	dx, dy := float64(x*m.n)-m.x, float64(y*m.n)-m.y // the conversions prevent fused operations
	switch pairs := m.n * (m.n - 1); {
	case pairs == 0:
		m.xx, m.yy, m.xy = dx*dx, dy*dy, withoutSign(dx*dy) // zero, or NaN
	case isPair:
		share := 1 / pairs
		m.xx, m.yy, m.xy = m.xx+float64(dx*dx*share), m.yy+float64(dy*dy*share), m.xy+float64(dx*dy*share)
	default:
		m.xx += dx * dx / pairs
	}
	if math.IsInf(m.xx, 0) || math.IsInf(m.yy, 0) || math.IsInf(m.xy, 0) {
		m.xx, m.yy, m.xy = deviations(m.xx, m.x, m.x), deviations(m.yy, m.y, m.y), deviations(m.xy, m.x, m.y)
	}
	return 0
}

// deviations turns an infinite sum into an error, or into NaN if it is of infinite values.
func deviations(sum, a, b float64) float64 {
	if math.IsInf(checked(sum, a, b, true), 0) {
		return math.NaN()
	}
	return sum
}

func (m *moments) Merge(other AggregateState) {
	o := other.(*moments)
	if m.n > 0 && o.n > 0 {
		dx, dy, weight := m.x/m.n-o.x/o.n, m.y/m.n-o.y/o.n, m.n*o.n/(m.n+o.n)
		m.xx, m.yy, m.xy = m.xx+dx*dx*weight, m.yy+dy*dy*weight, m.xy+dx*dy*weight
	}
	m.n, m.x, m.y, m.xx, m.yy, m.xy = m.n+o.n, m.x+o.x, m.y+o.y, m.xx+o.xx, m.yy+o.yy, m.xy+o.xy
}

func (m *moments) Result(out *Vector, i int) {
	rows := m.n - float64(Truth(strings.HasSuffix(m.name, "_samp")))
	if value, defined := m.statistic(rows); rows > 0 && defined {
		out.F[i] = value
	} else {
		out.Null[i] = true
	}
}

func (m *moments) statistic(rows float64) (value float64, defined bool) {
	switch m.name {
	case "var_samp", "var_pop":
		return m.xx / rows, true
	case "stddev_samp", "stddev_pop":
		return math.Sqrt(m.xx / rows), true
	case "covar_samp", "covar_pop":
		return m.xy / rows, true
	case "corr":
		return m.xy / math.Sqrt(m.xx*m.yy), m.xx != 0 && m.yy != 0
	case "regr_avgx":
		return m.x / rows, true
	case "regr_avgy":
		return m.y / rows, true
	case "regr_sxx":
		return m.xx, true
	case "regr_syy":
		return m.yy, true
	case "regr_sxy":
		return m.xy, true
	case "regr_slope":
		return m.xy / m.xx, m.xx != 0
	case "regr_intercept":
		return (m.y - m.x*m.xy/m.xx) / rows, m.xx != 0
	}
	if m.yy == 0 { // regr_r2 of a horizontal line
		return 1, m.xx != 0
	}
	return m.xy * m.xy / (m.xx * m.yy), m.xx != 0
}

// exactMoments give the variance and standard deviation of integers and decimals.
type exactMoments struct {
	name         string
	n            int64
	sum, squares Decimal
}

func (m *exactMoments) Add(args []*Vector, i int) int {
	d, before := args[0].D[i], m.squares.largeBytes()
	m.n, m.sum, m.squares = m.n+1, m.sum.add(d), m.squares.add(d.times(d))
	return 2 * max(0, m.squares.largeBytes()-before)
}

func (m *exactMoments) Merge(other AggregateState) {
	o := other.(*exactMoments)
	m.n, m.sum, m.squares = m.n+o.n, m.sum.add(o.sum), m.squares.add(o.squares)
}

func (m *exactMoments) Result(out *Vector, i int) {
	n, rows := Decimal{small: m.n}, Decimal{small: m.n - Truth(strings.HasSuffix(m.name, "_samp"))}
	spread := n.times(m.squares).minus(m.sum.times(m.sum))
	if out.Null[i] = rows.small <= 0; out.Null[i] || spread.sign() == 0 {
		return
	}
	if out.D[i] = spread.quotient(n.times(rows)); strings.HasPrefix(m.name, "stddev") {
		out.D[i] = out.D[i].squareRootAt(out.D[i].scale)
	}
}

// bitwise is bit_and, bit_or and bit_xor.
type bitwise struct {
	combine func(a, b int64) int64
	bits    int64
	started bool
}

func (b *bitwise) Add(args []*Vector, i int) int {
	b.Merge(&bitwise{bits: args[0].I[i], started: true})
	return 0
}

func (b *bitwise) Merge(other AggregateState) {
	if o := other.(*bitwise); o.started && b.started {
		b.bits = b.combine(b.bits, o.bits)
	} else if o.started {
		b.bits, b.started = o.bits, true
	}
}

func (b *bitwise) Result(out *Vector, i int) { out.I[i], out.Null[i] = b.bits, !b.started }
