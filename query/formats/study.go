package formats

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/nodedb/nodedb/vnodes/types"
)

// Column of a table, with the values of which fields are studied.
type Column struct {
	Name string
	Type *types.Type
}

// Given are the decisions that people have made; the rest is found out.
type Given struct {
	Null    *string // text that means null
	Decimal byte    // '.' or ','
	// Dates has, by column, or under "" for all, an Order or a Count: see ParseDates.
	Dates map[string]string
}

// ParseDates reads dmy, or born=dmy,seen=seconds.
func ParseDates(s string) (map[string]string, error) {
	dates := map[string]string{}
	for part := range strings.SplitSeq(s, ",") {
		column, how, ok := strings.Cut(part, "=")
		if !ok {
			column, how = "", part
		}
		how = strings.ToLower(strings.TrimSpace(how))
		if !slices.Contains(orders, Order(how)) && !slices.Contains(counts, Count(how)) {
			return nil, fmt.Errorf("%w: unknown date format %q: expected one of %s, %s",
				ErrOption, how, joined(orders), joined(counts))
		}
		dates[strings.TrimSpace(column)] = how
	}
	return dates, nil
}

// Example is a value of the file.
type Example struct {
	Line int64
	Text string
}

func (e Example) String() string { return fmt.Sprintf("%s (line %d)", clip(e.Text), e.Line) }

// evidence is what the values of one column say about how they are typed.
type evidence struct {
	Column
	given        string // the column's Order or Count in Given.Dates, or ""
	numbers      numberEvidence
	order        orderEvidence
	counts       countEvidence
	nulls        votes // NA in a column of text
	texts, codes bool  // in a column of text: longer ones, and short ones in capitals
	empty        bool  // a column of text has ""
	readable     int   // values that are no text
}

// Study looks at the values of all columns, then decides how each column is read.
type Study struct {
	columns []evidence
	given   Given
	unknown []string // the names in Given.Dates that no column has
	missing bool     // NA stands where numbers and dates are missing: then it means that in texts, too
	first   *Record  // the first row, which may be one of units
	bind    []int
	rows    int
	decided bool // no later row is held back as one of units
	plain   bool // some field is not in quotes
}

// NewStudy begins.
func NewStudy(columns []Column, given Given) *Study {
	s := &Study{given: given, columns: make([]evidence, len(columns))}
	names := make([]string, len(columns))
	for i, c := range columns {
		s.columns[i], names[i] = evidence{Column: c, given: given.Dates[""]}, c.Name
	}
	known := NewNames(names)
	for _, name := range slices.Sorted(maps.Keys(given.Dates)) {
		if i, ok := known.Find(name); ok && name != "" {
			s.columns[i].given = given.Dates[name]
		} else if name != "" {
			s.unknown = append(s.unknown, name)
		}
	}
	return s
}

// Row looks at a row; bind has the column of each field, or -1.
func (s *Study) Row(rec *Record, bind []int) {
	if rec.Total || rec.Footnote || rec.Bad != "" {
		return
	}
	s.rows++
	if s.rows == 1 && !s.decided {
		s.first, s.bind = rec.clone(), bind
		return
	}
	s.add(rec, bind)
}

func (s *Study) add(rec *Record, bind []int) {
	if len(rec.Fields) != len(bind) {
		return
	}
	s.plain = s.plain || slices.Contains(rec.Quoted[:len(rec.Quoted)-rec.Missing], false)
	for i, c := range bind {
		if c >= 0 && rec.IsTyped(i) && isNumber(s.columns[c].Type) {
			s.columns[c].readable++ // and no evidence of how texts write numbers
		} else if c >= 0 {
			s.Value(c, Example{rec.Line, rec.Fields[i]}, rec.Quoted[i])
		}
	}
}

// Value looks at one value.
func (s *Study) Value(column int, e Example, quoted bool) {
	c := &s.columns[column]
	if c.Type.IsText() {
		c.empty = c.empty || quoted && e.Text == ""
		if c.texts {
			return
		}
		if !quoted && textNulls[e.Text] {
			if e.Text == "NA" { // the others are no codes
				c.nulls.add(e)
			}
		} else if len(e.Text) > 3 || strings.ToUpper(e.Text) != e.Text {
			c.texts = true
		} else if strings.ToLower(e.Text) != e.Text {
			c.codes = true
		}
		return
	}
	s.missing = s.missing || !quoted && e.Text == "NA"
	if e.Text = strings.TrimSpace(e.Text); s.isNull(e.Text) {
		return
	}
	switch {
	case isNumber(c.Type):
		if c.numbers.add(c.Type, e) {
			c.readable++
		}
	case isDate(c.Type):
		c.date(e)
	case c.readable == 0:
		r := Reading{Type: c.Type}
		if _, err := r.Parse(e.Text, false); err == nil {
			c.readable++
		}
	}
}

// isNull reports whether a value outside a column of text is no evidence, because it stands for null.
func (s *Study) isNull(text string) bool {
	if text == "" || s.given.Null != nil && text == *s.given.Null {
		return true
	}
	last := text[len(text)-1]
	return (last < '0' || last > '9') && nullWords[text]
}

func isDate(t *types.Type) bool { return t.Kind == types.Date || t.Kind == types.Timestamp }

func (c *evidence) date(e Example) {
	switch {
	case len(e.Text) >= 10 && e.Text[4] == '-' && e.Text[7] == '-':
	case isCount(e.Text):
		c.counts.add(e, c.Type.Kind == types.Date)
	default:
		m, ok := parseMoment(e.Text)
		if !ok {
			return
		}
		c.order.add(&m, e)
	}
	c.readable++
}

// Open says whether more rows could change what is decided: only then is a large file read as a whole before its first row is written.
func (s *Study) Open() bool {
	for i := range s.columns {
		c := &s.columns[i]
		undated := isDate(c.Type) && (c.readable == 0 || c.order.n > 0 || c.counts.all.n > 0)
		if undated || s.nulls(c) != "" || c.empty && !s.plain || s.isDecimalOpen(c) {
			return true
		}
	}
	return false
}

// units says whether the first row has the units of the columns: where others have values, it has texts without digits, or nothing but dashes.
// A row that has a text for a text column could be data, and is taken for units only if its other words look like units.
// The row is doubted if any of its words is no known unit.
func (s *Study) units(f *File) (units, doubted bool) {
	if s.first == nil || f.Header == "" || f.o.HeaderLine > 0 || f.unloaded || len(s.first.Fields) < len(s.bind) {
		return false, false
	}
	found, dashes, texts, words := false, false, false, false
	for i, c := range s.bind {
		text := strings.TrimSpace(s.first.Fields[i])
		switch {
		case c < 0 || text == "":
		case s.first.Quoted[i]:
			texts, doubted = true, doubted || !looksLikeUnit(text)
		case strings.Trim(text, "-–—=") == "":
			dashes = dashes || utf8.RuneCountInString(text) > 1 // A single dash is a value, or null.
		case s.columns[c].Type.IsText():
			texts, doubted = true, doubted || !looksLikeUnit(text)
		case nullWords[text]:
		case strings.ContainsAny(text, "0123456789") || s.columns[c].readable == 0:
			return false, false
		default:
			r := Reading{Type: s.columns[c].Type, Decimal: '.'}
			if _, err := r.Parse(text, false); err == nil {
				return false, false
			}
			found, words = true, words || !looksLikeUnit(text)
		}
	}
	return found && (!texts || !words) || dashes && !texts, doubted || words
}

// looksLikeUnit accepts known units, and words with brackets or signs: kg, EUR, (years), m/s, %.
func looksLikeUnit(text string) bool {
	_, unit := cutUnit("1 " + text)
	return unit != "" || strings.ContainsAny(text, "([/%°µ²³") || slices.Contains([]string{"m", "s", "h", "l", "K"}, text)
}
