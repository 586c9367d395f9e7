package syntax

import "iter"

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
