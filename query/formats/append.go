package formats

import (
	"unicode/utf8"

	"github.com/nodedb/nodedb/vnodes/types"
)

// AppendPlain appends what Parse would give for the values that most files consist of, texts and small integers, without an allocation of their own.
// For anything else, nulls and mistakes too, ok is false: ask Parse.
func (r *Reading) AppendPlain(dst []byte, text string, quoted bool) (_ []byte, ok bool) {
	if text == "" || r.null != nil && text == *r.null {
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
		if n, ok := smallInteger(text, 18); ok {
			return types.AppendInt64(dst, n), true
		}
	}
	return dst, false
}

// smallInteger reads at most so many digits, with or without a minus.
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
	return sign * n, true
}
