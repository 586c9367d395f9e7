package prometheus

import (
	"errors"
	"fmt"
	"iter"
	"regexp/syntax"
	"strings"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/promql/parser"
	"github.com/prometheus/prometheus/util/strutil"
)

// patternBytes is charged for each unit of a regular expression's size. It is compiled by the parser, by the engine and
// for the replicas.
const patternBytes = 256

func newParser() parser.Parser { return parser.NewParser(parser.Options{}) }

// tokens yields a text's tokens up to its end or its first error, which the parser reports.
func tokens(text string) iter.Seq[parser.Item] {
	return func(yield func(parser.Item) bool) {
		var item parser.Item
		for lexer := parser.Lex(text); ; {
			if lexer.NextItem(&item); item.Typ == parser.EOF || item.Typ == parser.ERROR || !yield(item) {
				return
			}
		}
	}
}

// withoutStrings returns a query with ? for each string, since label values are users' data, and without comments.
func withoutStrings(text string) string {
	var b strings.Builder
	end := 0
	for item := range tokens(text[:min(len(text), MaxQueryBytes)]) {
		if int(item.Pos) > end {
			b.WriteByte(' ')
		}
		switch end = int(item.Pos) + len(item.Val); item.Typ {
		case parser.STRING:
			b.WriteByte('?')
		case parser.COMMENT:
		default:
			b.WriteString(item.Val)
		}
	}
	return b.String()
}

// admit checks a text against the limits before the parser sees it, which compiles regular expressions as it goes.
func (c *call) admit(text string) error {
	if len(text) > MaxQueryBytes {
		return fmt.Errorf("it has %d bytes, and the limit is %d", len(text), MaxQueryBytes)
	}
	count, size := 0, 0
	for item := range tokens(text) {
		if count++; count > MaxTokens {
			return fmt.Errorf("it has more than the limit of %d names, numbers, strings and operators", MaxTokens)
		}
		if item.Typ != parser.STRING {
			continue
		}
		pattern, _ := strutil.Unquote(item.Val) // the parser reports a bad string
		if tree, err := syntax.Parse(pattern, syntax.Perl); err == nil {
			size += patternSize(tree)
		}
		if size > MaxPatternSize {
			return fmt.Errorf("its regular expressions exceed the limit of %d characters, with repetitions written out",
				MaxPatternSize)
		}
	}
	return c.memory.Charge((count + size) * patternBytes)
}

func patternSize(tree *syntax.Regexp) int {
	size := max(1, len(tree.Rune))
	for _, sub := range tree.Sub {
		size += patternSize(sub)
	}
	if tree.Op == syntax.OpRepeat {
		size *= max(1, tree.Min, tree.Max)
	}
	return min(size, MaxPatternSize+1)
}

// expression parses the parameter query.
func (c *call) expression() (parser.Expr, error) {
	text := c.form.Get("query")
	if err := c.admit(text); err != nil {
		return nil, badData("query", err)
	}
	expr, err := newParser().ParseExpr(text)
	if err != nil {
		return nil, badData("query", err)
	}
	if depthOf(expr) > MaxDepth {
		return nil, badData("query", fmt.Sprintf("its expressions are nested deeper than the limit of %d", MaxDepth))
	}
	return expr, nil
}

func depthOf(node parser.Node) (depth int) {
	for child := range parser.ChildrenIter(node) {
		depth = max(depth, depthOf(child))
	}
	return depth + 1
}

// selectors parses the parameters match[]. Without any, one selector matches all series.
func (c *call) selectors() ([][]*labels.Matcher, error) {
	texts := c.form["match[]"]
	if len(texts) == 0 {
		return [][]*labels.Matcher{nil}, nil
	}
	var all [][]*labels.Matcher
	size := 0
	for _, text := range texts {
		if size += len(text); size > MaxQueryBytes {
			return nil, badData("match[]", fmt.Sprintf("the selectors exceed the limit of %d bytes", MaxQueryBytes))
		}
		if err := c.admit(text); err != nil {
			return nil, badData("match[]", err)
		}
		matchers, err := newParser().ParseMetricSelector(text)
		if err == nil && matchesEmpty(matchers) {
			err = errors.New("match[] must contain at least one non-empty matcher")
		}
		if err != nil {
			return nil, badData("match[]", err)
		}
		all = append(all, matchers)
	}
	return all, nil
}

func matchesEmpty(matchers []*labels.Matcher) bool {
	for _, m := range matchers {
		if !m.Matches("") {
			return false
		}
	}
	return true
}
