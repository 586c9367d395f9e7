package formats

import (
	"cmp"
	"fmt"
	"io"
	"strings"
)

// This file checks the guesses that were made from a sample against the rows that follow it.

// contradiction is the error for a guess that later rows disprove. The advice names the flag.
func contradiction(advice string) error {
	return fmt.Errorf("%w: later rows put in doubt how it was read, so any rows that were loaded may have wrong "+
		"values: %s", ErrDoubt, strings.TrimPrefix(advice, ErrDoubt.Error()+": "))
}

// verified returns the next record, unless the file contradicts its dialect.
func (r *Rows) verified() (*Record, error) {
	f := r.file
	rec, err := r.csv.Read()
	if r.sample || err != nil {
		return rec, err
	}
	if f.o.Escape == EscapeAuto && !f.o.backslashes.complete {
		f.o.backslashes.add(r.csv, rec)
	}
	if f.dialect.Quote != '\'' || f.o.Quote != 0 || rec.Line <= r.skip || f.last > 0 && rec.Line > f.last {
		return rec, nil
	}
	for i, s := range rec.Fields {
		enclosed := i+1 == f.quotedColumn && s != "" && !textNulls[s]
		if !rec.Quoted[i] && rec.Line > 1 && (enclosed || strings.HasPrefix(s, `"`)) {
			return nil, contradiction(fmt.Sprintf(`%s is not in single quotes: pass --quote "'" or --quote '"'`,
				Example{rec.Line, s}))
		}
	}
	return rec, nil
}

// verifyEscape returns io.EOF if all rows together prove the escape style that they were read with.
func (r *Rows) verifyEscape() error {
	if r.sample || r.file.o.Escape != EscapeAuto {
		return io.EOF
	}
	style, err := r.file.o.backslashes.style()
	if err != nil {
		return contradiction(err.Error())
	}
	if style != r.csv.escape {
		return contradiction(fmt.Sprintf("pass --escape %s, or --escape %s to confirm the reading", style, r.csv.escape))
	}
	if style == EscapeNone {
		r.file.noteLiteralBackslashes()
	}
	return io.EOF
}

// Verify compares the readings that Decide returned with all values that the study has seen since. It fails if values
// with two readings were loaded, and the whole input doesn't bear out the reading that was used.
func (s *Study) Verify(f *File, used []Reading) error {
	for i := range s.columns {
		c := &s.columns[i]
		if doubt := s.verify(f, c, &used[i]); doubt != "" {
			return contradiction(c.Name + ": " + doubt)
		}
		s.note(f, c, &used[i])
	}
	return nil
}

func (s *Study) verify(f *File, c *evidence, was *Reading) string {
	now, doubt := s.reading(f, c)
	switch {
	case c.empty && was.strict && !now.strict && s.given.Null == nil:
		return `"" was read as null, but not every field is in quotes: pass --null '' to keep empty strings`
	case c.numbers.either.n > 0 && isDecimalDisproved(was, now.Decimal):
		return cmp.Or(doubt, fmt.Sprintf("pass --decimal %c for %s", now.Decimal, c.numbers.either.first[0]))
	case c.order.open.n > 0 && was.Order != "" && now.Order != was.Order:
		return cmp.Or(doubt, fmt.Sprintf("pass --dates %s for %s", now.Order, c.order.open.first[0]))
	case was.Count != "" && now.Count != was.Count:
		return cmp.Or(doubt, fmt.Sprintf("pass --dates %s or --dates %s to choose", was.Count, now.Count))
	}
	return ""
}

// isDecimalDisproved reports whether ambiguous numbers were loaded with a separator that the whole input doesn't prove.
func isDecimalDisproved(was *Reading, now byte) bool {
	if was.Decimal == 0 { // Ambiguous integers were rejected, and other numbers were read with a point.
		return !isInteger(was.Type) && now != '.'
	}
	return now != was.Decimal
}
