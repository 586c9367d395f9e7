package eval

import (
	"math"
	"math/big"
)

// Logarithms and powers of decimals are computed in binary floating point, with guardDigits more digits than the result
// has, and then rounded at the scale that quotient.go describes.

const (
	guardDigits = 15
	// maxExponent bounds x in exp(x), and so the work for one value.
	maxExponent = 6000
	// maxWholeDigits bounds the digits before the point of a power with a whole exponent.
	maxWholeDigits = 131072
	// exactPowerBits is the size up to which such a power is computed exactly, so that halves round correctly.
	exactPowerBits = 1 << 14

	invalidLogarithm = "2201E"
	invalidPower     = "2201F"
)

var decimalOne = Decimal{small: 1}

func bitsFor(digits int) uint { return uint(max(digits, 0)+guardDigits) * 10 / 3 }

func floatWith(precision uint) *big.Float { return new(big.Float).SetPrec(precision) }

func (d Decimal) bigFloat(precision uint) *big.Float {
	d = d.widen(0)
	f := floatWith(precision).SetInt(d.unscaled())
	return f.Quo(f, floatWith(precision).SetInt(tenTo(d.scale)))
}

func roundedAt(f *big.Float, scale int32) Decimal {
	f = floatWith(f.Prec()).Mul(f, new(big.Float).SetInt(tenTo(scale)))
	n, _ := f.Add(f, big.NewFloat(0.5*float64(f.Sign()))).Int(nil)
	return decimalOf(n, scale)
}

// bigExp sums the Taylor series of a small fraction of x, and squares the sum back up.
func bigExp(x *big.Float) *big.Float {
	halvings := max(0, x.MantExp(nil)) + int(math.Sqrt(float64(x.Prec())))
	precision := x.Prec() + uint(halvings)
	small := new(big.Float).SetMantExp(x, -halvings)
	sum, term, n := floatWith(precision).SetInt64(1), floatWith(precision).SetInt64(1), new(big.Float)
	for i := int64(1); term.Sign() != 0 && term.MantExp(nil) > -int(precision); i++ {
		sum.Add(sum, term.Quo(term.Mul(term, small), n.SetInt64(i)))
	}
	for range halvings {
		sum.Mul(sum, sum)
	}
	return sum
}

// bigLn improves a float64's logarithm by Halley's method, which triples the correct digits at each step. The error is
// absolute, not relative.
func bigLn(x *big.Float) *big.Float {
	precision := x.Prec()
	y := floatWith(precision).SetFloat64(roughLn(x))
	for correct := uint(48 - max(0, y.MantExp(nil))); correct < precision; correct *= 3 {
		e := bigExp(y)
		step := floatWith(precision).Sub(x, e)
		step.Quo(step, e.Add(e, x))
		y.Add(y, step.Add(step, step))
	}
	return y
}

func roughLn(x *big.Float) float64 {
	mantissa := new(big.Float)
	exponent := x.MantExp(mantissa)
	m, _ := mantissa.Float64()
	return math.Log(math.Abs(m)) + float64(exponent)*math.Ln2
}

// lnMagnitude estimates the power of ten of ln(d).
func (d Decimal) lnMagnitude() int {
	if d.sign() <= 0 {
		failLogarithm(d.sign() == 0)
	}
	switch distance := d.minus(decimalOne).absolute(); {
	case distance.sign() == 0:
		return 0
	case distance.compare(Decimal{small: 1, scale: 1}) <= 0:
		return max(distance.magnitude(), -2*maxChosenScale)
	}
	return int(math.Log10(math.Abs(roughLn(d.bigFloat(64)))))
}

func failLogarithm(ofZero bool) {
	if ofZero {
		FailAs(invalidLogarithm, "cannot take logarithm of zero")
	}
	FailAs(invalidLogarithm, "cannot take logarithm of a negative number")
}

func numericOverflow() { outOfRange("value overflows numeric format") }

func (d Decimal) ln() Decimal {
	scale := chosenScale(d.lnMagnitude(), d)
	return roundedAt(bigLn(d.bigFloat(bitsFor(int(scale)))), scale)
}

func logarithm(base, d Decimal) Decimal {
	ofBase, ofNumber := base.lnMagnitude(), d.lnMagnitude()
	scale := chosenScale(ofNumber-ofBase, base, d)
	precision := bitsFor(int(scale) + 2*max(0, -ofBase))
	by := base.bigFloat(precision)
	divisor(int64(by.Cmp(big.NewFloat(1))))
	ln := bigLn(d.bigFloat(precision))
	return roundedAt(ln.Quo(ln, bigLn(by)), scale)
}

func (d Decimal) exp() Decimal {
	x := d.float()
	if x >= maxExponent {
		numericOverflow()
	}
	magnitude := int(max(x, -maxExponent) * math.Log10E)
	scale := chosenScale(magnitude, d)
	if x <= -maxExponent {
		return Decimal{scale: scale}
	}
	return roundedAt(bigExp(d.bigFloat(bitsFor(int(scale)+magnitude))), scale)
}

func checkPower(baseSign, exponentSign float64, whole bool) {
	if baseSign == 0 && exponentSign < 0 {
		FailAs(invalidPower, "zero raised to a negative power is undefined")
	} else if baseSign < 0 && !whole {
		FailAs(invalidPower, "a negative number raised to a non-integer power yields a complex result")
	}
}

func (d Decimal) power(exponent Decimal) Decimal {
	whole := exponent.round(0, big.ToZero)
	isWhole := whole.compare(exponent) == 0
	checkPower(float64(d.sign()), float64(exponent.sign()), isWhole)
	switch {
	case isWhole && whole.large == nil && whole.small == int64(int32(whole.small)):
		return d.wholePower(whole.small)
	case d.sign() == 0:
		return Decimal{scale: significantDigits}
	}
	base := d.absolute()
	// PostgreSQL chooses the scale by a logarithm of eight digits, and that shows at powers of ten.
	roughScale := int32(max(0, 8-base.lnMagnitude()))
	roughLog := roundedAt(bigLn(base.bigFloat(bitsFor(int(roughScale)))), roughScale)
	estimate := roughLog.times(exponent).round(int64(roughScale), big.ToNearestAway).float()
	if estimate > maxExponent {
		numericOverflow()
	} else if estimate < -maxExponent {
		return Decimal{scale: maxChosenScale}
	}
	magnitude := int(estimate * math.Log10E)
	scale := chosenScale(magnitude, d, exponent)
	if base.compare(decimalOne) == 0 {
		exponent = Decimal{} // however large it is
	}
	precision := bitsFor(int(scale) + magnitude - min(0, base.lnMagnitude()))
	ln := bigLn(base.bigFloat(precision))
	result := roundedAt(bigExp(ln.Mul(ln, exponent.bigFloat(precision))), scale)
	if d.sign() < 0 && whole.unscaled().Bit(0) == 1 {
		return result.negated()
	}
	return result
}

func (d Decimal) wholePower(n int64) Decimal {
	d = d.widen(0)
	scale, count := chosenScale(0, d), max(n, -n)
	if n == 0 || d.sign() == 0 {
		return Decimal{small: Truth(n == 0)}.widen(scale)
	}
	magnitude := float64(n) * roughLn(d.bigFloat(64)) * math.Log10E
	switch {
	case magnitude >= maxWholeDigits:
		numericOverflow()
	case magnitude < -float64(scale)-1:
		return Decimal{scale: scale}
	case count*int64(d.unscaled().BitLen()+int(d.scale)) <= exactPowerBits:
		exact := decimalOf(new(big.Int).Exp(d.unscaled(), big.NewInt(count), nil), d.scale*int32(count))
		if n < 0 {
			return decimalOne.dividedAt(exact, scale, true)
		}
		return exact.round(int64(scale), big.ToNearestAway)
	}
	precision := bitsFor(int(scale) + int(magnitude) + 10)
	result, square := floatWith(precision).SetInt64(1), d.bigFloat(precision)
	if n < 0 {
		square.Quo(result, square)
	}
	for ; count > 0; count >>= 1 {
		if count&1 == 1 {
			result.Mul(result, square)
		}
		square.Mul(square, square)
	}
	return roundedAt(result, scale)
}
