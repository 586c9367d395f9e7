package formats

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/dustin/go-humanize/english"

	"github.com/nodedb/nodedb/vnodes/types"
)

// loss counts the values of one column that lost precision, and keeps the first as an example.
type loss struct {
	column string
	count  int64
	first  Example
	stored string
}

// Lost records that a value is stored with less precision than the file has. Any reader may call it, from the
// goroutine that reads the rows. The load's summary gives a count and the first example for each column.
func (f *File) Lost(column string, line int64, value string, t *types.Type, stored []byte) {
	l := f.losses[column]
	if l == nil {
		if f.losses == nil {
			f.losses = map[string]*loss{}
		}
		first := Example{line, strings.Clone(clip(value))}
		l = &loss{column: column, first: first, stored: clip(string(AppendField(nil, t, stored)))}
		f.losses[column] = l
	}
	l.count++
}

// ReadAsNull records that a field was taken for null. Unless it is blank, the load's summary says so.
func (f *File) ReadAsNull(column string, line int64, text string) {
	if text = strings.TrimSpace(text); !nullWords[text] {
		return
	}
	l := f.nulled[text]
	if l == nil {
		if f.nulled == nil {
			f.nulled = map[string]*loss{}
		}
		l = &loss{column: column, first: Example{line, strings.Clone(text)}}
		f.nulled[l.first.Text] = l
	}
	l.count++
}

// Losses returns how many values lost precision so far. It has a note for each column that has any, and for each word
// that was read as null.
func (f *File) Losses() (count int64, notes []string) {
	for _, l := range f.losses {
		count += l.count
		notes = append(notes, fmt.Sprintf("%s: %s lost precision; %s is stored as %s",
			l.column, Counted(l.count, "value"), l.first, l.stored))
	}
	for _, l := range f.nulled {
		notes = append(notes, fmt.Sprintf("%q is read as null in %s, first in line %d, column %s; --null '' turns this off",
			l.first.Text, Counted(l.count, "field"), l.first.Line, l.column))
	}
	slices.Sort(notes)
	return count, append(notes, f.sheet.notes()...)
}

// Counted writes a number with its noun: 1 row, 2 rows.
func Counted(n int64, noun string) string { return english.Plural(int(n), noun, "") }

// Rounded reports whether stored, which was read from text, lacks digits that the text has. Only timestamps, floats
// and doubles can, alone or inside other values: all other types refuse what they cannot hold.
func (r *Reading) Rounded(text string, stored []byte) bool {
	if r.Type == Microseconds {
		return len(fractionOf(text)) > 6
	}
	switch r.Type.Kind {
	case types.Timestamp:
		return r.belowMillisecond(strings.TrimSpace(text))
	case types.Float:
		return len(stored) == 4 && roundedFloat(text, float64(types.Float32(stored)), 32)
	case types.Double:
		return len(stored) == 8 && roundedFloat(text, types.Float64(stored), 64)
	}
	if !canRound(r.Type) {
		return false
	}
	if isArrayText(r.Type, text) {
		return roundedInArray(r.Type, text)
	}
	if r.exact == nil {
		r.exact = exactType(r.Type)
	}
	v, err := r.exact.ParseText(text)
	if err != nil {
		v, err = r.exact.FromJSON(json.RawMessage(quoteNumbers(text)))
	}
	return err == nil && roundedInside(r.Type, r.exact, v)
}

func (r *Reading) belowMillisecond(text string) bool {
	if isCount(text) {
		_, fraction, _ := strings.Cut(text, ".")
		t, _ := r.Count.at(text)
		return t.Nanosecond()%1e6 != 0 || r.Count == Millis && strings.Trim(fraction, "0") != ""
	}
	return len(fractionOf(text)) > 3
}

// fractionOf returns the digits after the seconds of a time, without trailing zeros.
func fractionOf(text string) string {
	colon := strings.IndexByte(text, ':')
	point := strings.IndexAny(text[colon+1:], ".,")
	if colon < 0 || point < 0 {
		return ""
	}
	fraction := text[colon+point+2:]
	fraction = fraction[:len(fraction)-len(strings.TrimLeft(fraction, "0123456789"))]
	return strings.TrimRight(fraction, "0")
}

// roundedFloat reports whether a number, printed with as many digits as its text has, differs from that text.
// So neither 0.1 nor 0.10000000000000001 counts as rounded in a double, but 9007199254740993 does.
func roundedFloat(text string, stored float64, bits int) bool {
	safe := 15 // digits that always survive
	if bits == 32 {
		safe = 6
	}
	if len(text) <= safe && !strings.ContainsAny(text, "eE") {
		return false
	}
	digits := significant(text)
	if digits == significant(strconv.FormatFloat(stored, 'e', -1, bits)) {
		return false
	}
	const longest = 800 // no double has more digits
	return digits != significant(strconv.FormatFloat(stored, 'e', min(len(digits), longest)-1, bits))
}

// significant returns the digits of a number without its exponent and without leading and trailing zeros.
func significant(text string) string {
	digits := make([]byte, 0, 32)
	for i := range len(text) {
		c := text[i]
		if (c == 'e' || c == 'E') && len(digits) > 0 {
			break
		}
		if c >= '0' && c <= '9' {
			digits = append(digits, c)
		}
	}
	return strings.Trim(string(digits), "0")
}

func canRound(t *types.Type) bool {
	return t.Kind == types.Timestamp || t.Kind == types.Float || t.Kind == types.Double ||
		slices.ContainsFunc(t.Elems, canRound)
}

// exactType returns a type of the same shape with text in place of every scalar, so that a value keeps its digits.
func exactType(t *types.Type) *types.Type {
	if len(t.Elems) == 0 {
		return types.VarcharType
	}
	return t.MapElems(exactType)
}

// quoteNumbers turns the numbers and booleans of JSON into strings.
func quoteNumbers(text string) []byte {
	return replaceWords([]byte(text), func(dst, word []byte) []byte {
		if string(word) == "null" {
			return append(dst, word...)
		}
		return append(append(append(dst, '"'), word...), '"')
	})
}

// roundedInside looks at each scalar of v, a value of exactType(t).
func roundedInside(t, exact *types.Type, v []byte) bool {
	if v == nil || !canRound(t) {
		return false
	}
	if len(t.Elems) == 0 {
		stored, err := t.ParseText(string(v))
		r := Reading{Type: t}
		return err == nil && r.Rounded(string(v), stored)
	}
	for it := exact.Elements(v); it.Next(); {
		if roundedInside(t.Elems[it.Index()%len(t.Elems)], it.Type(), it.Value()) {
			return true
		}
	}
	return false
}
