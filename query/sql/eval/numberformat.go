package eval

import (
	"math"
	"math/big"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/query/sql/numformat"
	"github.com/nodedb/nodedb/vnodes/types"
)

func defineNumberFormats() {
	format := func(of func(t *numformat.Template, v *Vector, i int) string) kernel {
		return func(out *Vector, args []*Vector) {
			template := remembering(numformat.Parse)
			strict(out, args, func(i int) { out.S[i] = of(template(args[1].S[i]), args[0], i) })
		}
	}
	define("to_char", format(formatInteger), text, types.IntType, text)
	define("to_char", format(formatInteger), text, bigint, text)
	define("to_char", format(func(t *numformat.Template, v *Vector, i int) string { return formatDecimal(t, v.D[i]) }),
		text, decimal, text)
	define("to_char", format(formatFloat), text, types.FloatType, text)
	define("to_char", format(formatFloat), text, double, text)
	define("to_number", func(out *Vector, args []*Vector) {
		template := remembering(numformat.Parse)
		strict(out, args, func(i int) {
			if out.Null[i] = args[1].S[i] == ""; out.Null[i] {
				return
			}
			t := template(args[1].S[i])
			out.D[i] = Parse(decimal, Must(t.Scan(args[0].S[i]))).D[0]
			if d := out.D[i]; t.Shift > 0 { // PostgreSQL multiplies by a power of ten with 16 places
				out.D[i] = d.times(Decimal{small: 1, scale: int32(t.Shift)}.widen(max(16, int32(t.Shift))))
			}
		})
	}, decimal, text, text)
}

// withPlaces rounds a number, and writes it with exactly so many digits after the point.
func withPlaces(d Decimal, places int) string {
	return d.round(int64(places), big.ToNearestAway).widen(int32(places)).String()
}

func formatInteger(t *numformat.Template, v *Vector, i int) string {
	if t.Scientific && v.Type.Kind == types.Int {
		return formatFloat(t, &Vector{Type: double, F: []float64{float64(v.I[i])}}, 0)
	}
	return formatDecimal(t, Decimal{small: v.I[i]})
}

func formatDecimal(t *numformat.Template, d Decimal) string {
	switch {
	case t.Roman:
		return Must(t.Format(withPlaces(d, 0)))
	case t.Scientific:
		exponent := 0
		if d.sign() != 0 {
			exponent = len(strings.TrimPrefix(d.unscaled().String(), "-")) - 1 - int(d.scale)
		}
		d.scale += int32(exponent)
		return t.FormatScientific(withPlaces(d, t.Fraction), exponent)
	}
	d.scale -= int32(t.Shift)
	return Must(t.Format(withPlaces(d, t.Fraction)))
}

// formatFloat shows no more digits than the type has.
func formatFloat(t *numformat.Template, v *Vector, i int) string {
	f, digits := v.F[i], 15
	if v.Type.Kind == types.Float {
		digits = 6
	}
	isFinite := !math.IsNaN(f) && !math.IsInf(f, 0)
	switch {
	case t.Roman:
		return Must(t.Format(strconv.FormatFloat(f, 'f', 0, 64)))
	case t.Scientific && !isFinite:
		return t.ScientificOverflow()
	case t.Scientific:
		mantissa, exponent, _ := strings.Cut(strconv.FormatFloat(f, 'e', t.Fraction, 64), "e")
		return t.FormatScientific(mantissa, Must(strconv.Atoi(exponent)))
	}
	if f *= math.Pow10(t.Shift); v.Type.Kind == types.Float {
		f = float64(float32(f))
	}
	whole := strings.Replace(strings.TrimLeft(strconv.FormatFloat(f, 'f', 0, 64), "+-"), "Inf", "Infinity", 1)
	short := *t
	short.Fraction = max(0, min(t.Fraction, digits-len(whole)))
	number := strings.TrimPrefix(strconv.FormatFloat(f, 'f', short.Fraction, 64), "+")
	return Must(short.Format(strings.Replace(number, "Inf", "Infinity", 1)))
}
