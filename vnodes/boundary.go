package vnodes

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"
)

// Boundary is a place between partitions, in the order of their tokens and then their keys. It lies behind the
// partitions of Token up to Key, which need not exist. Without a Key, it lies behind all partitions of Token.
//
// Only the spans of ordered tables have keys in their boundaries, because only there many partitions share a token.
// The field names are stored.
type Boundary struct {
	Token Token
	Key   string
}

// The boundaries before and behind all partitions.
var (
	FirstBoundary = Boundary{Token: MinToken}
	LastBoundary  = Boundary{Token: MaxToken}
)

// Compare returns -1 if b comes before o, and 1 if it comes after it.
func (b Boundary) Compare(o Boundary) int {
	switch {
	case b.Token != o.Token:
		return cmp.Compare(b.Token, o.Token)
	case b.Key == "" || o.Key == "":
		return cmp.Compare(o.Key, b.Key)
	}
	return cmp.Compare(b.Key, o.Key)
}

// Less reports whether b comes before o.
func (b Boundary) Less(o Boundary) bool { return b.Compare(o) < 0 }

// Precedes reports whether a partition lies behind the boundary.
func (b Boundary) Precedes(t Token, key []byte) bool {
	return b.Token < t || b.Token == t && b.Key != "" && b.Key < string(key)
}

// Earlier returns the first of two boundaries.
func Earlier(a, b Boundary) Boundary {
	if b.Less(a) {
		return b
	}
	return a
}

// Later returns the last of two boundaries.
func Later(a, b Boundary) Boundary {
	if a.Less(b) {
		return b
	}
	return a
}

// Midway returns a boundary that separates two partitions, about halfway between them, and with as short a key as it can.
// REQUIRES: a comes before b, and both have keys.
func Midway(a, b Boundary) Boundary {
	if a.Token != b.Token {
		return Boundary{Token: a.Token + Token(uint64(b.Token-a.Token-1)/2)}
	}
	n := 0
	for n < len(a.Key) && a.Key[n] == b.Key[n] {
		n++
	}
	if n == len(a.Key) {
		return a
	}
	middle := b.Key[:n] + string([]byte{b.Key[n] - (b.Key[n]-a.Key[n])/2})
	if middle == b.Key {
		return a
	}
	return Boundary{a.Token, middle}
}

// String returns TOKEN, or TOKEN:KEY with the key in hexadecimal.
func (b Boundary) String() string {
	if b.Key == "" {
		return strconv.FormatInt(int64(b.Token), 10)
	}
	return fmt.Sprintf("%d:%x", b.Token, b.Key)
}

// ParseBoundary reads what String returns.
func ParseBoundary(text string) (Boundary, error) {
	number, digits, _ := strings.Cut(text, ":")
	token, err := strconv.ParseInt(number, 10, 64)
	key, errKey := hex.DecodeString(digits)
	if err != nil || errKey != nil || Token(token) == MinToken && len(key) > 0 {
		return Boundary{}, fmt.Errorf("%q is neither a token, nor a token with a colon and a key in hexadecimal", text)
	}
	return Boundary{Token(token), string(key)}, nil
}

// RangeBetween returns the range between two boundaries. REQUIRES: lower comes before upper.
func RangeBetween(lower, upper Boundary) Range {
	r := Range{Start: lower.Token, End: upper.Token, After: lower.Key, Through: upper.Key}
	if lower.Key != "" {
		r.Start--
	}
	return r
}

// Lower returns the boundary at which a range begins.
func (r Range) Lower() Boundary {
	if r.After != "" {
		return Boundary{r.Start + 1, r.After}
	}
	return Boundary{Token: r.Start}
}

// Upper returns the boundary at which a range ends.
func (r Range) Upper() Boundary { return Boundary{r.End, r.Through} }

// HasKeys reports whether the range begins or ends among the partitions of one token.
func (r Range) HasKeys() bool { return r.After != "" || r.Through != "" }

// Tokens returns the smallest range of whole tokens that covers r.
func (r Range) Tokens() Range { return Range{Start: r.Start, End: r.End} }

// Holds reports whether a partition lies in the range.
func (r Range) Holds(t Token, key []byte) bool {
	return r.Contains(t) && (!r.HasKeys() || r.Lower().Precedes(t, key) && !r.Upper().Precedes(t, key))
}

// Covers reports whether all of o lies in r. REQUIRES: neither wraps.
func (r Range) Covers(o Range) bool {
	return !o.Lower().Less(r.Lower()) && !r.Upper().Less(o.Upper())
}

// Overlap returns what two ranges have in common, or false. REQUIRES: neither wraps.
func (r Range) Overlap(o Range) (Range, bool) {
	lower, upper := Later(r.Lower(), o.Lower()), Earlier(r.Upper(), o.Upper())
	return RangeBetween(lower, upper), lower.Less(upper)
}

// AppendRange adds a range to an ascending list, and joins it with the last one if they touch.
func AppendRange(list []Range, r Range) []Range {
	if n := len(list); n > 0 && list[n-1].Upper() == r.Lower() {
		list[n-1].End, list[n-1].Through = r.End, r.Through
		return list
	}
	return append(list, r)
}
