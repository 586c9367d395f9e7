package formats

import (
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/types"
)

const (
	doubleDigits   = 15  // that a double keeps
	doubleExponent = 290 // up to which it keeps them, wherever the point is
	currencySigns  = "$€£¥₹₽₩₺"
)

// numberGuess finds the type of a column whose values look like numbers. Its pairs are for the reading with a decimal
// point, and with a decimal comma.
type numberGuess struct {
	numberEvidence
	fraction  [2]bool
	digits    [2]int // of the longest number
	exact     bool   // a double would change a number: it has cents that end in a zero, or a huge exponent
	nonFinite bool   // a value is NaN or infinite
	currency  string // the sign beside the numbers
	amounts   bool   // a number has a fraction, thousands or a currency
	codes     bool   // a value is a number only among amounts: (1), 5-, 1E-5
	commaFile bool   // the file's other columns, or else its delimiter, suggest a decimal comma
}

// nonFinites are the ways in which programs write what is not a finite number.
var nonFinites = map[string]bool{"NaN": true, "nan": true, "Infinity": true, "-Infinity": true, "inf": true, "-inf": true,
	"Inf": true, "-Inf": true}

// add looks at a value, and reports whether it is a number and nothing else.
func (n *numberGuess) add(text string) bool {
	if nonFinites[text] {
		n.nonFinite = true
		return true
	}
	bare, ok := n.cutCurrency(text)
	if !ok || bare == "" || bare[0] == '+' || strings.Contains(text, " ") {
		return false
	}
	unsigned, negative := sign(bare)
	mantissa, exponent := unsigned, ""
	if i := strings.IndexAny(unsigned, "eE"); i >= 0 {
		mantissa, exponent = unsigned[:i], unsigned[i+1:]
	}
	separated := strings.ContainsAny(mantissa, ".,")
	if len(mantissa) > 1 && mantissa[0] == '0' && mantissa[1] != '.' && mantissa[1] != ',' {
		return false
	}
	if mantissa != unsigned && !n.addExponent(exponent, separated) {
		return false
	}
	if !n.numberEvidence.add(types.DecimalType, Example{Text: text}) {
		return false
	}
	n.amounts = n.amounts || separated || bare != text
	n.codes = n.codes || negative && (bare[0] == '(' || strings.HasSuffix(bare, "-"))
	n.measure(mantissa)
	return true
}

// cutCurrency takes a currency sign off a number. Any other unit may be part of a code, and a second currency would
// make the amounts incomparable.
func (n *numberGuess) cutCurrency(text string) (bare string, ok bool) {
	if isPlain(text) && fault.PlainNumbers.Take() {
		return text, true
	}
	bare, unit := cutUnit(text)
	if unit == "" {
		return text, true
	}
	if n.currency == "" {
		n.currency = unit
	}
	return bare, unit == n.currency && utf8.RuneCountInString(unit) == 1 && strings.Contains(currencySigns, unit)
}

// addExponent accepts 1.5E3 and 1e-05, but not the code 12E4.
func (n *numberGuess) addExponent(text string, separated bool) bool {
	const longest = 4 // digits, so that the number can be written out
	power, err := strconv.Atoi(text)
	if err != nil || len(strings.TrimLeft(text, "+-")) > longest || !separated && text[0] != '-' && text[0] != '+' {
		return false
	}
	n.fraction = [2]bool{true, true}
	n.codes = n.codes || !separated
	n.exact = n.exact || max(power, -power) > doubleExponent
	return true
}

func (n *numberGuess) measure(mantissa string) {
	for i, decimal := range []byte{'.', ','} {
		plain, ok := number(mantissa, decimal)
		if !ok {
			continue
		}
		digits, fraction, point := strings.Cut(plain, ".")
		n.fraction[i] = n.fraction[i] || point
		n.digits[i] = max(n.digits[i], len(digits)+len(fraction))
		n.exact = n.exact || len(fraction) > 1 && fraction[len(fraction)-1] == '0'
	}
}

func (n *numberGuess) hasFractions() bool { return n.fraction != [2]bool{} }

// columnType gives money and long numbers a decimal, since a double rounds.
func (n *numberGuess) columnType(given byte) *types.Type {
	style := 0
	if given == ',' || given == 0 && (n.commas.n > n.points.n || n.points.n == 0 && n.commaFile && n.fraction[1]) {
		style = 1
	}
	fraction, digits := n.fraction[style], n.digits[style]
	switch {
	case n.codes && !n.amounts, n.nonFinite && (digits == 0 || digits > doubleDigits):
		return types.VarcharType
	case n.nonFinite:
		return types.DoubleType
	case !fraction && digits < 10:
		return types.IntType
	case !fraction && digits < 19:
		return types.BigintType
	case !fraction:
		return types.VarintType
	case digits > doubleDigits || n.exact:
		return types.DecimalType
	}
	return types.DoubleType
}

// shareDecimal tells each column whether the file may have decimal commas. There, 1,250 must not make an integer
// column, which would read it as 1250 without a question. Elsewhere, a rare 1,2 among integers may be a list.
func shareDecimal(columns []*Guess, rows int, delimiter byte) {
	var all support
	for _, g := range columns {
		if g.might&aNumber != 0 {
			all.add(&g.numbers.numberEvidence, g.values, rows)
		}
	}
	commaFile := all.point < strong && (all.comma > negligible || delimiter == ';')
	for _, g := range columns {
		n := &g.numbers
		n.commaFile = commaFile
		rare := n.commas.n > 0 && n.commas.n == n.separated() && n.commas.among(g.values) == negligible
		if rare && !commaFile && g.given.Decimal == 0 {
			g.might &^= aNumber
		}
	}
}
