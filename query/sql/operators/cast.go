package operators

import (
	"math"
	"math/big"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/vnodes/types"
)

// ranks orders the numbers: each can stand for those before it.
var ranks = map[types.Kind]int{types.Tinyint: 1, types.Smallint: 2, types.Int: 3, types.Counter: 4, types.Bigint: 5, types.Varint: 6, types.Decimal: 7, types.Float: 8, types.Double: 9}

// IsNumber reports whether a type is one of the numbers.
func IsNumber(t *types.Type) bool { return ranks[t.Kind] > 0 }

// Widens reports whether values of a type stand for those of another without CAST.
func Widens(from, to *types.Type) bool {
	if IsNumber(from) {
		return ranks[from.Kind] <= ranks[to.Kind]
	}
	switch [2]types.Kind{from.Kind, to.Kind} {
	case [2]types.Kind{types.Ascii, types.Varchar}, [2]types.Kind{types.Timeuuid, types.UUID}, [2]types.Kind{types.Date, types.Timestamp}:
		return true
	}
	return from.Freeze().Equal(to.Freeze())
}

// Relabelled gives what a cast that changes no value is of, and any other expression itself.
func (e *Expr) Relabelled() *Expr {
	for e.Op == OpCast && e.kernel == nil {
		e = e.Args[0]
	}
	return e
}

// Cast converts to a type; nil: there is no such cast.
func Cast(e *Expr, to *types.Type) *Expr {
	from := e.Type
	var k kernel
	switch {
	case from.Equal(to):
		return e
	case from.Kind == types.Date && to.Kind == types.Timestamp:
		k = of1(func(day int64) int64 { return day * dayMillis })
	case Widens(from, to) && ClassOf(from) == ClassOf(to), relabels(from, to):
	case to.Kind == types.Varchar:
		k = func(out *Vector, args []*Vector) {
			strict(out, args, func(i int) {
				out.needs(2 * args[0].TextBytes(i))
				out.S[i] = args[0].Text(i)
			})
		}
	case from.IsText() || from.Kind == types.UUID && to.Kind == types.Timeuuid:
		k = func(out *Vector, args []*Vector) {
			strict(out, args, func(i int) {
				s := args[0].Text(i)
				out.needs(types.ParseBytes(to, s))
				out.set(i, Parse(to, s), 0)
			})
		}
	case (IsNumber(from) || from.Kind == types.Boolean || from.Kind == types.Timestamp) && IsNumber(to), IsNumber(from) && to.Kind == types.Timestamp:
		k = castNumber(from, to)
	case IsNumber(from) && to.Kind == types.Boolean:
		return Compare("<>", e, Cast(Integer(0), from))
	case from.Kind == types.Timestamp && to.Kind == types.Date:
		k = of1(func(ms int64) int64 { return narrow(floorDiv(ms, dayMillis), to) })
	case from.Kind == types.Timestamp && to.Kind == types.Time:
		k = of1(func(ms int64) int64 { return (ms - floorDiv(ms, dayMillis)*dayMillis) * 1e6 })
	case from.Kind == types.Timeuuid && (to.Kind == types.Timestamp || to.Kind == types.Date):
		return Cast(call(OpCast, timestamp, of1(func(id string) int64 { return floorDiv(types.TimeuuidMicros([]byte(id)), 1e3) }), e), to)
	default:
		return nil
	}
	return call(OpCast, to, k, e)
}

func castNumber(from, to *types.Type) kernel {
	float := func(f float64) float64 {
		if to.Kind == types.Float {
			return float64(float32(f))
		}
		return f
	}
	exact := func(d Decimal) Decimal {
		if to.Kind != types.Decimal {
			return d.round(0, big.ToNearestAway)
		}
		return d
	}
	return map[[2]Class]kernel{
		{Ints, Ints}:         of1(func(n int64) int64 { return narrow(n, to) }),
		{Ints, Floats}:       of1(func(n int64) float64 { return float(float64(n)) }),
		{Ints, Decimals}:     of1(func(n int64) Decimal { return Decimal{small: n} }),
		{Floats, Ints}:       of1(func(f float64) int64 { return wholeOf(math.RoundToEven(f), to) }),
		{Floats, Floats}:     of1(float),
		{Floats, Decimals}:   of1(func(f float64) Decimal { return exact(Parse(decimal, floatText(f, from)).D[0]) }),
		{Decimals, Floats}:   of1(func(d Decimal) float64 { return float(d.float()) }),
		{Decimals, Decimals}: of1(exact),
		{Decimals, Ints}: of1(func(d Decimal) int64 {
			if d = exact(d); d.large != nil {
				Failf("%.40s is out of range for %s", d, to)
			}
			return narrow(d.small, to)
		}),
	}[[2]Class{ClassOf(from), ClassOf(to)}]
}

// narrow fails where a type can't hold an integer.
func narrow(n int64, t *types.Type) int64 {
	held := n
	switch t.Kind {
	case types.Tinyint:
		held = int64(int8(n))
	case types.Smallint:
		held = int64(int16(n))
	case types.Int, types.Date, types.Duration:
		held = int64(int32(n))
	}
	if held != n {
		Failf("%d is out of range for %s", n, t)
	}
	return n
}

func wholeOf(f float64, t *types.Type) int64 {
	if math.IsNaN(f) || f < -(1<<63) || f >= 1<<63 {
		Failf("%v is out of range for %s", f, t)
	}
	return narrow(int64(f), t)
}

// Parse reads one value of a type from a text, or fails.
func Parse(t *types.Type, s string) *Vector {
	if t.IsText() {
		Check(t.Validate([]byte(s)))
		return &Vector{Type: t, Null: []bool{false}, S: []string{s}}
	}
	switch s = strings.TrimSpace(s); {
	case s == "":
		Failf("an empty string is not a valid %s", t)
	case t.Kind == types.Duration:
		return ValueOf(t, []byte(parseInterval(s)))
	case t.Kind == types.Boolean && len(s) == 1:
		if holds, err := strconv.ParseBool(s); err == nil {
			s = strconv.FormatBool(holds)
		}
	case t.Kind == types.Blob && strings.HasPrefix(s, `\x`):
		s = "0" + s[1:]
	}
	return ValueOf(t, Must(t.ParseText(s)))
}

// Text is a value that isn't NULL, as CAST writes it.
func (v *Vector) Text(i int) string {
	switch {
	case v.Type.IsText():
		return v.S[i]
	case v.Class == Decimals:
		return v.D[i].String()
	case v.Class == Floats:
		return floatText(v.F[i], v.Type)
	case v.Type.Kind == types.Boolean:
		return strconv.FormatBool(v.I[i] != 0)
	case v.Type.Kind == types.Timestamp:
		return utc(v.I[i]).Format("2006-01-02 15:04:05.999")
	}
	return string(v.Type.AppendText(nil, v.Value(i)))
}

func floatText(f float64, t *types.Type) string {
	format, bits := byte('f'), 64
	if t.Kind == types.Float {
		bits = 32
	}
	if size := math.Abs(f); size != 0 && size < 1e-4 || size >= 1e15 {
		format = 'e'
	}
	return strings.Replace(strings.TrimPrefix(strconv.FormatFloat(f, format, -1, bits), "+"), "Inf", "Infinity", 1)
}
