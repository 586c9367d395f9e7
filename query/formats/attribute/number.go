package attribute

import (
	"math/big"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/vnodes/types/jsontree"
)

// Limits of a number: its significant digits, and the power of ten of the first of them.
const (
	MaxDigits    = 38
	MaxMagnitude = 125
	MinMagnitude = -130
)

func isDigits(s string) bool { return strings.Trim(s, "0123456789") == "" }

func cutSign(s string) (rest string, negative bool) {
	if s != "" && (s[0] == '+' || s[0] == '-') {
		return s[1:], s[0] == '-'
	}
	return s, false
}

// ParseNumber reads a decimal number with an optional sign, fraction and exponent. Equal numbers give the same value.
func ParseNumber(text string) (Value, error) {
	mantissa, power := text, "0"
	if at := strings.IndexAny(text, "eE"); at >= 0 {
		mantissa, power = text[:at], text[at+1:]
	}
	mantissa, negative := cutSign(mantissa)
	whole, fraction, _ := strings.Cut(mantissa, ".")
	digits := whole + fraction
	if unsigned, _ := cutSign(power); digits == "" || unsigned == "" || !isDigits(digits) || !isDigits(unsigned) {
		return "", Invalid("The parameter cannot be converted to a numeric value: %.100s", text)
	}
	exponent, _ := strconv.ParseInt(power, 10, 30) // beyond that range it is the nearest value, which is refused below
	return newNumber(negative, digits, int(exponent)-len(fraction))
}

// newNumber returns digits × 10^exponent, if that is within the limits.
func newNumber(negative bool, digits string, exponent int) (Value, error) {
	significant := strings.TrimRight(digits, "0")
	exponent += len(digits) - len(significant)
	significant = strings.TrimLeft(significant, "0")
	switch magnitude := exponent + len(significant) - 1; {
	case significant == "":
		return jsontree.NewNumber("0")
	case magnitude > MaxMagnitude:
		return "", Invalid("Number overflow. Attempting to store a number with magnitude larger than supported range")
	case magnitude < MinMagnitude:
		return "", Invalid("Number underflow. Attempting to store a number with magnitude smaller than supported range")
	case len(significant) > MaxDigits:
		return "", Invalid("Attempting to store more than %d significant digits in a number", MaxDigits)
	case negative:
		significant = "-" + significant
	}
	return jsontree.NewNumber(significant + "e" + strconv.Itoa(exponent))
}

// Int returns an integer as a value.
func Int(n int64) Value {
	v, _ := jsontree.NewNumber(strconv.FormatInt(n, 10)) // it is in range
	return v
}

// Add returns the exact sum of two numbers, or their difference.
func Add(a, b Value, subtract bool) (Value, error) {
	var terms [2]big.Int
	var exponents [2]int
	for i, v := range [2]Value{a, b} {
		negative, digits, exponent := v.Decimal()
		if _, err := newNumber(negative, digits, exponent); err != nil { // SQL writes larger numbers
			return "", err
		}
		terms[i].SetString("0"+digits, 10)
		if exponents[i] = exponent; negative != (subtract && i == 1) {
			terms[i].Neg(&terms[i])
		}
	}
	least := min(exponents[0], exponents[1])
	sum := new(big.Int)
	for i := range terms {
		scale := new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(exponents[i]-least)), nil)
		sum.Add(sum, scale.Mul(scale, &terms[i]))
	}
	digits, negative := cutSign(sum.String())
	return newNumber(negative, digits, least)
}
