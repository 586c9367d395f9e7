package numformat

import (
	"strings"
	"unicode/utf8"

	"github.com/nodedb/nodedb/query/postgres/sqlstate"
)

// reader is a text that is being read by a template.
type reader struct {
	*Template
	rest     string
	sign     string // "" until one is read
	number   []byte
	digits   int
	decimals int
	pointed  bool
}

// Scan returns the number in a text. The caller divides it for Shift. Scan skips what does not match the template.
func (t *Template) Scan(text string) (string, error) {
	if t.Scientific || t.Roman {
		return "", sqlstate.Errorf(sqlstate.FeatureNotSupported, `"EEEE" and "RN" are not supported for input`)
	}
	r := &reader{Template: t, rest: text}
	for _, e := range t.elements {
		if r.rest != "" {
			r.element(e)
		}
	}
	if r.digits == 0 {
		return "", sqlstate.Errorf(sqlstate.InvalidTextRepresentation, "invalid input syntax for type numeric: %.100q", text)
	}
	if whole, _, _ := strings.Cut(string(r.number), "."); len(strings.TrimLeft(whole, "0")) > t.Whole {
		return "", sqlstate.Errorf(sqlstate.NumericValueOutOfRange, "numeric field overflow: %.100q has more digits than its format", text)
	}
	return strings.TrimPrefix(r.sign, "+") + strings.TrimSuffix(string(r.number), "."), nil
}

func (r *reader) element(e element) {
	switch e.pattern {
	case "":
		r.skip()
	case "9", "0", ".", "D":
		r.place(e.isDigit())
		r.rest = r.rest[min(1, len(r.rest)):]
	case ",", "G":
		if !r.fill {
			r.rest = strings.TrimPrefix(r.rest, ",")
		}
	case "L":
		r.skipText(1)
	case "TH":
		if !r.point {
			r.skipText(2)
		}
	case "MI", "PL", "SG":
		if c := r.rest[:1]; c == "-" && e.pattern != "PL" || c == "+" && e.pattern != "MI" {
			r.sign, r.rest = c, r.rest[1:]
		} else {
			r.skipText(1)
		}
	}
}

func (r *reader) skip() {
	_, size := utf8.DecodeRuneInString(r.rest)
	r.rest = r.rest[size:]
}

// skipText skips up to n characters that cannot be part of a number.
func (r *reader) skipText(n int) {
	for ; n > 0 && r.rest != "" && !strings.Contains("0123456789.,+-", r.rest[:1]); n-- {
		r.skip()
	}
}

func isSign(s string) bool { return s != "" && (s[0] == '+' || s[0] == '-') }

// place reads a digit or the point, with a sign before or after it. It leaves the last byte that it used in rest.
func (r *reader) place(isDigit bool) {
	r.rest = strings.TrimPrefix(r.rest, " ")
	if r.sign == "" && isDigit && r.digits == 0 {
		if isSign(r.rest) {
			r.sign, r.rest = r.rest[:1], r.rest[1:]
		} else if r.brackets && strings.HasPrefix(r.rest, "<") {
			r.sign, r.rest = "-", r.rest[1:]
		}
	}
	read := true
	switch {
	case r.rest == "":
		return
	case r.rest[0] >= '0' && r.rest[0] <= '9':
		if r.pointed && r.decimals == r.Fraction {
			return
		}
		if r.number, r.digits = append(r.number, r.rest[0]), r.digits+1; r.pointed {
			r.decimals++
		}
	case r.point && !r.pointed && r.rest[0] == '.':
		r.number, r.pointed = append(r.number, '.'), true
	default:
		read = false
	}
	switch {
	case r.sign != "" || r.digits == 0:
	case r.anchored && read && isSign(r.rest[1:]):
		r.sign, r.rest = r.rest[1:2], r.rest[1:]
	case !read && (r.plus || r.minus) && isSign(r.rest):
		r.sign = r.rest[:1]
	}
}
