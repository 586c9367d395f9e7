package formats

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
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
	s.first, s.decided = nil, true
	for _, name := range s.unknown {
		f.note("--dates names %s, which is no column of this load", clip(name))
	}
	var doubts []string
	all := make([]Reading, len(s.columns))
	for i := range s.columns {
		c := &s.columns[i]
		var doubt string
		if all[i], doubt = s.reading(f, c); doubt != "" {
			doubts = append(doubts, c.Name+": "+doubt)
		} else {
			s.note(f, c, &all[i])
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

// reading decides how one column is read.
func (s *Study) reading(f *File, c *evidence) (r Reading, doubt string) {
	r = Reading{Type: c.Type, null: s.given.Null, words: f.sheet == nil, strict: f.strict && !s.plain}
	switch {
	case c.Type.IsText() && r.words:
		doubt = s.nulls(c)
	case isNumber(c.Type):
		r.Unit = c.numbers.unit()
		r.Decimal, doubt = s.decimal(c, f.dialect.Delimiter)
	case isDate(c.Type):
		var unitDoubt string
		r.Order, doubt = c.decideOrder()
		r.Count, unitDoubt = c.decideCount()
		doubt = cmp.Or(doubt, unitDoubt)
	}
	return r, doubt
}

// nulls doubts NA among short codes: it may be Namibia.
func (s *Study) nulls(c *evidence) string {
	if s.missing || c.nulls.n == 0 || c.texts || !c.codes || s.given.Null != nil {
		return ""
	}
	return fmt.Sprintf("%s may be a code like the other values, or mean null: pass --null NA to read it as "+
		"null, or --null '' to keep it", c.nulls.first[0])
}

func (c *evidence) decideOrder() (order Order, doubt string) {
	if slices.Contains(orders, Order(c.given)) {
		return Order(c.given), ""
	}
	return c.order.decide()
}

func (c *evidence) decideCount() (count Count, doubt string) {
	if slices.Contains(counts, Count(c.given)) {
		return Count(c.given), ""
	}
	if count = c.counts.decide(); count == "" && c.counts.all.n > 0 {
		doubt = fmt.Sprintf("%s are numbers, and their time unit is unknown: pass --dates with one of %s",
			c.counts.all.examples(), joined(counts))
	}
	return count, doubt
}

// note reports what was guessed about a column.
func (s *Study) note(f *File, c *evidence, r *Reading) {
	if r.Unit != "" {
		f.note("%s: the unit %s next to the numbers is dropped", c.Name, r.Unit)
	}
	s.noteDecimal(f, c, r.Decimal)
	if r.Count == "" || r.Count == Count(c.given) {
		return
	}
	const layout = "2006-01-02 15:04:05"
	at := slices.Index(counts, r.Count)
	first := c.counts.fitting[at].first[0]
	if t, ok := r.Count.at(first.Text); ok && r.Count != Digits && r.Count != Raw {
		f.note("%s is read as %s: %s is %s; pass --dates to override this", c.Name, r.Count, first.Text, t.Format(layout))
	}
	// An outlier that is no date at all is rejected.
	for _, e := range c.counts.against[at].first {
		if t, ok := r.Count.at(e.Text); ok {
			f.note("%s: %s is far from the column's other values, and is read like them: as %s", c.Name, e, t.Format(layout))
		}
	}
}
