package formats

import (
	"fmt"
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

// maxExamples are kept of each kind of evidence.
const maxExamples = 2

func appendExample(all []Example, e Example) []Example {
	if len(all) < maxExamples {
		return append(all, e)
	}
	return all
}

// evidence is what the values of one column say about how they are typed.
type evidence struct {
	Column
	points, commas, either []Example // numbers with a decimal point, with a decimal comma, and those that have both readings
	order                  map[Order][]Example
	open                   []Example // dates that are days of the calendar in several orders
	dots                   bool      // all of the open ones have dots
	numbers                span      // dates that are one number
	units                  map[string]bool
	nulls                  []Example // NA in a column of text
	texts, codes           bool      // in a column of text: longer ones, and short ones in capitals
	empty                  bool      // a column of text has ""
	readable               int       // values that are no text
}

// Study looks at the values of all columns, then decides how each column is read.
type Study struct {
	columns []evidence
	given   Given
	missing bool    // NA and the like stand where numbers and dates are missing: then they mean that in texts, too
	first   *Record // the first row, which may be one of units
	bind    []int
	rows    int
	plain   bool // some field is not in quotes
}

// NewStudy begins.
func NewStudy(columns []Column, given Given) *Study {
	s := &Study{given: given, columns: make([]evidence, len(columns))}
	for i, c := range columns {
		s.columns[i] = evidence{Column: c, order: map[Order][]Example{}, units: map[string]bool{}, dots: true}
	}
	return s
}

// Row looks at a row; bind has the column of each field, or -1.
func (s *Study) Row(rec *Record, bind []int) {
	if rec.Total || rec.Footnote || rec.Bad != "" {
		return
	}
	s.rows++
	if s.rows == 1 {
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
				c.nulls = appendExample(c.nulls, e)
			}
		} else if len(e.Text) > 3 || strings.ToUpper(e.Text) != e.Text {
			c.texts = true
		} else if strings.ToLower(e.Text) != e.Text {
			c.codes = true
		}
		return
	}
	if isNumber(c.Type) && c.addsNothing(e.Text) {
		return
	}
	s.missing = s.missing || !quoted && textNulls[e.Text]
	if e.Text = strings.TrimSpace(e.Text); e.Text == "" || nullWords[e.Text] || s.given.Null != nil && e.Text == *s.given.Null {
		return
	}
	switch {
	case isNumber(c.Type):
		c.number(e)
	case c.Type.Kind == types.Date, c.Type.Kind == types.Timestamp:
		c.date(e)
	case c.readable == 0:
		r := Reading{Type: c.Type}
		if _, err := r.Parse(e.Text, false); err == nil {
			c.readable++
		}
	}
}

// addsNothing is a quick test for the usual numbers, which repeat the evidence that the column has.
func (c *evidence) addsNothing(text string) bool {
	if c.readable == 0 || !isPlain(text) {
		return false
	}
	point := strings.IndexByte(text, '.')
	return point < 0 || len(c.points) > 0 && (len(c.either) > 0 || len(text)-point != len(".000"))
}

func (c *evidence) number(e Example) {
	if isPlain(e.Text) && strings.IndexByte(e.Text, '.') < 0 {
		c.readable++
		return
	}
	text, unit := cutUnit(e.Text)
	point, okPoint := numberAs(c.Type, text, '.')
	comma, okComma := numberAs(c.Type, text, ',')
	if unit != "" && len(c.units) < maxExamples {
		c.units[unit] = true
	}
	switch {
	case !okPoint && !okComma:
		return
	case !okComma:
		c.points = appendExample(c.points, e)
	case !okPoint:
		c.commas = appendExample(c.commas, e)
	case point != comma:
		c.either = appendExample(c.either, e)
	}
	c.readable++
}

func (c *evidence) date(e Example) {
	if len(e.Text) >= 10 && e.Text[4] == '-' && e.Text[7] == '-' {
		c.readable++
		return
	}
	if isCount(e.Text) {
		c.readable++
		c.numbers.add(e)
		return
	}
	m, ok := parseMoment(e.Text)
	if !ok {
		return
	}
	c.readable++
	if m.order != "" {
		return
	}
	var fits []Order
	same := true
	for _, o := range orders {
		if day, ok := m.in(o); ok {
			if len(fits) > 0 {
				before, _ := m.in(fits[0])
				same = same && before.Equal(day)
			}
			fits = append(fits, o)
		}
	}
	switch {
	case len(fits) == 1:
		c.order[fits[0]] = appendExample(c.order[fits[0]], e)
	case !same:
		c.open = appendExample(c.open, e)
		c.dots = c.dots && m.dots
	}
}

// Open says whether more rows could change what is decided: only then is a large file read as a whole before its first row is written.
func (s *Study) Open() bool {
	decimal := s.decimal()
	return slices.ContainsFunc(s.columns, func(c evidence) bool {
		undated := c.readable == 0 && (c.Type.Kind == types.Date || c.Type.Kind == types.Timestamp)
		if undated || s.nulls(&c) != "" || c.empty && !s.plain {
			return true
		}
		return len(c.either) > 0 && decimal == 0 || len(c.open) > 0 || len(c.order) > 0 || c.numbers.n > 0
	})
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
