package formats

import (
	"math"
	"regexp"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/vnodes/types"
)

const (
	doubleDigits   = 15  // that a double keeps
	doubleExponent = 290 // up to which it keeps them, wherever the point is
)

// numberGuess finds the type of a column whose values look like numbers. Its pairs are for the reading with a decimal
// point, and with a decimal comma.
type numberGuess struct {
	numberEvidence
	fraction  [2]bool
	digits    [2]int    // of the longest number
	exact     bool      // a double would change a number: it has cents that end in a zero, or a huge exponent
	nonFinite bool      // a value is NaN or infinite
	amounts   bool      // a number has a fraction, thousands or a currency
	codes     bool      // a value is a number only among amounts: (1), 5-, 1E-5
	largest   [2]uint64 // of the integers; a negative one counts as its complement
	listless  bool      // the commas separate no lists of integers: see shareDecimal
	file      marks     // what the file's numbers prove, if they are no lists
	delimiter byte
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
	bare, _ := cutCurrency(text)
	if bare == "" || bare[0] == '+' || strings.Contains(bare, " ") {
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
	commas := n.commas.n
	if !n.numberEvidence.add(Example{Text: text}) || n.currencies {
		return false
	}
	n.listless = n.listless || n.commas.n > commas && !integerPair.MatchString(text)
	n.amounts = n.amounts || separated || bare != text
	n.codes = n.codes || negative && (bare[0] == '(' || strings.HasSuffix(bare, "-"))
	n.measure(mantissa, negative)
	return true
}

// integerPair matches what may be a number with a decimal comma, or two integers.
var integerPair = regexp.MustCompile(`^\d+,(0|[1-9]\d*)$`)

// mayBeLists reports whether nothing shows that the column's commas are decimal separators.
func (n *numberGuess) mayBeLists(given byte) bool {
	return given == 0 && n.commas.n > 0 && !n.listless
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

func (n *numberGuess) measure(mantissa string, negative bool) {
	for i, decimal := range []byte{'.', ','} {
		plain, ok := number(mantissa, decimal)
		if !ok {
			continue
		}
		digits, fraction, point := strings.Cut(plain, ".")
		if len(digits) > 9 { // Shorter ones fit an int.
			size, _ := strconv.ParseUint(digits, 10, 64) // the largest uint64 if it is out of range
			if negative && size > 0 {
				size--
			}
			n.largest[i] = max(n.largest[i], size)
		}
		n.fraction[i] = n.fraction[i] || point
		n.digits[i] = max(n.digits[i], len(digits)+len(fraction))
		n.exact = n.exact || len(fraction) > 1 && fraction[len(fraction)-1] == '0'
	}
}

func (n *numberGuess) hasFractions() bool { return n.fraction != [2]bool{} }

// columnType gives money and long numbers a decimal, since a double rounds.
func (n *numberGuess) columnType(given byte) *types.Type {
	decimal, _, doubt := n.decide(n.file, n.delimiter, false)
	style, conflict := 0, (n.points.n > 0 || given == '.') && (n.commas.n > 0 || given == ',')
	if given == ',' || given == 0 && decimal == ',' {
		style = 1
	}
	fraction, digits := n.fraction[style], n.digits[style]
	switch {
	case conflict, n.mayBeLists(given), n.codes && !n.amounts,
		n.nonFinite && (digits == 0 || digits > doubleDigits):
		return types.VarcharType
	case n.nonFinite:
		return types.DoubleType
	case given == 0 && doubt != "": // Study.Decide asks, which it might not for an integer.
		return types.DecimalType
	case !fraction && n.largest[style] <= math.MaxInt32:
		return types.IntType
	case !fraction && n.largest[style] <= math.MaxInt64:
		return types.BigintType
	case !fraction:
		return types.VarintType
	case digits > doubleDigits || n.exact:
		return types.DecimalType
	}
	return types.DoubleType
}

// shareDecimal tells each column which decimal separators the file has. Pairs such as 2,4 are numbers if another column
// proves that. They also are where they make up most of a column between semicolons, which programs choose where the
// comma is the decimal separator.
func shareDecimal(columns []*Guess, delimiter byte) {
	var file marks
	for range 2 { // The first round finds the columns that prove their own separator.
		commaFile := file.only() == ','
		for _, g := range columns {
			n := &g.numbers
			n.listless = n.listless || commaFile || delimiter == ';' && g.hasMostlyCommas()
			if g.might&(aNumber|anAddress) == aNumber && (n.commas.n == 0 || n.points.n == 0 && n.listless) {
				file.add(&n.numberEvidence)
			}
		}
	}
	for _, g := range columns {
		g.numbers.file, g.numbers.delimiter = file, delimiter
	}
}

func (g *Guess) hasMostlyCommas() bool { return 2*g.numbers.commas.n >= g.values }
