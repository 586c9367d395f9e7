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

// marks has, for each decimal separator, the most numbers of one column that prove it. One program usually wrote all
// numbers of a file.
type marks struct{ point, comma int }

func (m *marks) add(n *numberEvidence) {
	m.point, m.comma = max(m.point, n.points.n), max(m.comma, n.commas.n)
}

// only returns the separator that has proofs while the other has none, or 0.
func (m marks) only() byte {
	switch {
	case m.point > 0 && m.comma == 0:
		return '.'
	case m.comma > 0 && m.point == 0:
		return ','
	}
	return 0
}

// usual returns the separator that the ambiguous numbers have if nothing proves one, or 0. A file has points unless
// its delimiter is a semicolon. That suffices for fractions with a point, and for thousands in a column of integers.
func (n *numberEvidence) usual(delimiter byte, integer bool) byte {
	switch {
	case delimiter != ';' && (n.dotted == n.either.n || integer && n.dotted == 0):
		return '.'
	case delimiter == ';' && integer && n.dotted == n.either.n:
		return ','
	}
	return 0
}

// decide returns the decimal separator that a column's numbers prove, or else those of the file, or else the usual one.
// A single number overrules neither the file nor the usual separator, so that one more row cannot change the others.
// The separator is 0 without a doubt if no number needs one.
func (n *numberEvidence) decide(file marks, delimiter byte, integer bool) (decimal byte, assumed bool, doubt string) {
	own, shared, usual := marks{n.points.n, n.commas.n}.only(), file.only(), n.usual(delimiter, integer)
	switch {
	case n.points.n > 0 && n.commas.n > 0:
		return 0, false, fmt.Sprintf("%s has a decimal point and %s a decimal comma: %s",
			n.points.first[0], n.commas.first[0], decimalAdvice)
	case n.either.n == 0, n.isProved():
		return cmp.Or(own, shared), false, ""
	case file == marks{} && usual != 0:
		return usual, true, ""
	case shared != 0 && (usual == shared || usual == 0 || file.point > 1 || file.comma > 1+n.dotted):
		return shared, false, ""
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
	return !n.isProved() && (separated || !integer)
}

// isProved reports whether several numbers prove a separator. Commas must also outnumber the numbers such as 1.459,
// which they turn into thousands.
func (n *numberEvidence) isProved() bool { return n.points.n > 1 || n.commas.n > 1+n.dotted }
