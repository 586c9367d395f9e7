package formats

import (
	"math/big"
	"strings"
	"unicode/utf8"

	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/types"
)

// grouping are the characters between thousands, beside the point or comma that isn't the decimal one.
const grouping = " \u00a0\u202f\u2009'’"

// number writes a number as programs do, given its decimal point: without signs between thousands, 1.234,5 as 1234.5.
func number(s string, decimal byte) (string, bool) {
	if isPlain(s) && (decimal == '.' || strings.IndexByte(s, '.') < 0) && fault.PlainNumbers.Take() {
		return s, true
	}
	s, negative := sign(s)
	out := make([]byte, 0, len(s)+1)
	if negative {
		out = append(out, '-')
	}
	exponent := ""
	if i := strings.IndexAny(s, "eE"); i > 0 {
		s, exponent = s[:i], s[i:]
		if !isPlain(exponent[1:]) || strings.IndexByte(exponent, '.') >= 0 {
			return "", false
		}
	}
	whole, fraction, _ := strings.Cut(s, string(decimal))
	if strings.Trim(fraction, "0123456789") != "" || whole == "" && fraction == "" {
		return "", false
	}
	digits, ok := ungroup(whole, decimal)
	if !ok {
		return "", false
	}
	if digits == "" {
		digits = "0"
	}
	out = append(out, digits...)
	if fraction != "" {
		out = append(append(out, '.'), fraction...)
	}
	return string(append(out, exponent...)), true
}

// sign takes the sign off a number: before it, behind it as in SAP, or brackets as in accounting.
func sign(s string) (rest string, negative bool) {
	s = strings.Replace(s, "−", "-", 1)
	n := len(s)
	switch {
	case n < 2:
	case s[0] == '-' || s[0] == '+':
		return strings.TrimLeft(s[1:], " "), s[0] == '-'
	case s[n-1] == '-' && s[n-2] >= '0' && s[n-2] <= '9':
		return s[:n-1], true
	case s[0] == '(' && s[n-1] == ')':
		return s[1 : n-1], true
	}
	return s, false
}

// currencySigns may stand beside numbers. Any other unit may be part of a code, or differ from the column's unit.
const currencySigns = "$€£¥₹₽₩₺"

// cutCurrency takes a currency sign off either end of a number.
func cutCurrency(s string) (number, currency string) {
	if r, n := utf8.DecodeRuneInString(s); strings.ContainsRune(currencySigns, r) {
		return strings.TrimSpace(s[n:]), s[:n]
	}
	if r, n := utf8.DecodeLastRuneInString(s); strings.ContainsRune(currencySigns, r) {
		return strings.TrimSpace(s[:len(s)-n]), s[len(s)-n:]
	}
	return s, ""
}

// isPlain says whether a text has digits, and besides them at most a sign and one point: what needs no second look.
func isPlain(s string) bool {
	digit, point := false, false
	for i := 0; i < len(s); i++ {
		switch c := s[i]; {
		case c >= '0' && c <= '9':
			digit = true
		case i == 0 && (c == '-' || c == '+'):
		case c == '.' && !point:
			point = true
		default:
			return false
		}
	}
	return digit
}

// ungroup joins the digits between which one and the same sign stands after every third one from the right, or, as in India, every second one
// before these.
func ungroup(s string, decimal byte) (string, bool) {
	if strings.Trim(s, "0123456789") == "" {
		return s, true
	}
	i := strings.IndexFunc(s, func(r rune) bool { return r < '0' || r > '9' })
	r, n := utf8.DecodeRuneInString(s[i:])
	if r != ',' && r != '.' && !strings.ContainsRune(grouping, r) || r == rune(decimal) {
		return "", false
	}
	groups := strings.Split(s, s[i:i+n])
	first, last := groups[0], len(groups)-1
	if len(first) == 0 || len(first) > 3 || first[0] == '0' || len(groups[last]) != 3 {
		return "", false
	}
	for _, g := range groups[1:] {
		indian := r == ',' && len(g) == 2 && len(first) < 3
		if strings.Trim(g, "0123456789") != "" || len(g) != 3 && !indian {
			return "", false
		}
	}
	return strings.Join(groups, ""), true
}

// maxWhole bounds the digits of an integer that is written with an exponent.
const maxWhole = 100

// Whole writes a number that has no fraction but zeros as an integer: 12.0, 1.2e1.
func Whole(s string) (string, bool) {
	if !strings.ContainsAny(s, ".eE") {
		return s, true
	}
	d, err := types.ParseDecimal(s)
	if err != nil || d.Scale > maxWhole || d.Scale < -maxWhole {
		return "", false
	}
	power := new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(max(d.Scale, -d.Scale))), nil)
	if d.Scale <= 0 {
		return power.Mul(power, d.Unscaled).String(), true
	}
	q, r := new(big.Int).QuoRem(d.Unscaled, power, new(big.Int))
	return q.String(), r.Sign() == 0
}

// numberAs reads a number for a type: what number gives, and a whole one where the type wants that.
func numberAs(t *types.Type, s string, decimal byte) (string, bool) {
	n, ok := number(s, decimal)
	switch {
	case ok && isInteger(t):
		return Whole(n)
	case !ok && t.Kind != types.Decimal && !isInteger(t) && strings.EqualFold(strings.TrimLeft(s, "+-"), "inf"):
		return s[:len(s)-3] + "Infinity", true
	}
	return n, ok
}

func isInteger(t *types.Type) bool {
	switch t.Kind {
	case types.Int, types.Bigint, types.Smallint, types.Tinyint, types.Varint, types.Counter:
		return true
	}
	return false
}

func isNumber(t *types.Type) bool {
	return isInteger(t) || t.Kind == types.Decimal || t.Kind == types.Double || t.Kind == types.Float
}

// booleans as people and spreadsheets write them.
var booleans = map[string]bool{"true": true, "t": true, "yes": true, "y": true, "1": true, "on": true, "1.0": true, "wahr": true, "ja": true, "vrai": true, "oui": true,
	"verdadero": true, "sí": true, "si": true, "vero": true, "sim": true, "verdadeiro": true, "waar": true,
	"false": false, "f": false, "no": false, "n": false, "0": false, "off": false, "0.0": false, "falsch": false, "nein": false, "faux": false, "non": false,
	"falso": false, "não": false, "onwaar": false, "nee": false}
