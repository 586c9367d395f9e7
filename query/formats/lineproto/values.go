package lineproto

import (
	"errors"
	"math"
	"strconv"
)

const (
	// safeDigits decimal digits fit an int64.
	safeDigits = 18
	// exactDigits decimal digits are exact in a float64, as are the powers of ten up to them. So their quotient is
	// rounded correctly.
	exactDigits = 15
)

var powersOfTen = [exactDigits + 1]float64{1, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11, 1e12, 1e13, 1e14, 1e15}

// digits adds the decimal digits at i to n. The result wraps around.
func digits(n uint64, text []byte, i int) (_ uint64, end int) {
	for ; i < len(text) && text[i]-'0' <= 9; i++ {
		n = n*10 + uint64(text[i]-'0')
	}
	return n, i
}

// integer reads digits with an optional minus sign.
func integer(text []byte, start int) (_ int64, end int, err error) {
	first := start
	if text[start] == '-' {
		first++
	}
	n, end := digits(0, text, first)
	switch {
	case end == first:
		return 0, 0, errNumber
	case end-first > safeDigits+1 || n > math.MaxInt64: // one digit more still fits a uint64
		v, err := strconv.ParseInt(string(text[start:end]), 10, 64)
		return v, end, numberError(err)
	case first > start:
		return -int64(n), end, nil
	}
	return int64(n), end, nil
}

// number reads a float, or an integer with its suffix.
func number(f *Field, text []byte, start int) (end int, err error) {
	first := start
	if text[start] == '-' {
		first++
	}
	n, i := digits(0, text, first)
	count, decimals := i-first, 0
	if i < len(text) && text[i] == 'i' && count > 0 && count <= safeDigits && endsValue(text, i+1) {
		if f.Kind, f.Bits = Integer, n; first > start {
			f.Bits = -n
		}
		return i + 1, nil
	}
	if i < len(text) && text[i] == '.' {
		point := i
		n, i = digits(n, text, i+1)
		decimals = i - point - 1
	}
	if count += decimals; count == 0 || count > exactDigits || !endsValue(text, i) {
		return anyNumber(f, text, start)
	}
	v := float64(n) / powersOfTen[decimals]
	if first > start {
		v = -v
	}
	f.Kind, f.Bits = Float, math.Float64bits(v)
	return i, nil
}

// anyNumber is the general case of number. NaN and the infinities are not part of the protocol.
func anyNumber(f *Field, text []byte, start int) (end int, err error) {
	for end = start; !endsValue(text, end); end++ {
		if c := text[end]; c-'0' > 9 && c != '.' && c != '-' && c != '+' && c|0x20 != 'e' && c != 'i' && c != 'u' {
			return 0, errNumber
		}
	}
	switch text[end-1] {
	case 'i':
		var n int64
		n, err = strconv.ParseInt(string(text[start:end-1]), 10, 64)
		f.Kind, f.Bits = Integer, uint64(n)
	case 'u':
		f.Kind = Unsigned
		f.Bits, err = strconv.ParseUint(string(text[start:end-1]), 10, 64)
	default:
		var v float64
		v, err = strconv.ParseFloat(string(text[start:end]), 64)
		f.Kind, f.Bits = Float, math.Float64bits(v)
	}
	return end, numberError(err)
}

func numberError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, strconv.ErrRange):
		return errRange
	}
	return errNumber
}

func boolean(f *Field, text []byte, start int) (end int, err error) {
	for end = start; !endsValue(text, end); {
		end++
	}
	f.Kind = Boolean
	switch string(text[start:end]) {
	case "t", "T", "true", "True", "TRUE":
		f.Bits = 1
	case "f", "F", "false", "False", "FALSE":
	default:
		return 0, errBoolean
	}
	return end, nil
}
