package eval

import (
	"math"
	"math/big"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/vnodes/types"
)

// As in PostgreSQL, infinities and NaN pass through arithmetic, but a result that overflows or underflows is an error.

func finite(f float64) bool { return f-f == 0 }

func floatOverflow()  { outOfRange("value out of range: overflow") }
func floatUnderflow() { outOfRange("value out of range: underflow") }

// checked fails if a result of finite arguments is infinite, or if it is zero and may not be.
func checked(result, a, b float64, mayBeZero bool) float64 {
	if math.IsInf(result, 0) && finite(a) && finite(b) {
		floatOverflow()
	} else if result == 0 && !mayBeZero {
		floatUnderflow()
	}
	return result
}

func addFloats(a, b float64) float64 {
	if sum := a + b; finite(sum) {
		return sum
	}
	return checked(a+b, a, b, true)
}

func multiplyFloats(a, b float64) float64 {
	if product := a * b; product != 0 && finite(product) {
		return product
	}
	return checked(a*b, a, b, a == 0 || b == 0)
}

func divideFloats(a, b float64) float64 {
	if math.IsNaN(a) {
		return a
	}
	return checked(a/divisor(b), a, b, a == 0 || math.IsInf(b, 0))
}

// single rounds to the nearest real.
func single(f float64) float64 { return checked(float64(float32(f)), f, f, f == 0) }

func floatSquareRoot(a float64) float64 {
	if a < 0 {
		FailAs(invalidPower, "cannot take square root of a negative number")
	}
	return math.Sqrt(a)
}

func floatExp(a float64) float64 { return checked(math.Exp(a), a, a, math.IsInf(a, -1)) }

func positive(a float64) float64 {
	if a <= 0 {
		failLogarithm(a == 0)
	}
	return a
}

// floatLog10 is exact for powers of ten, unlike math.Log10.
func floatLog10(a float64) float64 {
	log := math.Log(positive(a)) / math.Ln10
	if whole := math.Round(log); finite(log) && math.Abs(log-whole) < 1e-12 && math.Pow10(int(whole)) == a {
		return whole
	}
	return log
}

// floatPower is within a few units in the last place. The error of math.Pow grows with the exponent.
func floatPower(a, b float64) float64 {
	if !math.IsNaN(a) && !math.IsNaN(b) {
		checkPower(a, b, b == math.Floor(b))
	}
	rough := math.Pow(a, b)
	if a == 0 || !finite(a) || !finite(b) {
		return rough
	}
	if checked(rough, a, b, false); b == 2 || b == 0.5 || math.Abs(b) >= 1<<62 {
		return rough
	}
	whole, fraction := math.Modf(math.Abs(b))
	result, square := rescale(wideFloat{1, 0}, 0), rescale(wideFloat{a, 0}, 0)
	for n := int64(whole); n > 0; n >>= 1 {
		if n&1 == 1 {
			result = result.times(square)
		}
		square = square.times(square)
	}
	if fraction != 0 {
		root := math.Pow(a, fraction)
		if mantissa, exponent := math.Frexp(a); max(exponent, -exponent) > 4 {
			twos := wideFloat{float64(exponent), 0}.times(wideFloat{fraction, 0})
			root = math.Pow(mantissa, fraction) * math.Exp2(twos.high) * (1 + twos.low*math.Ln2)
		}
		result = result.times(rescale(wideFloat{root, 0}, 0))
	}
	if b > 0 {
		return checked(math.Ldexp(result.high, result.twos), a, b, false)
	}
	inverse := 1 / result.high
	inverse += inverse * (math.FMA(-inverse, result.high, 1) - inverse*result.low)
	return checked(math.Ldexp(inverse, -result.twos), a, b, false)
}

// scaledFloat is a wideFloat times a power of two. Its products neither overflow nor lose their low digits.
type scaledFloat struct {
	wideFloat
	twos int
}

func rescale(f wideFloat, twos int) scaledFloat {
	if size := math.Abs(f.high); size > 0x1p-400 && size < 0x1p400 {
		return scaledFloat{f, twos}
	}
	high, exponent := math.Frexp(f.high)
	return scaledFloat{wideFloat{high, math.Ldexp(f.low, -exponent)}, twos + exponent}
}

func (a scaledFloat) times(b scaledFloat) scaledFloat {
	return rescale(a.wideFloat.times(b.wideFloat), a.twos+b.twos)
}

// wideFloat is the sum of two floats, which has twice the digits of one.
type wideFloat struct{ high, low float64 }

func (a wideFloat) times(b wideFloat) wideFloat {
	product := float64(a.high * b.high)
	rest := math.FMA(a.high, b.high, -product) + a.high*b.low + a.low*b.high
	high := product + rest
	return wideFloat{high, rest - (high - product)}
}

// floatText writes the fewest digits that identify a value, as PostgreSQL does.
func floatText(f float64, t *types.Type) string {
	bits, plainBelow, wholeFrom := 64, 1e15, float64(1<<53)
	if t.Kind == types.Float {
		bits, plainBelow, wholeFrom = 32, 1e6, 1<<24
	}
	size := math.Abs(f)
	switch {
	case !finite(f):
		return strings.Replace(strings.TrimPrefix(strconv.FormatFloat(f, 'f', -1, bits), "+"), "Inf", "Infinity", 1)
	case size == 0 || size < plainBelow && size >= 1e-4 || bits == 32 && float32(size) == 1e-4:
		return strconv.FormatFloat(f, 'f', -1, bits)
	}
	s := strconv.FormatFloat(f, 'e', -1, bits)
	for places := max(0, strings.IndexByte(strings.TrimPrefix(s, "-"), 'e')-2); size >= wholeFrom && isHalfway(s, f, bits); {
		places++
		s = strconv.FormatFloat(f, 'e', places, bits)
	}
	return s
}

// isHalfway reports whether a text lies exactly between f and its neighbour. PostgreSQL then writes more digits.
func isHalfway(s string, f float64, bits int) bool {
	const exactBits = 1100 // hold any whole number that a double can be near
	mirror, _ := floatWith(exactBits).SetString(s)
	neighbour, accuracy := mirror.Sub(mirror.Add(mirror, mirror), big.NewFloat(f)).Float64()
	return accuracy == big.Exact && neighbour != f && (bits == 64 || float64(float32(neighbour)) == neighbour)
}
