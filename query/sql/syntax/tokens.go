package syntax

import "iter"

const (
	// A parser may read maxReadings times its text and spareBytes, so that looking ahead takes linear time at worst.
	maxReadings = 32
	spareBytes  = 256 << 10
	// longToken is the length from which a token is remembered, with the space and comments before it.
	longToken = 1 << 10
)

// scanner gives a parser its tokens. The copies of a parser that look ahead share it.
type scanner struct {
	source   string
	read     int   // bytes, each as often as it was scanned
	long     token // the last long token
	longFrom int   // where its scan began
}

// scan returns the first token from a place on.
func (s *scanner) scan(at int) token {
	if at == s.longFrom && s.long.end > 0 {
		return s.long
	}
	t := scan(s.source, at)
	if t.end-at >= longToken {
		s.long, s.longFrom = t, at
	}
	s.read += t.end - at
	if s.read > maxReadings*(len(s.source)+spareBytes) {
		panic(&Error{Source: s.source, At: t.at, Message: "the statement is too complex to parse: use fewer nested parentheses"})
	}
	return t
}

// Tokens yields the offset and the spelling of each token of a text, from an offset on. It leaves out comments.
func Tokens(source string, from int) iter.Seq2[int, string] {
	return func(yield func(int, string) bool) {
		for t := scan(source, from); t.kind != end; t = scan(source, t.end) {
			if !yield(t.at, source[t.at:t.end]) {
				return
			}
		}
	}
}
