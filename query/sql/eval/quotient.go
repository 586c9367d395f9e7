package eval

import (
	"math"
	"math/big"
	"math/bits"
)

// A result that may have endless digits is rounded, halves away from zero, at the scale that PostgreSQL chooses. That
// scale gives about significantDigits digits, and is at least the scale of the arguments. PostgreSQL estimates sizes
// from its digits in base 10,000, so the rules here do too.
const (
	significantDigits = 16
	maxChosenScale    = 1000
)

// chosenScale returns the scale for a result of about 10^magnitude.
func chosenScale(magnitude int, args ...Decimal) int32 {
	scale := max(0, significantDigits-magnitude)
	for _, a := range args {
		scale = max(scale, int(a.scale))
	}
	return int32(min(scale, maxChosenScale))
}

// magnitude returns n such that 10^n <= |d| < 10^(n+1). REQUIRES: d isn't zero.
func (d Decimal) magnitude() int {
	if d.large == nil {
		n := 0
		for n < smallDigits && (d.small >= powers[n+1] || d.small <= -powers[n+1]) {
			n++
		}
		return n - int(d.scale)
	}
	n := int(float64(d.large.BitLen()) * math.Ln2 / math.Ln10) // right, or one too large
	if d.large.CmpAbs(tenTo(int32(n))) < 0 {
		n--
	}
	return n - int(d.scale)
}

// leading returns the position and the value of the first digit in base 10,000.
func (d Decimal) leading() (weight int, digit int64) {
	if d.sign() == 0 {
		return 0, 0
	}
	weight = d.magnitude() >> 2
	switch drop := 4*weight + int(d.scale); {
	case d.large != nil:
		digit = new(big.Int).Quo(d.large, tenTo(int32(drop))).Int64()
	case drop >= 0:
		digit = d.small / powers[drop]
	default:
		digit = d.small * powers[-drop]
	}
	return weight, max(digit, -digit)
}

func (d Decimal) quotientScale(o Decimal) int32 {
	weight, digit := d.leading()
	otherWeight, otherDigit := o.leading()
	if digit <= otherDigit {
		weight--
	}
	return chosenScale(4*(weight-otherWeight), d, o)
}

// quotient is the operator /.
func (d Decimal) quotient(o Decimal) Decimal { return d.dividedAt(o, d.quotientScale(o), true) }

// dividedAt divides to so many places, and rounds or truncates.
func (d Decimal) dividedAt(o Decimal, scale int32, rounds bool) Decimal {
	sign := d.sign() * divisor(o.sign())
	shift := scale + o.scale - d.scale
	if d.large == nil && o.large == nil && shift >= 0 && shift <= smallDigits {
		by := uint64(max(o.small, -o.small))
		if high, low := bits.Mul64(uint64(max(d.small, -d.small)), uint64(powers[shift])); high < by/4 {
			q, r := bits.Div64(high, low, by)
			return Decimal{small: sign * (int64(q) + Truth(rounds && r >= by-r)), scale: scale}
		}
	}
	n, by := d.unscaled(), o.unscaled()
	if shift >= 0 {
		n = new(big.Int).Mul(n, tenTo(shift))
	} else {
		by = new(big.Int).Mul(by, tenTo(-shift))
	}
	q, r := new(big.Int).QuoRem(n, by, new(big.Int))
	if rounds && r.Lsh(r, 1).CmpAbs(by) >= 0 {
		q.Add(q, big.NewInt(sign))
	}
	return decimalOf(q, scale)
}

func (d Decimal) minus(o Decimal) Decimal { return d.add(o.negated()) }

func (d Decimal) absolute() Decimal { return d.times(Decimal{small: d.sign()}) }

func (d Decimal) squareRoot() Decimal {
	if d.sign() < 0 {
		FailAs(invalidPower, "cannot take square root of a negative number")
	}
	weight, _ := d.leading()
	return d.squareRootAt(chosenScale(2*weight+1, d))
}

func (d Decimal) squareRootAt(scale int32) Decimal {
	square := d.round(2*int64(scale+1), big.ToZero).unscaled()
	return decimalOf(new(big.Int).Sqrt(square), scale+1).round(int64(scale), big.ToNearestAway)
}

// leastScale returns the number of places that are left without trailing zeros.
func (d Decimal) leastScale() int64 {
	if d.sign() == 0 {
		return 0
	}
	digits, scale := d.unscaled().String(), int64(d.scale)
	for at := len(digits) - 1; scale > 0 && digits[at] == '0'; at-- {
		scale--
	}
	return max(scale, 0)
}

func (d Decimal) greatestCommonDivisor(o Decimal) Decimal {
	d, o = d.widen(o.scale), o.widen(d.scale)
	return decimalOf(new(big.Int).GCD(nil, nil, d.unscaled(), o.unscaled()), d.scale)
}

func (d Decimal) leastCommonMultiple(o Decimal) Decimal {
	if d.sign() == 0 || o.sign() == 0 {
		return Decimal{scale: max(d.scale, o.scale, 0)}
	}
	return d.dividedAt(d.greatestCommonDivisor(o), 0, false).times(o).absolute().widen(d.scale)
}

// MaxPrecision bounds both modifiers of numeric(precision, scale).
const MaxPrecision = 1000

// Constrain casts a decimal to numeric(precision, scale).
func Constrain(e *Expr, precision, scale int64) *Expr {
	return call("numeric", decimal, of3(func(d Decimal, precision, scale int64) Decimal {
		if d = d.round(scale, big.ToNearestAway); d.sign() != 0 && int64(d.magnitude()) >= precision-scale {
			outOfRange("numeric field overflow: a value of numeric(%d,%d) must round to less than 10^%d",
				precision, scale, precision-scale)
		}
		return d
	}), e, Integer(precision), Integer(scale))
}
