package httpapi

import (
	"testing"

	"pgregory.net/rapid"
)

func TestCommasOutsideStrings(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		text := rapid.SliceOf(rapid.SampledFrom([]byte(`",\a`))).Draw(t, "text")
		want, quoted := 0, false
		for i := 0; i < len(text); i++ {
			switch c := text[i]; {
			case c == '"':
				quoted = !quoted
			case quoted && c == '\\':
				i++
			case !quoted && c == ',':
				want++
			}
		}
		if got := commasOutsideStrings(text); got != want {
			t.Fatalf("%s: %d, want %d", text, got, want)
		}
	})
}
