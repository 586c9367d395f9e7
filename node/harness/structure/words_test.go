package structure

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// privateTerms are phrases that nobody outside this project would search for, with the term to use instead. Words that
// also have an ordinary meaning here ("owner", "floor", "share") are left to review.
var privateTerms = []struct {
	pattern *regexp.Regexp
	instead string
}{
	{phrase(`gone for good`), "permanently lost"},
	{phrase(`doors?`), "protocol, port or listener"},
	{phrase(`mend(s|ed|ing)?`), "repair, rebuild or fix"},
	{phrase(`sorted files?`), "SSTables"},
	{phrase(`small letters`), "lower case"},
	{phrase(`column blocks?`), "columnar cache"},
	{phrase(`founders?`), "seed nodes"},
	{phrase(`givers?`), "source"},
	{phrase(`takers?`), "target"},
	{phrase(`heirs?`), "successors"},
	{phrase(`dead rows?`), "tombstones and expired rows"},
	{phrase(`planted bugs?`), "injected bugs"},
	{phrase(`how often rows are kept`), "replication factor"},
}

// keptNames matches names that contain a private term and must stay.
var keptNames = regexp.MustCompile(strings.Join([]string{
	`json:"[^"]*"`, // JSON members are part of the API
	`\w+\.go\b`,    // file names
}, "|"))

// inlineCode matches Markdown's code spans, which quote identifiers. Fenced blocks show output, and are checked.
var inlineCode = regexp.MustCompile("`[^`\n]+`")

// testOnlyFolders hold code whose strings only contributors see.
var testOnlyFolders = []string{"node/harness", "vnodes/base/fault"}

// phrase matches whole words in any case, also across a line break.
func phrase(words string) *regexp.Regexp {
	return regexp.MustCompile(`(?i)\b` + strings.ReplaceAll(words, " ", `\s+`) + `\b`)
}

// privateUse is one use of a private term.
type privateUse struct {
	line    int // from 0
	found   string
	instead string
}

func findPrivateTerms(text string) (uses []privateUse) {
	text = keptNames.ReplaceAllString(text, "_")
	for _, term := range privateTerms {
		for _, at := range term.pattern.FindAllStringIndex(text, -1) {
			uses = append(uses, privateUse{strings.Count(text[:at[0]], "\n"), text[at[0]:at[1]], term.instead})
		}
	}
	return uses
}

// constantText returns the value of a string literal, or of a concatenation of string literals.
func constantText(node ast.Node) (string, bool) {
	switch n := node.(type) {
	case *ast.BasicLit:
		text, err := strconv.Unquote(n.Value)
		return text, err == nil && n.Kind == token.STRING
	case *ast.BinaryExpr:
		left, leftOK := constantText(n.X)
		right, rightOK := constantText(n.Y)
		return left + right, leftOK && rightOK && n.Op == token.ADD
	}
	return "", false
}

// visitPrivateTerms calls report for each private term in the strings under root.
func visitPrivateTerms(root ast.Node, report func(token.Pos, privateUse)) {
	ast.Inspect(root, func(node ast.Node) bool {
		text, ok := constantText(node)
		if !ok {
			return true
		}
		for _, use := range findPrivateTerms(text) {
			report(node.Pos(), use)
		}
		return false
	})
}

func TestMessagesUseCommonTerms(t *testing.T) {
	all, set := load(t)
	for _, s := range all {
		if s.test || slices.ContainsFunc(testOnlyFolders, func(folder string) bool { return isIn(s.pkg, folder) }) {
			continue
		}
		visitPrivateTerms(s.file, func(at token.Pos, use privateUse) {
			t.Errorf("%s:%d: instead of %q, write %s", s.path, set.Position(at).Line, use.found, use.instead)
		})
	}
}

func TestPagesUseCommonTerms(t *testing.T) {
	const root = "../../.."
	for _, page := range tracked(t, "*.md") {
		raw, err := os.ReadFile(filepath.Join(root, page))
		if err != nil {
			t.Error(err)
			continue
		}
		for _, use := range findPrivateTerms(inlineCode.ReplaceAllString(string(raw), "_")) {
			t.Errorf("%s:%d: instead of %q, write %s", page, use.line+1, use.found, use.instead)
		}
	}
}

func TestPrivateTermsAreFound(t *testing.T) {
	for source, want := range map[string]int{
		`f("LIST is answered at CQL's door")`:           1,
		`f("the node is gone " + "for good")`:           1,
		`f("Sorted\nfiles of " + name + " are mended")`: 2,
		`f("json:\"mended\"", "see door.go")`:           0,
		`door("their recommended amendment, outdoors")`: 0,
	} {
		expr, err := parser.ParseExpr(source)
		if err != nil {
			t.Fatal(err)
		}
		got := 0
		visitPrivateTerms(expr, func(token.Pos, privateUse) { got++ })
		if got != want {
			t.Errorf("%s: found %d private terms, want %d", source, got, want)
		}
	}
}
