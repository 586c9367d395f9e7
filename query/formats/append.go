package formats

import (
	"math"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/types"
)

// AppendPlain appends what Parse would give for the values that most files consist of, without an allocation of their own:
// texts, integers, short decimal fractions and ISO timestamps. None of them is Rounded. For anything else, nulls and
// mistakes too, ok is false: ask Parse.
func (r *Reading) AppendPlain(dst []byte, text string, quoted bool) (_ []byte, ok bool) {
	if text == "" || r.null != nil && text == *r.null || !fault.PlainFields.Take() {
		return dst, false
	}
	switch r.Type.Kind {
	case types.Varchar:
		if len(text) <= cap(dst)-len(dst) && !r.nullText(text, quoted) && utf8.ValidString(text) {
			return append(dst, text...), true
		}
	case types.Int:
		if n, ok := smallInteger(text, 9); ok {
			return types.AppendInt32(dst, int32(n)), true
		}
	case types.Bigint:
		if n, ok := smallInteger(text, 19); ok {
			return types.AppendInt64(dst, n), true
		}
	case types.Double:
		if f, ok := shortFraction(text); ok && r.Decimal != ',' {
			return types.AppendDouble(dst, f), true
		}
	case types.Timestamp:
		if r.Type == types.TimestampType && len(text) == len(time.DateTime) && text[4] == '-' && text[7] == '-' && text[16] == ':' {
			if millis, err := types.ParseTimestamp(text); err == nil {
				return types.AppendInt64(dst, millis), true
			}
		}
	}
	return dst, false
}

// shortFraction reads digits with or without a point and a minus. Those digits and their power of ten are exact as
// doubles, so their quotient is rounded correctly.
func shortFraction(text string) (float64, bool) {
	const exactDigits = 15
	whole, fraction, pointed := strings.Cut(strings.TrimPrefix(text, "-"), ".")
	if len(text) > exactDigits || whole == "" || pointed && fraction == "" {
		return 0, false
	}
	var n int64
	for _, part := range [...]string{whole, fraction} {
		for i := range len(part) {
			if part[i]-'0' > 9 {
				return 0, false
			}
			n = 10*n + int64(part[i]-'0')
		}
	}
	f := float64(n) / math.Pow10(len(fraction))
	if text[0] == '-' {
		f = -f
	}
	return f, true
}

// smallInteger reads at most so many digits, with or without a minus. REQUIRES: digits is at most 19.
func smallInteger(text string, digits int) (n int64, ok bool) {
	sign := int64(1)
	if text[0] == '-' {
		sign, text = -1, text[1:]
	}
	if text == "" || len(text) > digits {
		return 0, false
	}
	for i := range len(text) {
		digit := text[i] - '0'
		if digit > 9 {
			return 0, false
		}
		n = 10*n + int64(digit)
	}
	return sign * n, n >= 0 // Nineteen digits wrap around at most once.
}
