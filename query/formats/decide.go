package formats

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/vnodes/types"
)

// Decide tells how each column is read. It is an error, that names two rows and the option which decides, where values allow two readings.
func (s *Study) Decide(f *File) ([]Reading, error) {
	if units, doubted := s.units(f); units {
		f.skip, f.unitsLine, f.unitsDoubted = s.first.Line, s.first.Line, doubted
		if !doubted {
			f.note("line %d contains units and was skipped: %s; to read it as data, pass --header with the header's "+
				"line number", s.first.Line, clip(s.first.Raw))
		}
	} else if s.first != nil {
		s.add(s.first, s.bind)
	}
	s.first, s.rows = nil, max(s.rows, 1) // No later row is held back as one of units.
	var doubts []string
	all := make([]Reading, len(s.columns))
	decimal := s.decimal()
	for i := range s.columns {
		var doubt string
		if all[i], doubt = s.reading(f, &s.columns[i], decimal); doubt != "" {
			doubts = append(doubts, s.columns[i].Name+": "+doubt)
		}
	}
	if len(doubts) > 0 {
		return nil, fmt.Errorf("%w: %s", ErrDoubt, strings.Join(doubts, "\n"))
	}
	if f.strict && !s.plain && s.given.Null == nil {
		f.note(`every field is in quotes, so "" is read as null`)
	}
	return all, nil
}

// reading decides how one column is read. decimal is the whole file's decimal separator, or 0.
func (s *Study) reading(f *File, c *evidence, decimal byte) (r Reading, doubt string) {
	r = Reading{Type: c.Type, null: s.given.Null, words: f.sheet == nil, strict: f.strict && !s.plain}
	switch {
	case c.Type.IsText() && r.words:
		doubt = s.nulls(c)
	case isNumber(c.Type):
		r.Decimal, doubt = s.number(c, decimal, f.dialect.Delimiter)
		if len(c.units) == 1 {
			r.Unit = slices.Collect(maps.Keys(c.units))[0]
			f.note("%s: the unit %s next to the numbers is dropped", c.Name, r.Unit)
		}
	case c.Type.Kind == types.Date, c.Type.Kind == types.Timestamp:
		doubt = s.date(f, c, &r)
	}
	return r, doubt
}

// nulls doubts NA among short codes: it may be Namibia.
func (s *Study) nulls(c *evidence) string {
	if s.missing || len(c.nulls) == 0 || c.texts || !c.codes || s.given.Null != nil {
		return ""
	}
	return fmt.Sprintf("%s may be a code like the other values, or mean null: pass --null NA to read it as "+
		"null, or --null '' to keep it", c.nulls[0])
}

// decimal finds the decimal sign that the whole file has, or 0.
func (s *Study) decimal() byte {
	points, commas := false, false
	for i := range s.columns {
		points = points || len(s.columns[i].points) > 0
		commas = commas || len(s.columns[i].commas) > 0
	}
	switch {
	case points && !commas:
		return '.'
	case commas && !points:
		return ','
	}
	return 0
}

func (s *Study) number(c *evidence, file, delimiter byte) (decimal byte, doubt string) {
	switch {
	case s.given.Decimal != 0:
		return s.given.Decimal, ""
	case len(c.points) > 0 && len(c.commas) > 0:
		return 0, fmt.Sprintf("%s has a decimal point and %s a decimal comma: pass --decimal . or --decimal , to choose",
			c.points[0], c.commas[0])
	case len(c.points) > 0:
		return '.', ""
	case len(c.commas) > 0:
		return ',', ""
	case file != 0:
		return file, ""
	case len(c.either) == 0:
		return 0, ""
	}
	grouped := slices.ContainsFunc(c.either, func(e Example) bool { return strings.IndexByte(e.Text, ',') >= 0 })
	if !grouped && delimiter != ';' {
		return '.', "" // as programs write
	}
	point, _ := numberAs(c.Type, c.either[0].Text, '.')
	comma, _ := numberAs(c.Type, c.either[0].Text, ',')
	return 0, fmt.Sprintf("%s can be %s or %s: pass --decimal . or --decimal , to choose", examples(c.either), point, comma)
}

func (s *Study) date(f *File, c *evidence, r *Reading) (doubt string) {
	given := s.given.Dates[c.Name]
	if given == "" {
		given = s.given.Dates[""]
	}
	if slices.Contains(orders, Order(given)) {
		r.Order = Order(given)
	} else if doubt = c.decideOrder(r); doubt != "" {
		return doubt
	}
	if slices.Contains(counts, Count(given)) {
		r.Count = Count(given)
		return ""
	}
	if c.numbers.n == 0 {
		return ""
	}
	first := c.numbers.some[0]
	if r.Count = c.numbers.count(c.Type.Kind == types.Date); r.Count == "" {
		return fmt.Sprintf("%s are numbers, and their time unit is unknown: pass --dates with one of %s",
			examples(c.numbers.some), joined(counts))
	}
	if t, ok := r.Count.at(first.Text); ok && r.Count != Digits && r.Count != Raw {
		f.note("%s is read as %s: %s is %s; pass --dates to override this",
			c.Name, r.Count, first.Text, t.Format("2006-01-02 15:04:05"))
	}
	return ""
}

func (c *evidence) decideOrder(r *Reading) (doubt string) {
	var found []Order
	for _, o := range orders {
		if len(c.order[o]) > 0 {
			found = append(found, o)
		}
	}
	switch {
	case len(found) == 1:
		r.Order = found[0]
	case len(found) > 1:
		return fmt.Sprintf("%s is a date in the order %s and %s in the order %s: pass --dates %s or --dates %s to choose",
			c.order[found[0]][0], found[0], c.order[found[1]][0], found[1], found[0], found[1])
	case len(c.open) == 0:
	case c.dots:
		r.Order = DMY
	default:
		return fmt.Sprintf("%s may have the day or the month first: pass --dates dmy or --dates mdy to choose", examples(c.open))
	}
	return ""
}

func examples(all []Example) string {
	texts := make([]string, len(all))
	for i, e := range all {
		texts[i] = e.String()
	}
	return strings.Join(texts, " and ")
}
