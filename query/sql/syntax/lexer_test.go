package syntax

import (
	"math/rand/v2"
	"regexp"
	"strings"
	"testing"
	"time"
)

// grammar describes the tokens without quotes, in the order in which they are tried.
var grammar = []struct {
	kind tokenKind
	*regexp.Regexp
}{
	{uuid, regexp.MustCompile(`^[[:xdigit:]]{8}(?:-[[:xdigit:]]{4}){3}-[[:xdigit:]]{12}`)},
	{word, regexp.MustCompile(`^[\pL_][\pL\pM\w$]*`)},
	{blob, regexp.MustCompile(`^0[xX]\w*`)},
	{number, regexp.MustCompile(`^(?:\d+\.?\d*|\.\d+)(?:[eE][-+]\d)?\w*`)},
	{marker, regexp.MustCompile(`^(?:\?|\$\d+|:[A-Za-z_]\w*)`)},
	{symbol, regexp.MustCompile(`^(?::[:=]|.)`)},
}

func byGrammar(s string) (tokenKind, int) {
	for _, p := range grammar {
		if m := p.FindString(s); m != "" {
			return p.kind, len(m)
		}
	}
	return end, 0
}

func TestTokensFollowTheGrammar(t *testing.T) {
	pieces := append(strings.Split("0179.eExXaz_$?:é\u0301٣€\xff", ""), "123e4567-e89b-42d3-", "A456-426614174000", "e-", "E+", ":=", "0 ")
	r := rand.New(rand.NewPCG(1, 1))
	for range 100_000 {
		var s string
		for range 1 + r.IntN(6) {
			s += pieces[r.IntN(len(pieces))]
		}
		if _, _, quoted := scanQuoted(s); quoted > 0 {
			continue
		}
		kind, n := byGrammar(s)
		if got := scan(s, 0); got.kind != kind || got.end != n {
			t.Fatalf("%q starts with kind %d of %d bytes, want kind %d of %d", s, got.kind, got.end, kind, n)
		}
	}
}

// A statement is scanned many times, and a scan cannot be cancelled. At the speed of a regular expression, a token of
// some megabytes outlasts statement_timeout by seconds.
func TestLongTokensAreScannedQuickly(t *testing.T) {
	fastest := func(f func()) time.Duration {
		best := time.Hour
		for range 5 {
			begun := time.Now()
			f()
			best = min(best, time.Since(begun))
		}
		return best
	}
	for _, start := range []string{"", "0.", "1e", "0x", "a", "$", ":a"} {
		s := start + strings.Repeat("7", 100_000)
		if own, slow := fastest(func() { scan(s, 0) }), fastest(func() { byGrammar(s) }); 2*own > slow {
			t.Errorf("%s777… takes %s, and %s with a regular expression", start, own, slow)
		}
	}
}
