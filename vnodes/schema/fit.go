package schema

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"math/big"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/nodedb/nodedb/vnodes/types"
)

// Errors of Fit.
var (
	ErrTooLong  = errors.New("value too long")
	ErrOverflow = errors.New("numeric field overflow")
)

// HasLimit reports whether the declared type has a length, a precision or labels, so that values have to pass through Fit.
func (d *Declaration) HasLimit() bool { return strings.Contains(d.SQLType, "(") }

// Fit returns a value of the column's stored type as its declared type keeps it: rounded to its scale or precision, or
// without the spaces beyond its length. It fails if the value is too long or too large. Null fits.
func (c *Column) Fit(value []byte) ([]byte, error) { return c.Fitter()(value) }

// Fitter returns Fit as a function that has read the declared type once.
func (c *Column) Fitter() func(value []byte) ([]byte, error) {
	if enum := c.Enum(); enum != nil {
		return enum.fitter(c.Type)
	}
	name, modifiers, array := c.TypeName()
	padded := name == "character"
	return func(value []byte) (fitted []byte, err error) {
		switch {
		case len(modifiers) == 0 || len(value) == 0:
			return value, nil
		case array && c.Type.Kind == types.List:
			fitted, err = fitElements(c.Type, modifiers, padded, value)
		default:
			fitted, err = fit(c.Type, modifiers, padded, value)
		}
		if err != nil {
			return nil, fmt.Errorf("%w for type %s of column %s", err, c.Uncollated(), c.Name)
		}
		return fitted, nil
	}
}

func fitElements(t *types.Type, modifiers []int, padded bool, value []byte) ([]byte, error) {
	out := types.AppendCount(make([]byte, 0, len(value)), types.Count(value))
	elements := t.Elements(value)
	for elements.Next() {
		element, err := fit(t.Elems[0], modifiers, padded, elements.Value())
		if err != nil {
			return nil, err
		}
		out = types.AppendElement(out, element)
	}
	return out, elements.Err()
}

func fit(t *types.Type, modifiers []int, padded bool, value []byte) ([]byte, error) {
	switch {
	case len(value) == 0:
	case padded: // the spaces that end a character(n) mean nothing, so equal values get equal bytes
		return fitText(value[:len(bytes.TrimRight(value, " "))], modifiers[0])
	case t.IsText():
		return fitText(value, modifiers[0])
	case t.Kind == types.Decimal:
		return fitDecimal(value, modifiers[0], append(modifiers[1:len(modifiers):len(modifiers)], 0)[0])
	case t.Kind == types.Timestamp:
		if ms := types.Int64(value); ms != math.MaxInt64 && ms != math.MinInt64 { // these are infinity and -infinity
			return types.AppendInt64(nil, roundToDigits(ms, 3-modifiers[0])), nil
		}
	case t.IsMicros():
		const year2000 = 946684800e6 // PostgreSQL rounds half away from it
		switch us := types.Int64(value); {
		case types.IsInfinite(us):
		case us < year2000:
			return types.AppendInt64(nil, -roundToDigits(-us, 6-modifiers[0])), nil
		default:
			return types.AppendInt64(nil, roundToDigits(us, 6-modifiers[0])), nil
		}
	case t.Kind == types.Time:
		rounded := roundToDigits(types.Int64(value), 9-modifiers[0])
		if rounded >= int64(24*time.Hour) {
			return nil, ErrOverflow
		}
		return types.AppendInt64(nil, rounded), nil
	}
	return value, nil
}

func fitText(value []byte, length int) ([]byte, error) {
	end := 0
	for n := 0; n < length && end < len(value); n++ {
		_, size := utf8.DecodeRune(value[end:])
		end += size
	}
	if len(bytes.TrimLeft(value[end:], " ")) > 0 {
		return nil, ErrTooLong
	}
	return value[:end], nil
}

// roundToDigits rounds away the last digits of n, half up.
func roundToDigits(n int64, digits int) int64 {
	unit := int64(1)
	for range digits {
		unit *= 10
	}
	rest := (n%unit + unit) % unit
	if 2*rest >= unit && n-rest+unit > n {
		return n - rest + unit
	}
	return min(n, n-rest)
}

// fitDecimal rounds half away from zero. It computes no power of ten that is longer than the value or the precision.
func fitDecimal(value []byte, precision, scale int) ([]byte, error) {
	d := types.DecodeDecimal(value)
	power := func(n int) *big.Int { return new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(n)), nil) }
	unscaled := new(big.Int).Abs(d.Unscaled)
	switch extra := int(d.Scale) - scale; {
	case unscaled.Sign() == 0 || extra > unscaled.BitLen()/3+1:
		unscaled.SetInt64(0)
	case -extra > precision || unscaled.BitLen()/4 > precision+extra:
		return nil, ErrOverflow
	case extra > 0:
		unit := power(extra)
		unscaled.Add(unscaled, new(big.Int).Rsh(unit, 1)).Quo(unscaled, unit)
	default:
		unscaled.Mul(unscaled, power(-extra))
	}
	if unscaled.Cmp(power(precision)) >= 0 {
		return nil, ErrOverflow
	}
	if d.Unscaled.Sign() < 0 {
		unscaled.Neg(unscaled)
	}
	return types.AppendDecimal(nil, types.DecimalValue{Unscaled: unscaled, Scale: int32(scale)}), nil
}
