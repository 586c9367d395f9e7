package syntax

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"

	"pgregory.net/rapid"

	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/budget/budgettest"
)

// tester is what testing's and rapid's T have in common.
type tester interface {
	Helper()
	Fatalf(format string, args ...any)
}

// seeds are all statements of testdata/cql, the wrong ones included.
func seeds(t testing.TB) []string {
	t.Helper()
	files, err := filepath.Glob("../../../testdata/cql/*")
	if err != nil || len(files) == 0 {
		t.Fatal("no testdata", err)
	}
	var all []string
	for _, f := range files {
		b, err := os.ReadFile(f)
		if err != nil {
			t.Fatal(err)
		}
		for _, block := range strings.Split(string(b), "\n----\n") {
			cmd, input, _ := strings.Cut(block[strings.LastIndex(block, "\n\n")+1:], "\n")
			all = append(all, input)
			if cmd == "each" || strings.HasSuffix(cmd, "\neach") {
				all = append(all, strings.Split(input, "\n")...)
			}
		}
		all = append(all, strings.Split(string(b), "\n")...)
	}
	return all
}

// checkParse holds what is true of any text: no panic, errors in bounds and on one line, a stable print, and Split that loses nothing.
func checkParse(t tester, text string) {
	p, err := Parse(text)
	if err == nil {
		stable(t, p)
		return
	}
	var e *Error
	if !errors.As(err, &e) {
		t.Fatalf("error is a %T", err)
	}
	hidden := e.Near == "…" && mayHavePassword(text)
	if e.Offset < 0 || e.Offset > len(text) || !strings.HasPrefix(text[e.Offset:], e.Near) && e.Msg == "" && !hidden {
		t.Fatalf("%q: error points at %d %q", text, e.Offset, e.Near)
	}
	if strings.ContainsAny(err.Error(), "\n\r") || !utf8.ValidString(err.Error()) || !strings.HasPrefix(err.Error(), "line ") {
		t.Fatalf("%q: error is not one line: %q", text, err)
	}
}

// mayHavePassword matches the statements whose errors may hide the offending text.
var mayHavePassword = regexp.MustCompile(`(?is)pas+w|pwd|identified|\b(create|alter)\b.*\b(role|user)\b`).MatchString

func TestErrorThatHidesAPasswordIsWellFormed(t *testing.T) {
	checkParse(t, "CREATE USER 1 INSERT 'u' WITH PASSWORD 'p' SUPERUSER")
	checkParse(t, "'PASW'")
}

func checkSplit(t tester, text string) {
	s := Split(text)
	for _, p := range append(s.Statements, s.Rest) {
		if !strings.HasPrefix(text[p.Pos.Offset:], p.Text) {
			t.Fatalf("%q: piece %q isn't at %d", text, p.Text, p.Pos.Offset)
		}
	}
	if (s.Open == "") != (s.Rest.Text == "") {
		t.Fatalf("%q: open %q but rest %q", text, s.Open, s.Rest.Text)
	}
	for _, p := range s.Statements {
		again := Split(p.Text + "\n;")
		if len(again.Statements) != 1 || again.Statements[0].Text != p.Text {
			t.Fatalf("%q: piece %q splits again: %+v", text, p.Text, again)
		}
	}
}

func FuzzParse(f *testing.F) {
	for _, s := range seeds(f) {
		f.Add(s)
	}
	for _, pattern := range budgettest.Patterns(10) {
		f.Add(pattern)
	}
	f.Fuzz(func(t *testing.T, text string) {
		checkParse(t, text)
		checkSplit(t, text)
		if budgettest.Drawn(text) {
			checkCost(t, text)
		}
	})
}

// checkCost repeats a part of a text. What parsing it allocates, garbage included, must be in proportion to the text and
// to what is charged.
func checkCost(t *testing.T, pattern string) {
	t.Helper()
	text, m := budgettest.Amplify(pattern, 16<<10), budget.NewMeter(t.Context(), nil)
	got := budgettest.Allocated(func() {
		if _, err := ParseLimited(text, Limits{Memory: m}); err != nil && err.Error() == "" {
			t.Errorf("%q: an empty error", pattern)
		}
	})
	if got > 24*len(text)+4*m.Used()+256<<10 {
		t.Errorf("%q: %d bytes are allocated and %d charged for a text of %d", pattern, got, m.Used(), len(text))
	}
}

func TestParsingAllocatesWhatItCharges(t *testing.T) {
	for _, pattern := range budgettest.Patterns(50) {
		checkCost(t, pattern)
	}
}

func TestHidingPasswordsBuildsNoLargeTree(t *testing.T) {
	text := budgettest.Amplify("CREATE TABLE t («a int, «", 1<<20)
	if got := budgettest.Allocated(func() { WithoutPasswords(text) }); got > 8*len(text) {
		t.Errorf("%d bytes are allocated for a text of %d", got, len(text))
	}
}

// One look ahead decides for all parentheses in a row. Each would otherwise read up to the same comparison.
func TestParenthesesOfAPredicateAreCountedAtOnce(t *testing.T) {
	for text, want := range map[string]int{"(((a = 1)))": 3, "(((a + (1)) * 2 = 1))": 2, "((a, b)) = c": 0, "((a": 0} {
		p := parser{lex: newLexer(text)}
		p.next()
		if got := p.predicatesAhead(); got != want {
			t.Errorf("%s: %d parentheses, want %d", text, got, want)
		}
	}
}

// TestMutations cuts, doubles and swaps tokens of good and bad statements.
func TestMutations(t *testing.T) {
	var tokens [][]string
	for _, s := range seeds(t) {
		var ts []string
		for l := newLexer(s); ; {
			tok := l.next()
			if tok.kind == tokenEnd {
				break
			}
			ts = append(ts, tok.text)
		}
		if len(ts) > 0 && len(ts) < 100 {
			tokens = append(tokens, ts)
		}
	}
	rapid.Check(t, func(t *rapid.T) {
		ts := append([]string(nil), tokens[rapid.IntRange(0, len(tokens)-1).Draw(t, "statement")]...)
		for range rapid.IntRange(0, 4).Draw(t, "mutations") {
			i := rapid.IntRange(0, len(ts)-1).Draw(t, "at")
			other := tokens[rapid.IntRange(0, len(tokens)-1).Draw(t, "other")]
			word := other[rapid.IntRange(0, len(other)-1).Draw(t, "word")]
			switch rapid.IntRange(0, 3).Draw(t, "kind") {
			case 0:
				ts = append(ts[:i], append([]string{word}, ts[i:]...)...)
			case 1:
				ts[i] = word
			case 2:
				j := rapid.IntRange(0, len(ts)-1).Draw(t, "with")
				ts[i], ts[j] = ts[j], ts[i]
			case 3:
				if len(ts) > 1 {
					ts = append(ts[:i], ts[i+1:]...)
				}
			}
		}
		text := strings.Join(ts, rapid.SampledFrom([]string{" ", "\n", " /**/ "}).Draw(t, "blank"))
		checkParse(t, text)
		checkSplit(t, text)
	})
}

func TestPrintedUsingKeepsTheOrderOfBindParameters(t *testing.T) {
	checkParse(t, "INSERT INTO t (a) VALUES (1) USING TTL ? AND TIMESTAMP ?")
}

// A list that grows allocates five times its size in all, and holds over twice its size at once.
func TestLongListsOfLargeItemsAreCharged(t *testing.T) {
	for _, pattern := range []string{"CREATE TABLE t («a b,«", "SELECT * FROM t WHERE «k=1 AND «", "UPDATE t SET «a=1,«"} {
		text, m := budgettest.Amplify(pattern, 128<<10), budget.NewMeter(t.Context(), nil)
		got := budgettest.Allocated(func() { _, _ = ParseLimited(text, Limits{Memory: m}) })
		if got > 5*m.Used()/2 {
			t.Errorf("%q: %d bytes are allocated and %d charged", pattern, got, m.Used())
		}
	}
}
