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
// values. Empty spans give every token the zero value. The ranges that their methods accept must not wrap.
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
		set = set.extend(r.Start, false).extend(r.End, true)
	}
	return set.extend(vnodes.MaxToken, false)
}

// OnlyToken returns the range of one token.
func OnlyToken(t vnodes.Token) vnodes.Range {
	t = max(t, vnodes.MinToken+1)
	return vnodes.Range{Start: t - 1, End: t}
}

// extend gives a value to the tokens up to end that have none yet. It changes s, which must be under construction.
func (s Spans[V]) extend(end vnodes.Token, value V) Spans[V] {
	switch last := len(s) - 1; {
	case end == vnodes.MinToken, last >= 0 && end <= s[last].End:
	case last >= 0 && s[last].Value == value:
		s[last].End = end
	default:
		s = append(s, Span[V]{end, value})
	}
	return s
}

func (s Spans[V]) orZero() Spans[V] {
	if len(s) == 0 {
		return Spans[V]{{End: vnodes.MaxToken}}
	}
	return s
}

// Find returns the span of a token.
func (s Spans[V]) Find(t vnodes.Token) Span[V] {
	i, _ := slices.BinarySearchFunc(s, t, func(span Span[V], t vnodes.Token) int { return cmp.Compare(span.End, t) })
	if i == len(s) {
		return Span[V]{End: vnodes.MaxToken}
	}
	return s[i]
}

// At returns the value of a token.
func (s Spans[V]) At(t vnodes.Token) V { return s.Find(t).Value }

// Is reports whether all tokens of a range have a value.
func (s Spans[V]) Is(r vnodes.Range, value V) bool {
	span := s.Find(r.Start + 1)
	return span.Value == value && r.End <= span.End
}

// All yields the range and the value of each span.
func (s Spans[V]) All() iter.Seq2[vnodes.Range, V] {
	return func(yield func(vnodes.Range, V) bool) {
		start := vnodes.MinToken
		for _, span := range s.orZero() {
			if !yield(vnodes.Range{Start: start, End: span.End}, span.Value) {
				return
			}
			start = span.End
		}
	}
}

// Combine gives each token the result of f for its values in a and b.
func Combine[A, B, V comparable](a Spans[A], b Spans[B], f func(A, B) V) (result Spans[V]) {
	for a, b = a.orZero(), b.orZero(); len(a) > 0 && len(b) > 0; {
		end := min(a[0].End, b[0].End)
		result = result.extend(end, f(a[0].Value, b[0].Value))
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
