package formats

import (
	"cmp"
	"fmt"
	"strings"
	"time"
)

// Decide tells how each column is read. It is an error, that names two rows and the option which decides, where values allow two readings.
func (s *Study) Decide(f *File) ([]Reading, error) {
	for _, name := range s.unknown {
		f.note("--dates names %s, which is no column of this load", clip(name))
	}
	if f.o.Rejects != nil {
		s.given.Null = cmp.Or(s.given.Null, f.o.Rejects.Null)
	}
	f.decided = Conventions{Null: s.given.Null, QuotesAll: f.strict && !s.plain, Columns: map[string]Spelling{}}
	var doubts []string
	all, file := make([]Reading, len(s.columns)), s.marks()
	for i := range s.columns {
		c := &s.columns[i]
		spelling, doubt := s.spelling(f, c, file)
		all[i] = Reading{Type: c.Type, Spelling: spelling, null: s.given.Null, words: f.nullTexts(), strict: f.decided.QuotesAll}
		if doubt != "" {
			doubts = append(doubts, c.Name+": "+doubt)
		} else if spelling != (Spelling{}) {
			f.decided.Columns[c.Name] = spelling
		}
		c.proved = c.numbers.isProved()
		c.note(f, &all[i])
	}
	if len(doubts) > 0 {
		return nil, fmt.Errorf("%w: %s", ErrDoubt, strings.Join(doubts, "\n"))
	}
	if f.decided.QuotesAll && s.given.Null == nil {
		f.note(`every field is in quotes, so "" is read as null`)
	}
	return all, nil
}

// nullTexts returns what means null in a column of text, outside quotes.
func (f *File) nullTexts() map[string]bool {
	switch {
	case f.isSheet():
		return nil
	case f.quotesTexts:
		return textNulls
	}
	return escapedNull
}

func (s *Study) marks() (file marks) {
	for i := range s.columns {
		file.add(&s.columns[i].numbers)
	}
	return file
}

// spelling decides how one column is written: as the user says, or as in the file that the rows were rejected from,
// or as its values show.
func (s *Study) spelling(f *File, c *evidence, file marks) (p Spelling, doubt string) {
	if f.o.Rejects != nil {
		p = f.o.Rejects.Columns[c.Name]
	}
	switch {
	case isNumber(c.Type):
		if !c.numbers.currencies {
			p.Currency = cmp.Or(p.Currency, c.numbers.currency)
		}
		if p.Decimal = cmp.Or(s.given.Decimal, p.Decimal); p.Decimal == 0 {
			p.Decimal, p.Assumed, doubt = c.numbers.decide(file, f.dialect.Delimiter, isInteger(c.Type))
		}
	case isDate(c.Type):
		p.Order, p.Count = cmp.Or(c.given.Order, p.Order), cmp.Or(c.given.Count, p.Count)
		p.FromYear = cmp.Or(c.given.FromYear, p.FromYear)
		if p.Order == "" {
			p.Order, p.Assumed, doubt = c.order.decide()
		}
		if p.Count == "" && doubt == "" {
			p.Count, doubt = c.counts.decide()
		}
		if p.FromYear == 0 && doubt == "" && c.order.short.n > 0 {
			doubt = fmt.Sprintf("%s may be in either century: %s", &c.order.short, centuryAdvice(p.Order))
		}
	}
	return p, doubt
}

// note reports what was concluded about a column.
func (c *evidence) note(f *File, r *Reading) {
	if r.Currency != "" {
		f.note("%s: the sign %s next to the numbers is dropped", c.Name, r.Currency)
	}
	if c.nulls.n > 0 && r.null == nil && !f.quotesTexts && !f.isSheet() {
		f.note("%s: %s is kept as text; --null %s reads it as null", c.Name, c.nulls.first[0], c.nulls.first[0].Text)
	}
	if r.Count == "" || r.Count == c.given.Count || r.Count == Digits || r.Count == Raw || c.counts.all.n == 0 {
		return
	}
	first := c.counts.all.first[0].Text
	if t, ok := r.Count.at(first); ok {
		f.note("%s is read as %s: %s is %s; pass --dates to override this", c.Name, r.Count, first, t.Format(time.DateTime))
	}
}

// contradiction is the error for a reading of the sample that later rows disprove. The advice names the flag.
func contradiction(advice string) error {
	return fmt.Errorf("%w: later rows put in doubt how it was read, so any rows that were loaded may have wrong "+
		"values: %s", ErrDoubt, strings.TrimPrefix(advice, ErrDoubt.Error()+": "))
}

// Verify compares the readings that Decide returned with all values that the study has seen since. It fails if values
// with two readings were loaded, and the whole input doesn't bear out the reading that was used.
func (s *Study) Verify(f *File, used []Reading) error {
	file := s.marks()
	for i := range s.columns {
		c, was := &s.columns[i], &used[i]
		now, doubt := s.spelling(f, c, file)
		switch {
		case c.empty && was.strict && s.plain && s.given.Null == nil:
			doubt = `"" was read as null, but not every field is in quotes: pass --null '' to keep empty strings`
		case c.numbers.either.n > 0 && !c.proved && isDisproved(was, now.Decimal):
			doubt = cmp.Or(doubt, fmt.Sprintf("pass --decimal %c for %s", now.Decimal, c.numbers.either.first[0]))
		case c.order.open.n > 0 && was.Order != "" && now.Order != was.Order:
			doubt = cmp.Or(doubt, fmt.Sprintf("pass --dates %s for %s", now.Order, c.order.open.first[0]))
		case was.Count != "" && now.Count != was.Count:
			doubt = cmp.Or(doubt, fmt.Sprintf("pass --dates %s or --dates %s to choose", was.Count, now.Count))
		default:
			c.note(f, was)
			continue
		}
		return contradiction(c.Name + ": " + doubt)
	}
	return nil
}

// isDisproved reports whether ambiguous numbers were loaded with a separator that the whole input doesn't prove.
func isDisproved(was *Reading, now byte) bool {
	if was.Decimal == 0 { // Ambiguous integers were rejected, and other numbers were read with a point.
		return !isInteger(was.Type) && now != '.'
	}
	return now != was.Decimal
}
