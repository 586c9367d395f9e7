package formats

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
)

// Conventions record what was decided about a file, so that its rejected rows are read in the same way. They can be
// stored as JSON.
type Conventions struct {
	Format      Format              `json:"format"`
	Dialect     Dialect             `json:"dialect"`
	Sheet       bool                `json:"sheet,omitempty"` // the rows are a workbook's, written as CSV
	Header      string              `json:"header,omitempty"`
	Names       []string            `json:"names,omitempty"`
	ShortRows   bool                `json:"short_rows,omitempty"`
	Null        *string             `json:"null,omitempty"`
	QuotesAll   bool                `json:"quotes_all,omitempty"`
	QuotesTexts bool                `json:"quotes_texts,omitempty"`
	Columns     map[string]Spelling `json:"columns,omitempty"`

	joined map[string][]Spelling // the distinct ones of the files that Join has seen
}

// Spelling is how the values of one column are written. A zero field is undecided.
type Spelling struct {
	Decimal  byte   `json:"decimal,omitempty"`  // '.' or ','
	Currency string `json:"currency,omitempty"` // the sign that may stand beside each number
	Order    Order  `json:"order,omitempty"`    // of day, month and year
	FromYear int    `json:"from_year,omitzero"` // the first of the hundred years that two digits stand for
	Count    Count  `json:"count,omitempty"`    // what dates are that are one number
	Assumed  bool   `json:"assumed,omitempty"`  // no value proves Decimal or Order, which is only the usual one
}

// Conventions returns what was decided about the file. REQUIRES: Study.Decide has succeeded.
func (f *File) Conventions() Conventions {
	c := f.decided
	c.Format, c.Dialect, c.Sheet, c.Header, c.Names = f.Format, f.dialect, f.isSheet(), f.Header, f.Names
	c.ShortRows, c.QuotesTexts = f.short || f.o.ShortRows != nil && *f.o.ShortRows, f.quotesTexts
	if c.Format == Parquet {
		c.Format = NDJSON // as its rejected rows are written
	}
	return c
}

// Join adds the columns of another file of the same load. It fails if the files differ in a way of writing that one
// of them doesn't prove.
func (c *Conventions) Join(other Conventions) error {
	if c.joined == nil {
		c.joined = map[string][]Spelling{}
	}
	for _, name := range slices.Sorted(maps.Keys(other.Columns)) {
		b := other.Columns[name]
		for _, a := range c.joined[name] {
			switch {
			case !a.Assumed && !b.Assumed:
			case a.Decimal != b.Decimal && a.Decimal != 0 && b.Decimal != 0:
				return fmt.Errorf("%w: %s: the files seem to differ in their decimal separator: %s", ErrDoubt, name, decimalAdvice)
			case a.Order != b.Order && a.Order != "" && b.Order != "":
				return fmt.Errorf("%w: %s: the files seem to differ in the order of day and month: pass --dates %s or "+
					"--dates %s to choose", ErrDoubt, name, a.Order, b.Order)
			}
		}
		if !slices.Contains(c.joined[name], b) {
			c.joined[name] = append(c.joined[name], b)
		}
	}
	return nil
}

// openRejects reads CSV as Options.Rejects says. It reports false if the file has got another header since.
func (f *File) openRejects() bool {
	c := f.o.Rejects
	if c.Header != "" {
		rest, ok := bytes.CutPrefix(f.sample, []byte(c.Header))
		if !ok || len(rest) > 0 && rest[0] != '\n' && rest[0] != '\r' {
			return false
		}
		f.header = &shape{Record: &Record{Line: f.lines + 1, Raw: c.Header}}
		f.skip = f.header.lastLine()
	}
	f.end, f.dialect, f.o.Escape, f.Header, f.Names = '\n', c.Dialect, c.Dialect.Escape, c.Header, c.Names
	f.short, f.strict, f.quotesTexts = c.ShortRows, c.QuotesAll, c.QuotesTexts
	f.o.backslashes.complete = true
	if len(f.o.Columns) > 0 {
		f.Names = f.o.Columns
	}
	f.countNames()
	return true
}
