package formats

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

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

// ParseDates reads dmy, dmy-1950, or born=dmy,seen=seconds.
func ParseDates(s string) (map[string]string, error) {
	dates := map[string]string{}
	for part := range strings.SplitSeq(s, ",") {
		column, how, ok := strings.Cut(part, "=")
		if !ok {
			column, how = "", part
		}
		how = strings.ToLower(strings.TrimSpace(how))
		if datesOf(how) == (Spelling{}) {
			return nil, fmt.Errorf("%w: unknown date format %q: expected one of %s, %s, or an "+
				"order with the first of a hundred years, such as dmy-1950",
				ErrOption, how, joined(orders), joined(counts))
		}
		dates[strings.TrimSpace(column)] = how
	}
	return dates, nil
}

// datesOf returns what one format of ParseDates says, or nothing if it is invalid.
func datesOf(how string) Spelling {
	order, from, found := strings.Cut(how, "-")
	year, _ := strconv.Atoi(from)
	switch {
	case slices.Contains(counts, Count(how)):
		return Spelling{Count: Count(how)}
	case slices.Contains(orders, Order(order)) && (!found || year >= 1000 && year <= 9900):
		return Spelling{Order: Order(order), FromYear: year}
	}
	return Spelling{}
}

// datesFor returns what the user has said about the dates of each column, and the names that no column has.
func (g Given) datesFor(columns []string) (dates []Spelling, unknown []string) {
	dates = slices.Repeat([]Spelling{datesOf(g.Dates[""])}, len(columns))
	known := NewNames(columns)
	for _, name := range slices.Sorted(maps.Keys(g.Dates)) {
		if i, ok := known.Find(name); ok && name != "" {
			dates[i] = datesOf(g.Dates[name])
		} else if name != "" {
			unknown = append(unknown, name)
		}
	}
	return dates, unknown
}

// Example is a value of the file.
type Example struct {
	Line int64
	Text string
}

func (e Example) String() string { return fmt.Sprintf("%s (line %d)", clip(e.Text), e.Line) }

// examples counts the values that are evidence for one thing, and keeps the first two for messages.
type examples struct {
	n     int
	first []Example
}

func (v *examples) add(e Example) {
	if v.n++; v.n <= 2 {
		v.first = append(v.first, Example{e.Line, strings.Clone(e.Text)})
	}
}

func (v *examples) String() string {
	if len(v.first) == 1 {
		return v.first[0].String()
	}
	return fmt.Sprintf("%s and %s", v.first[0], v.first[1])
}

// evidence is what the values of one column say about how they are typed.
type evidence struct {
	Column
	given   Spelling // by Given.Dates
	numbers numberEvidence
	order   orderEvidence
	counts  countEvidence
	nulls   examples // NA and the like in a column of text
	empty   bool     // a column of text has ""
	dated   bool     // a column of dates has one
	proved  bool     // several numbers had proved the decimal separator when it was decided
}

// Study looks at the values of all columns, then decides how each column is read.
type Study struct {
	columns []evidence
	given   Given
	unknown []string // the names in Given.Dates that no column has
	plain   bool     // some field is not in quotes
}

// NewStudy begins.
func NewStudy(columns []Column, given Given) *Study {
	names := make([]string, len(columns))
	for i, c := range columns {
		names[i] = c.Name
	}
	dates, unknown := given.datesFor(names)
	s := &Study{given: given, unknown: unknown}
	for i, c := range columns {
		s.columns = append(s.columns, evidence{Column: c, given: dates[i]})
	}
	return s
}

// Row looks at a row; bind has the column of each field, or -1.
func (s *Study) Row(rec *Record, bind []int) {
	if rec.Aside.Kind != "" || rec.Bad != "" || len(rec.Fields) != len(bind) {
		return
	}
	s.plain = s.plain || slices.Contains(rec.Quoted[:len(rec.Quoted)-rec.Missing], false)
	for i, c := range bind {
		// A workbook's own number is no evidence of how its texts write numbers.
		if c >= 0 && (!rec.IsTyped(i) || !isNumber(s.columns[c].Type)) {
			s.Value(c, Example{rec.Line, rec.Fields[i]}, rec.Quoted[i])
		}
	}
}

// Value looks at one value.
func (s *Study) Value(column int, e Example, quoted bool) {
	c := &s.columns[column]
	if c.Type.IsText() {
		c.empty = c.empty || quoted && e.Text == ""
		if !quoted && (e.Text == "NA" || e.Text == "NULL") {
			c.nulls.add(e)
		}
		return
	}
	switch e.Text = strings.TrimSpace(e.Text); {
	case s.isNull(e.Text):
	case isNumber(c.Type):
		c.numbers.add(e)
	case isDate(c.Type):
		c.date(e)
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
	c.dated = true
}

// Open says whether more rows could change what is decided: only then is a large file read as a whole before its first row is written.
func (s *Study) Open() bool {
	for i := range s.columns {
		c := &s.columns[i]
		undated := isDate(c.Type) && (!c.dated || c.order.n+c.order.short.n+c.counts.all.n > 0)
		if undated || c.empty && !s.plain || isNumber(c.Type) && s.given.Decimal == 0 && c.numbers.isOpen(isInteger(c.Type)) {
			return true
		}
	}
	return false
}
