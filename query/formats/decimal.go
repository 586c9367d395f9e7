package formats

import (
	"fmt"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/types"
)

// numberEvidence is what a column's numbers say about their decimal separator and their unit.
type numberEvidence struct {
	points, commas votes // numbers that are valid with only that decimal separator
	either         votes // numbers that are valid with both, and differ: 1.459 and 1,250
	grouped        votes // those of either that have a comma
	units          map[string]int
}

// add looks at a value for a column of a type, and reports whether it is a number.
func (n *numberEvidence) add(t *types.Type, e Example) bool {
	text, unit := e.Text, ""
	switch at := strings.IndexByte(text, '.'); {
	case !isPlain(text):
		text, unit = cutUnit(text)
	case !fault.PlainNumbers.Take():
	case at < 0:
		return true
	case at > 0 && len(text)-at != len(".000") && !isInteger(t): // the usual fraction, without the cost of what follows
		n.points.add(e)
		return true
	}
	point, okPoint := numberAs(t, text, '.')
	comma, okComma := numberAs(t, text, ',')
	switch {
	case !okPoint && !okComma:
		return false
	case !okComma:
		n.points.add(e)
	case !okPoint:
		n.commas.add(e)
	case point != comma:
		if n.either.add(e); strings.IndexByte(text, ',') >= 0 {
			n.grouped.add(e)
		}
	}
	if unit != "" {
		if n.units == nil {
			n.units = map[string]int{}
		}
		n.units[strings.Clone(unit)]++
	}
	return true
}

// unit returns the unit that stands beside the bulk of the numbers that have one, or "".
func (n *numberEvidence) unit() string {
	all := 0
	for _, count := range n.units {
		all += count
	}
	for unit, count := range n.units {
		if isBulk(count, all-count) {
			return unit
		}
	}
	return ""
}

// support is how strongly columns speak for each decimal separator. One program usually wrote all of a file's numbers.
type support struct{ point, comma weight }

// add counts a column that has so many numbers, in a file of so many rows.
func (s *support) add(n *numberEvidence, numbers, rows int) {
	weigh := func(v *votes) weight {
		if rows == 1 && v.n == 1 { // the only row is no outlier
			return strong
		}
		return v.among(numbers)
	}
	s.point, s.comma = max(s.point, weigh(&n.points)), max(s.comma, weigh(&n.commas))
}

// supportBeside returns what all columns but one say.
func (s *Study) supportBeside(c *evidence) (others support) {
	for i := range s.columns {
		if other := &s.columns[i]; other != c {
			others.add(&other.numbers, other.readable, s.rows)
		}
	}
	return others
}

// ownDecimal returns the decimal separator that a column proves by itself, or 0.
func (n *numberEvidence) ownDecimal() byte {
	proves := func(v, against *votes) bool {
		return isBulk(v.n, against.n) && (n.either.n == 0 || v.among(n.separated()) == strong)
	}
	switch {
	case proves(&n.points, &n.commas):
		return '.'
	case proves(&n.commas, &n.points):
		return ','
	}
	return 0
}

// separated counts the numbers whose value depends on the decimal separator.
func (n *numberEvidence) separated() int { return n.points.n + n.commas.n + n.either.n }

// sharedDecimal returns the separator of a column that doesn't prove its own: the one that has support while the other
// has none. It is 0 if there is none.
func (n *numberEvidence) sharedDecimal(others support, delimiter byte) byte {
	point, comma := n.points.among(n.separated()), n.commas.among(n.separated())
	// Programs write decimal points. They choose semicolons where the comma is the decimal separator.
	usual := delimiter != ';' && n.either.n > 0 && n.grouped.isRare(n.either.n)
	forPoint := usual || point > negligible || others.point >= several || others.point == single && delimiter != ';'
	forComma := others.comma == strong || !usual && max(comma, others.comma) >= several ||
		comma == single && delimiter == ';'
	switch {
	case forPoint && max(comma, others.comma) == negligible:
		return '.'
	case forComma && max(point, others.point) == negligible:
		return ','
	}
	return 0
}

// decimal decides a column's decimal separator. It is 0 without a doubt if the column's numbers need none.
func (s *Study) decimal(c *evidence, delimiter byte) (decimal byte, doubt string) {
	n := &c.numbers
	if s.given.Decimal != 0 {
		return s.given.Decimal, ""
	}
	if decimal = n.ownDecimal(); decimal == 0 {
		decimal = n.sharedDecimal(s.supportBeside(c), delimiter)
	}
	const advice = "pass --decimal . or --decimal , to choose"
	switch {
	case decimal != 0 || n.separated() == 0:
		return decimal, ""
	case n.points.n > 0 && n.commas.n > 0:
		return 0, fmt.Sprintf("%s has a decimal point and %s a decimal comma: %s", n.points.first[0], n.commas.first[0], advice)
	}
	point, comma := n.readings(c.Type)
	return 0, fmt.Sprintf("%s can be %s or %s: %s", n.either.examples(), point, comma, advice)
}

// readings returns both values of the first ambiguous number.
func (n *numberEvidence) readings(t *types.Type) (point, comma string) {
	text, _ := cutUnit(n.either.first[0].Text)
	point, _ = numberAs(t, text, '.')
	comma, _ = numberAs(t, text, ',')
	return point, comma
}

// noteDecimal reports ambiguous numbers that are read with a decimal comma because of other columns, or with either
// separator although some value of the file has the other one.
func (s *Study) noteDecimal(f *File, c *evidence, decimal byte) {
	n := &c.numbers
	if s.given.Decimal != 0 || decimal == 0 || n.either.n == 0 || n.ownDecimal() != 0 {
		return
	}
	value, comma := n.readings(c.Type)
	if decimal == ',' {
		value = comma
	} else if !slices.ContainsFunc(s.columns, func(c evidence) bool { return c.numbers.commas.n > 0 }) {
		return
	}
	f.note("%s: %s is read as %s; pass --decimal to override this", c.Name, n.either.first[0], value)
}

// isDecimalOpen reports whether rows beyond the sample could change or settle how a column's numbers are read.
func (s *Study) isDecimalOpen(c *evidence) bool {
	n := &c.numbers
	proved := n.ownDecimal() != 0 && max(n.points.n, n.commas.n) > 1
	return s.given.Decimal == 0 && isNumber(c.Type) && !proved && (n.separated() > 0 || !isInteger(c.Type))
}
