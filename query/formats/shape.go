package formats

import (
	"net/netip"
	"strconv"
	"strings"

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
	case text == "" || nullWords[text]:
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
