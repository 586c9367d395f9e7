package formats

import (
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/types"
)

// kind is what a field looks like, as far as that tells a header from data.
type kind uint8

const (
	kindNull kind = iota
	kindWord      // any text; the kinds below are values
	kindNumber
	kindDate
	kindOther // true, false, a time of day, a UUID, an IP address
)

func (k kind) isValue() bool { return k > kindWord }

func kindOf(text string) kind {
	const longestValue = 64
	text = strings.TrimSpace(text)
	switch {
	case len(text) <= longestValue && isPlain(text) && fault.PlainNumbers.Take():
		return kindNumber
	case text == "" || nullWords[text] || nonFinites[text]:
		return kindNull
	case strings.EqualFold(text, "true") || strings.EqualFold(text, "false"):
		return kindOther
	case len(text) > longestValue || !strings.ContainsAny(text, "0123456789"):
		return kindWord
	}
	digits := strings.Trim(text, "$€£¥% ")
	if _, ok := number(digits, '.'); ok {
		return kindNumber
	}
	if _, ok := number(digits, ','); ok {
		return kindNumber
	}
	if _, ok := parseMoment(text); ok {
		return kindDate
	}
	_, notClock := types.ParseTime(text)
	_, notUUID := types.ParseUUID(text)
	_, notAddress := netip.ParseAddr(text)
	if notClock == nil || notUUID == nil || notAddress == nil {
		return kindOther
	}
	return kindWord
}

// shape is a row with the kinds of its fields.
type shape struct {
	*Record
	kinds  []kind
	filled int // fields that aren't empty
	used   int // fields up to the last of those
}

func shapeOf(rec *Record) *shape {
	s := &shape{Record: rec.clone(), kinds: make([]kind, len(rec.Fields))}
	for i, text := range rec.Fields {
		if s.kinds[i] = kindOf(text); strings.TrimSpace(text) != "" {
			s.filled++
			s.used = i + 1
		}
	}
	return s
}

func (s *shape) kind(i int) kind {
	if i >= len(s.kinds) {
		return kindNull
	}
	return s.kinds[i]
}

func (s *shape) isYear(i int) bool {
	if s.kind(i) != kindNumber {
		return false
	}
	year, err := strconv.Atoi(strings.TrimSpace(s.Fields[i]))
	return err == nil && year >= firstYear && year < lastYear
}

// hasValue reports whether field i is a value and not a name. A year is a name, unless the next row has one too.
func (s *shape) hasValue(i int, next *shape) bool {
	return s.kind(i).isValue() && (!s.isYear(i) || next.isYear(i))
}

func (s *shape) hasValues(next *shape) bool {
	return s.count(func(i int) bool { return s.hasValue(i, next) }) > 0
}

// wordsAbove counts the fields that are words where another row has values.
func (s *shape) wordsAbove(other *shape) int {
	return s.count(func(i int) bool { return s.kinds[i] == kindWord && other.kind(i).isValue() })
}

// labels reports whether a row is evidently the header of the next: it has words above values, and no values.
func (s *shape) labels(next *shape) bool {
	return s.wordsAbove(next) > 0 && !s.hasValues(next) && !s.sparse(next.filled)
}

// resembles reports whether a row has a value of the kind that the next row has there, and no word above a value.
func (s *shape) resembles(next *shape) bool {
	same := s.count(func(i int) bool { return s.hasValue(i, next) && s.kinds[i] == next.kind(i) })
	return same > 0 && s.wordsAbove(next) == 0
}

// mostlyResembles reports whether a row may be data with a damaged value: it has more values of the next row's kinds
// than words above values. Not all of them are numbers, which also serve as names.
func (s *shape) mostlyResembles(next *shape) bool {
	same := func(i int) bool { return s.hasValue(i, next) && s.kinds[i] == next.kind(i) }
	return s.count(same) > s.wordsAbove(next) && s.count(func(i int) bool { return same(i) && s.kinds[i] != kindNumber }) > 0
}

// isRowOf reports whether a row has the types of other rows: it has a value in some column of values, and nothing of
// another kind in any such column.
func (s *shape) isRowOf(rows []*shape) bool {
	same := 0
	for i, k := range s.kinds {
		column, example := columnKind(rows, i)
		switch {
		case k == kindNull || !column.isValue():
		case k != column:
			return false
		case s.hasValue(i, example):
			same++
		}
	}
	return same > 0
}

// columnKind returns the kind of all values in a column, and the first row that has one. Mixed kinds are words.
func columnKind(rows []*shape, i int) (k kind, first *shape) {
	for _, row := range rows {
		switch next := row.kind(i); {
		case next == kindNull:
		case first == nil:
			k, first = next, row
		case next != k:
			return kindWord, first
		}
	}
	return k, first
}

// counts reports whether the numbers of a row count up, as the names of columns do: 0,1 or 4,5,6 or 2023,2024.
func (s *shape) counts() bool {
	n, last, years := 0, 0, false
	for i, k := range s.kinds {
		if !k.isValue() {
			continue
		}
		v, err := strconv.Atoi(strings.TrimSpace(s.Fields[i]))
		if err != nil || n > 0 && v != last+1 {
			return false
		}
		n, last, years = n+1, v, s.isYear(i)
	}
	return n > 2 || n == 2 && (years || last == 1)
}

// hasOnlyYears reports whether a row has several values, all of them years.
func (s *shape) hasOnlyYears() bool {
	years := s.count(s.isYear)
	return years > 1 && years == s.count(func(i int) bool { return s.kinds[i].isValue() })
}

// fits reports whether a row has as many fields as most other rows, apart from blank fields at their ends.
func (s *shape) fits(rows []*shape) bool {
	width, _ := measure(rows)
	wider := slices.ContainsFunc(rows, func(row *shape) bool { return row.used > len(s.Fields) })
	return len(s.Fields) == width || len(s.Fields) < width && !wider
}

// sparse reports whether a row has too few names for so many columns. The first column may have none, as pandas and R
// write it.
func (s *shape) sparse(columns int) bool {
	names := s.filled
	if names > 0 && names == len(s.Fields)-1 && s.kinds[0] == kindNull {
		names++
	}
	return 5*names < 4*columns
}

func (s *shape) count(match func(i int) bool) (n int) {
	for i := range s.kinds {
		if match(i) {
			n++
		}
	}
	return n
}

func (s *shape) distinct() bool {
	seen := map[string]bool{}
	for _, text := range s.Fields {
		if text = strings.TrimSpace(text); text != "" {
			seen[text] = true
		}
	}
	return len(seen) == s.filled
}

func (s *shape) example() Example { return Example{s.Line, s.Raw} }
