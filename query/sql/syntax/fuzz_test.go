package syntax

import (
	"os"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/budget/budgettest"
)

// readers are the functions that go through a whole text without making a tree of it.
var readers = map[string]func(string){
	"RewriteReferences": func(s string) { RewriteReferences(s, func(Reference) []string { return nil }) },
	"TruncateNames":     func(s string) { TruncateNames(s, func(string) bool { return false }) },
	"NameMarkers":       func(s string) { Words(NameMarkers(s), 16) },
	"CheckComments":     func(s string) { _ = CheckComments(s) },
	"CutStatement":      func(s string) { CutStatement(s, 0) },
	"IsWrite":           func(s string) { IsWrite(s) },
	"ValuesBytes":       func(s string) { ValuesBytes(s) },
}

func errorOf[T any](_ T, bad *Error) *Error { return bad }

var parsers = map[string]func(string) *Error{
	"Parse":        func(s string) *Error { return errorOf(Parse(s)) },
	"ParseDDL":     func(s string) *Error { return errorOf(ParseDDL(s)) },
	"ParseCommand": func(s string) *Error { return errorOf(ParseCommand(s)) },
	"SelectInto":   func(s string) *Error { SelectInto(s); return nil },
}

// checkCost repeats a part of a text, and requires allocations in proportion to the result, garbage included.
func checkCost(t *testing.T, pattern string) {
	t.Helper()
	text := budgettest.Amplify(pattern, 16<<10)
	forText := 24*len(text) + 256<<10
	for name, read := range readers {
		if got := budgettest.Allocated(func() { read(text) }); got > forText {
			t.Errorf("%q: %s allocates %d bytes for a text of %d", pattern, name, got, len(text))
		}
	}
	const forMarkers = 2 * 16 * MaxMarkers
	tokens := 0
	for range Tokens(text, 0) {
		tokens++
	}
	for name, parse := range parsers {
		got := budgettest.Allocated(func() { _ = parse(text) })
		if got > forText+forMarkers+4*tokenBytes*tokens {
			t.Errorf("%q: %s allocates %d bytes for %d tokens in %d bytes", pattern, name, got, tokens, len(text))
		}
	}
}

// FuzzSQLParse checks that any text gives a tree or an error that can be shown, at a cost in proportion to its length.
func FuzzSQLParse(f *testing.F) {
	seeds, err := os.ReadFile("../../../testdata/sql/seeds.txt")
	if err != nil {
		f.Fatal(err)
	}
	for seed := range strings.Lines(string(seeds)) {
		f.Add(strings.TrimSpace(seed))
	}
	for _, pattern := range budgettest.Patterns(10) {
		f.Add(pattern)
	}
	f.Fuzz(func(t *testing.T, pattern string) {
		for _, read := range readers {
			read(pattern)
		}
		for name, parse := range parsers {
			if bad := parse(pattern); bad != nil && bad.Error() == "" {
				t.Errorf("%s returns an empty error", name)
			}
		}
		if parsed, bad := Parse(pattern); (parsed == nil) == (bad == nil) {
			t.Errorf("statement %v, error %v", parsed, bad)
		}
		if budgettest.Drawn(pattern) {
			checkCost(t, pattern)
		}
	})
}

func TestReadingAllocatesInProportionToTheText(t *testing.T) {
	for _, pattern := range budgettest.Patterns(10) {
		checkCost(t, pattern)
	}
}

func TestLookingAheadIsLimited(t *testing.T) {
	text := budgettest.Amplify("CREATE TABLE t («a int DEFAULT x.case, «b int)", 64<<10)
	if _, bad := ParseDDL(text); bad == nil || !strings.Contains(bad.Message, "too complex") {
		t.Errorf("each column looks to the end of the text: %v", bad)
	}
	deep := strings.Repeat("((SELECT ", 30) + "'" + strings.Repeat("x", 4<<20) + "'" + strings.Repeat("))", 30)
	if _, bad := Parse("SELECT " + deep); bad != nil {
		t.Errorf("a long string in deep subqueries: %v", bad)
	}
}

func TestTheSearchForTheEndOfACommentIsLimited(t *testing.T) {
	hidden := 0
	line := "--" + strings.Repeat("/* ", 1000)
	if n := opaqueLength(line, &hidden); n != 0 || hidden != maxHiddenComments+1 {
		t.Errorf("a line comment of %d bytes was searched past %d comments", n, hidden)
	}
}

// The parsers of a DO's body and of CQL's options see tokens that ValuesBytes does not count.
func TestHiddenTokensAreLimited(t *testing.T) {
	for pattern, size := range map[string]int{
		"CREATE TABLE t (k int) WITH a = /* /* */ {«'#': 1, «'': 1} /* */ */ 1":                                   2 << 20,
		"DO $$BEGIN CREATE TABLE t (k int CHECK (k IN («1,«1))); EXCEPTION WHEN duplicate_table THEN NULL; END$$": 400 << 10,
	} {
		text := budgettest.Amplify(pattern, size)
		got := budgettest.Allocated(func() { _, _ = ParseDDL(text) })
		if got > 2*tokenBytes*MaxTokens {
			t.Errorf("%s allocates %d bytes", pattern, got)
		}
	}
}

func TestFindingNamesTakesConstantMemory(t *testing.T) {
	for _, unit := range []string{"(", "a.", "a ", "cast("} {
		text := strings.Repeat(unit, 64<<10)
		if got := budgettest.Allocated(func() { readers["RewriteReferences"](text) }); got > 32<<10 {
			t.Errorf("%q repeated: %d bytes are allocated", unit, got)
		}
	}
}
