package row

import (
	"cmp"
	"iter"
	"slices"

	"github.com/nodedb/nodedb/vnodes"
)

// AllTokens is the whole ring as a range that doesn't wrap.
var AllTokens = vnodes.Range{Start: vnodes.MinToken, End: vnodes.MaxToken}

// Spans give each token a value. They are immutable. Their ends ascend to MaxToken, and neighbours have different
// values. Empty spans give every token the zero value. The ranges that their functions accept must not wrap.
// Like trie.Map, the type has no methods.
type Spans[V comparable] []Span[V]

// Span is the value of the tokens after the previous span, up to and including End.
type Span[V comparable] struct {
	End   vnodes.Token
	Value V
}

// OneSpan gives all tokens the same value.
func OneSpan[V comparable](value V) Spans[V] { return Spans[V]{{vnodes.MaxToken, value}} }

// TokensOf returns the set of the tokens in ranges that ascend by their starts. The ranges may overlap.
func TokensOf(ranges ...vnodes.Range) (set Spans[bool]) {
	for _, r := range ranges {
		set = extend(extend(set, r.Start, false), r.End, true)
	}
	return extend(set, vnodes.MaxToken, false)
}

// OnlyToken returns the range of one token.
func OnlyToken(t vnodes.Token) vnodes.Range {
	t = max(t, vnodes.MinToken+1)
	return vnodes.Range{Start: t - 1, End: t}
}

// extend gives a value to the tokens up to end that have none yet. It changes s, which must be under construction.
func extend[V comparable](s Spans[V], end vnodes.Token, value V) Spans[V] {
	switch last := len(s) - 1; {
	case end == vnodes.MinToken, last >= 0 && end <= s[last].End:
	case last >= 0 && s[last].Value == value:
		s[last].End = end
	default:
		s = append(s, Span[V]{end, value})
	}
	return s
}

func orZero[V comparable](s Spans[V]) Spans[V] {
	if len(s) == 0 {
		return Spans[V]{{End: vnodes.MaxToken}}
	}
	return s
}

// SpanAt returns the span of a token.
func SpanAt[V comparable](s Spans[V], t vnodes.Token) Span[V] {
	i, _ := slices.BinarySearchFunc(s, t, func(span Span[V], t vnodes.Token) int { return cmp.Compare(span.End, t) })
	if i == len(s) {
		return Span[V]{End: vnodes.MaxToken}
	}
	return s[i]
}

// ValueAt returns the value of a token.
func ValueAt[V comparable](s Spans[V], t vnodes.Token) V { return SpanAt(s, t).Value }

// AllHave reports whether all tokens of a range have a value.
func AllHave[V comparable](s Spans[V], r vnodes.Range, value V) bool {
	span := SpanAt(s, r.Start+1)
	return span.Value == value && r.End <= span.End
}

// EachSpan yields the range and the value of each span.
func EachSpan[V comparable](s Spans[V]) iter.Seq2[vnodes.Range, V] {
	return func(yield func(vnodes.Range, V) bool) {
		start := vnodes.MinToken
		for _, span := range orZero(s) {
			if !yield(vnodes.Range{Start: start, End: span.End}, span.Value) {
				return
			}
			start = span.End
		}
	}
}

// Combine gives each token the result of f for its values in a and b.
func Combine[A, B, V comparable](a Spans[A], b Spans[B], f func(A, B) V) (result Spans[V]) {
	for a, b = orZero(a), orZero(b); len(a) > 0 && len(b) > 0; {
		end := min(a[0].End, b[0].End)
		result = extend(result, end, f(a[0].Value, b[0].Value))
		if a[0].End == end {
			a = a[1:]
		}
		if b[0].End == end {
			b = b[1:]
		}
	}
	return result
}

// MapSpans gives each token the result of f for its value in s.
func MapSpans[A, V comparable](s Spans[A], f func(A) V) Spans[V] {
	return Combine(s, nil, func(a A, _ bool) V { return f(a) })
}

// Union returns the tokens that are in either set.
func Union(a, b Spans[bool]) Spans[bool] {
	return Combine(a, b, func(x, y bool) bool { return x || y })
}
