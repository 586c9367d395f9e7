package formats

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/nodedb/nodedb/vnodes/types"
)

// Reading is how the values of one column are read: by its type, and by what was found out about the whole column.
type Reading struct {
	Type *types.Type
	Spelling

	null   *string         // the only text that means null, as well as nothing for what is not text
	words  map[string]bool // mean null in a text, outside quotes
	strict bool            // "" is nothing, too: the file has every field in quotes

	exact *types.Type // exactType(Type), once Rounded has needed it
}

// Parse reads a value; nil is null.
func (r *Reading) Parse(text string, quoted bool) ([]byte, error) {
	if r.Type.IsText() {
		if r.nullText(text, quoted) {
			return nil, nil
		}
		if r.Type == JSONText {
			return ParseDocument(text)
		}
		return r.Type.ParseText(text)
	}
	if r.null != nil && text == *r.null || text == "" {
		return nil, nil
	}
	if r.Type == Microseconds {
		return r.parseMicroseconds(text, quoted)
	}
	if hasJSONStrings(r.Type, text) {
		if v, err := r.FromJSON([]byte(text)); err == nil {
			return v, nil
		}
	}
	if r.plain(text) && !isArrayText(r.Type, text) {
		if v, err := storedType(r.Type).ParseText(text); err == nil {
			return v, nil
		}
	}
	text = strings.TrimSpace(text)
	if text == "" || r.null == nil && nullWords[text] {
		return nil, nil
	}
	return r.typed(text)
}

var endOfJSONString = regexp.MustCompile(`"\s*[,\]}]`)

// hasJSONStrings reports whether a nested value may be JSON with strings. Read as CQL's text, they would keep their
// double quotes. Only the name of a field has such quotes in CQL too.
func hasJSONStrings(t *types.Type, text string) bool {
	if t.Kind == types.List && t.Elems[0].IsJSONText() { // in CQL's text, its elements have single quotes
		return true
	}
	return len(t.Elems) > 0 && strings.IndexByte(text, '"') > 0 &&
		(t.Kind == types.Map || endOfJSONString.MatchString(text))
}

// FromJSON reads a value of JSON. The strings of an array may also have PostgreSQL's text, as to_json writes it.
func (r *Reading) FromJSON(raw []byte) ([]byte, error) {
	v, err := storedType(r.Type).FromJSON(raw)
	if err == nil || r.Type.Kind != types.List {
		return v, err
	}
	texts := types.NewArray(types.VarcharType)
	list, notTexts := texts.FromJSON(raw)
	if notTexts != nil {
		return nil, err
	}
	return parseElements(r.Type, func(visit func(string, bool) error) (err error) {
		for it := texts.Elements(list); err == nil && it.Next(); {
			err = visit(string(it.Value()), it.Value() == nil)
		}
		return err
	})
}

// nullText says whether a field of a column of text is null. Where a text for null is given, only that is, outside quotes.
func (r *Reading) nullText(text string, quoted bool) bool {
	switch {
	case r.null != nil:
		return !quoted && text == *r.null
	case text == "":
		return !quoted || r.strict
	case len(text) > 4 || quoted:
		return false
	}
	return r.words[text]
}

// textNulls are what programs write for null.
var textNulls = map[string]bool{"NA": true, "#N/A": true, "NULL": true, `\N`: true}

// escapedNull is what MySQL and PostgreSQL write for null. It is no word.
var escapedNull = map[string]bool{`\N`: true}

// nullWords mean null where the type isn't text.
var nullWords = map[string]bool{"NA": true, "#N/A": true, "NULL": true, `\N`: true, "N/A": true, "n/a": true, "na": true,
	"null": true, "Null": true, "None": true, "-": true, "--": true, "–": true, "—": true, "?": true, ".": true}

// plain says whether the type's own reading of a text can be trusted.
func (r *Reading) plain(text string) bool {
	switch r.Type.Kind {
	case types.Date:
		return len(text) == 10 && text[4] == '-'
	case types.Timestamp:
		return len(text) >= 10 && text[4] == '-' && text[7] == '-'
	case types.Decimal, types.Double, types.Float:
		return r.Decimal != ',' || !strings.ContainsAny(text, ".,")
	case types.Time:
		return strings.IndexByte(text, ':') > 0
	}
	return true
}

// typed reads a value as people type it.
func (r *Reading) typed(text string) ([]byte, error) {
	switch {
	case isNumber(r.Type):
		return r.number(text)
	case r.Type.Kind == types.Boolean:
		if v, ok := booleans[strings.ToLower(text)]; ok {
			return types.AppendBool(nil, v), nil
		}
	case r.Type.Kind == types.Date, r.Type.Kind == types.Timestamp:
		return r.date(text)
	case r.Type.Kind == types.Time:
		if m, ok := parseMoment("2000-01-01 " + text); ok && m.timed {
			return types.AppendInt64(nil, int64(m.clock)), nil
		}
	case text[0] == '[' || text[0] == '{':
		if v, err := r.FromJSON([]byte(text)); err == nil {
			return v, nil
		}
	}
	return parsePrinted(r.Type, text)
}

func (r *Reading) number(text string) ([]byte, error) {
	if n, currency := cutCurrency(text); currency == r.Currency {
		text = n
	}
	decimal := r.Decimal
	if decimal == 0 {
		point, okPoint := number(text, '.')
		comma, okComma := number(text, ',')
		if okPoint && okComma && point != comma {
			return nil, fmt.Errorf("%q can be %s or %s: %s", text, point, comma, decimalAdvice)
		}
		if decimal = '.'; !okPoint {
			decimal = ','
		}
	}
	n, ok := numberAs(r.Type, text, decimal)
	if !ok {
		n = text // the type says what is wrong
	}
	return r.Type.ParseText(n)
}

var errClock = errors.New("the value has a time of day, but the column is a date")

// date reads a date, or a time of a day, as it was decided for the column.
func (r *Reading) date(text string) ([]byte, error) {
	if isCount(text) {
		if r.Count == "" {
			return nil, fmt.Errorf("%q is a number, and its time unit is unknown: pass --dates with one of %s",
				text, joined(counts))
		}
		t, ok := r.Count.at(text)
		if !ok {
			return nil, fmt.Errorf("%q is not a valid date when read as %s", text, r.Count)
		}
		return r.moment(t, t.Truncate(24*time.Hour) != t)
	}
	m, ok := parseMoment(text)
	if !ok {
		return parsePrinted(r.Type, text) // a year before 1 or after 9999, or an error
	}
	order := r.Order
	if order == "" && m.order == "" {
		fits, same := m.fits()
		if len(fits) == 0 || !same {
			return nil, fmt.Errorf("%q is a date with an ambiguous order of day, month and year: "+
				"pass --dates with one of %s", text, joined(orders))
		}
		order = fits[0]
	}
	day, ok := m.in(order, r.FromYear)
	switch {
	case !ok:
		return nil, fmt.Errorf("%q is not a date%s: there is no such day", text, inOrder(order, m.order))
	case m.short && r.FromYear == 0:
		return nil, fmt.Errorf("%q may be in either century: %s", text, centuryAdvice(cmp.Or(m.order, order)))
	case r.Type.Kind == types.Date: // The day is the same in its own zone.
		m.zone = 0
	}
	return r.moment(day.Add(m.clock-m.zone), m.clock != 0)
}

// inOrder tells the order that was decided, where the date itself doesn't.
func inOrder(decided, own Order) string {
	if own != "" {
		return ""
	}
	return " in the order " + string(decided) + " (see --dates)"
}

// moment makes the value of a time.
func (r *Reading) moment(t time.Time, clock bool) ([]byte, error) {
	if r.Type.Kind == types.Timestamp {
		return types.AppendTimestamp(nil, t), nil
	}
	if clock {
		return nil, errClock
	}
	return types.AppendUint32(nil, types.DateOfTime(t)), nil
}

func joined[T ~string](all []T) string {
	texts := make([]string, len(all))
	for i, s := range all {
		texts[i] = string(s)
	}
	return strings.Join(texts, ", ")
}
