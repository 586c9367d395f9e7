package syntax

import (
	"slices"
	"strings"
)

// ReferenceKind says what a name in a stored text stands for.
type ReferenceKind uint8

// The kinds of references.
const (
	OtherReference    ReferenceKind = iota // a table, a column, a function or a keyword
	TypeReference                          // the type of a cast or a literal, or a string that is cast to regtype
	RelationReference                      // a string that names a sequence, or is cast to regclass
)

// Reference is a name with its qualifiers.
type Reference struct {
	Kind ReferenceKind
	Path []string
}

func (t token) isSymbol(text string) bool { return t.kind == symbol && t.text == text }

func (t token) isWord(words ...string) bool { return t.kind == word && slices.Contains(words, t.text) }

// beforeStrings are the keywords that a string may follow. Any other name before a string is its type.
var beforeStrings = slices.Concat(reserved, clauses, strings.Fields(`select distinct all and or not case when then else zone escape
	like ilike similar to between symmetric from for in placing by both leading trailing contains key variadic`))

// pathAt reads the names and dots that begin with a token, and returns the last token of them.
func pathAt(source string, first token) (path []string, last token) {
	last = first
	for t := first; t.kind == word || t.kind == quoted; {
		path, last = append(path, t.text), t
		dot := scan(source, t.end)
		if !dot.isSymbol(".") {
			break
		}
		t = scan(source, dot.end)
	}
	return path, last
}

// RewriteReferences calls with for each name in a text. Unless that returns nil, its result replaces the name.
func RewriteReferences(source string, with func(Reference) (path []string)) string {
	var out strings.Builder
	done, calls := 0, []token{{}} // what precedes each open parenthesis
	for before, t := (token{}), scan(source, 0); t.kind != end; before, t = t, scan(source, t.end) {
		var r Reference
		first, call, literal := t, calls[len(calls)-1], ""
		switch {
		case t.isSymbol("("):
			if before.isSymbol("(") {
				before = call
			}
			calls = append(calls, before)
		case t.isSymbol(")"):
			calls = calls[:max(1, len(calls)-1)]
		case t.kind == text:
			next := scan(source, t.end)
			isCast := next.isSymbol("::") || next.isWord("as") && call.isWord("cast")
			isArgument := before.isSymbol("(") && call.isWord("nextval", "currval", "setval") && !next.isSymbol("||")
			if isArgument || isCast && scan(source, next.end).isWord("regclass") {
				r.Kind = RelationReference
			} else if isCast && scan(source, next.end).isWord("regtype") {
				r.Kind = TypeReference
			}
			if r.Kind != OtherReference {
				r.Path, _ = pathAt(t.text, scan(t.text, 0))
			}
		default:
			if r.Path, t = pathAt(source, t); before.isSymbol("::") || before.isWord("as") && call.isWord("cast") {
				r.Kind = TypeReference
			} else if next := scan(source, t.end); r.Path != nil && next.kind == text && !first.isWord(beforeStrings...) {
				r.Kind, literal, t = TypeReference, source[next.at:next.end]+"::", next
			}
		}
		if r.Path == nil {
			continue
		}
		if r.Path = with(r); r.Path != nil {
			out.WriteString(source[done:first.at] + literal + r.text(first.kind == text))
			done = t.end
		}
	}
	return out.String() + source[done:]
}

func (r Reference) text(inString bool) string {
	names := slices.Clone(r.Path)
	for i, name := range names {
		if !plainName.MatchString(name) || slices.Contains(reserved, name) || slices.Contains(clauses, name) || slices.Contains(telling, name) {
			names[i] = `"` + strings.ReplaceAll(name, `"`, `""`) + `"`
		}
	}
	if inString {
		return "'" + strings.ReplaceAll(strings.Join(names, "."), "'", "''") + "'"
	}
	return strings.Join(names, ".")
}
