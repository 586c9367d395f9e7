package formats

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/nodedb/nodedb/vnodes/base/fault"
)

const decimalAdvice = "pass --decimal . or --decimal , to choose"

// numberEvidence is what a column's numbers say about their decimal separator and their currency.
type numberEvidence struct {
	points, commas examples // numbers that are valid with only that decimal separator
	either         examples // numbers that are valid with both, and differ: 1.459 and 1,250
	dotted         int      // those of either that have a point
	currency       string   // the first sign beside a number
	currencies     bool     // another sign follows, so that the amounts cannot be compared
}

// add looks at a value, and reports whether it is a number.
func (n *numberEvidence) add(e Example) bool {
	text, currency := e.Text, ""
	switch at := strings.IndexByte(text, '.'); {
	case !isPlain(text):
		text, currency = cutCurrency(text)
	case !fault.PlainNumbers.Take():
	case at < 0:
		return true
	case at > 0 && len(text)-at != len(".000"): // the usual fraction, without the cost of what follows
		n.points.add(e)
		return true
	}
	point, okPoint := number(text, '.')
	comma, okComma := number(text, ',')
	switch {
	case !okPoint && !okComma:
		return false
	case !okComma:
		n.points.add(e)
	case !okPoint:
		n.commas.add(e)
	case point != comma:
		n.either.add(e)
		n.dotted += strings.Count(text, ".")
	}
	n.currency = cmp.Or(n.currency, strings.Clone(currency))
	n.currencies = n.currencies || currency != "" && currency != n.currency
	return true
}

// marks are the decimal separators that the numbers of a file prove. One program usually wrote them all.
type marks struct{ point, comma bool }

func (m *marks) add(n *numberEvidence) {
	m.point, m.comma = m.point || n.points.n > 0, m.comma || n.commas.n > 0
}

// decide returns the decimal separator that a column's numbers prove, or else those of the file. Without a proof, a
// file has points unless its delimiter is a semicolon. That is assumed only for a fraction with a point, as programs
// write it, and for thousands in a column of integers. The separator is 0 without a doubt if no number needs one.
func (n *numberEvidence) decide(file marks, delimiter byte, integer bool) (decimal byte, assumed bool, doubt string) {
	switch {
	case n.points.n > 0 && n.commas.n > 0:
		return 0, false, fmt.Sprintf("%s has a decimal point and %s a decimal comma: %s", n.points.first[0], n.commas.first[0], decimalAdvice)
	case n.points.n > 0:
		return '.', false, ""
	case n.commas.n > 0:
		return ',', false, ""
	case file.point && !file.comma:
		return '.', false, ""
	case file.comma && !file.point && (delimiter == ';' || n.dotted == 0):
		return ',', false, ""
	case n.either.n == 0:
		return 0, false, ""
	case file.comma:
	case delimiter != ';' && (n.dotted == n.either.n || integer && n.dotted == 0):
		return '.', true, ""
	case delimiter == ';' && integer && n.dotted == n.either.n:
		return ',', true, ""
	}
	text, _ := cutCurrency(n.either.first[0].Text)
	point, _ := number(text, '.')
	comma, _ := number(text, ',')
	return 0, false, fmt.Sprintf("%s can be %s or %s: %s", &n.either, point, comma, decimalAdvice)
}

// isOpen reports whether rows beyond the sample could change or settle how a column's numbers are read. Once several
// numbers have proved a separator, a later number with the other one is rejected.
func (n *numberEvidence) isOpen(integer bool) bool {
	separated := n.points.n+n.commas.n+n.either.n > 0
	return max(n.points.n, n.commas.n) < 2 && (separated || !integer)
}
