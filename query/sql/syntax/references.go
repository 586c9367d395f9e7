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

// pathAt reads the names and dots that begin with a token, and returns the last token of them. It overwrites the buffer
// with the names. Their number is limited like nesting, because each further name selects a field.
func pathAt(buffer []string, source string, first token) (path []string, last token) {
	path, last = buffer[:0], first
	for t := first; len(path) < MaxDepth && (t.kind == word || t.kind == quoted); {
		path, last = append(path, t.text), t
		dot := scan(source, t.end)
		if !dot.isSymbol(".") {
			break
		}
		t = scan(source, dot.end)
	}
	return path, last
}

// callKind says what the word before a parenthesis means for the names inside.
type callKind uint8

const (
	otherCall callKind = iota
	castCall
	sequenceCall
)

// openCalls is the stack of open parentheses. Those beyond MaxDepth, which no parser accepts, share its last place.
type openCalls struct {
	kinds [MaxDepth + 1]callKind
	depth int
}

func (c *openCalls) innermost() callKind { return c.kinds[min(c.depth, MaxDepth)] }

// open adds the parenthesis that follows a token.
func (c *openCalls) open(before token) {
	kind := otherCall
	switch {
	case before.isSymbol("("):
		kind = c.innermost()
	case before.isWord("cast"):
		kind = castCall
	case before.isWord("nextval", "currval", "setval"):
		kind = sequenceCall
	}
	c.depth++
	c.kinds[min(c.depth, MaxDepth)] = kind
}

func (c *openCalls) close() { c.depth = max(0, c.depth-1) }

// RewriteReferences calls with for each name in a text. Unless that returns nil, its result replaces the name. with may
// change and return the Path, but must not keep it.
func RewriteReferences(source string, with func(Reference) (path []string)) string {
	var out strings.Builder
	var calls openCalls
	done, buffer := 0, []string(nil)
	for before, t := (token{}), scan(source, 0); t.kind != end; before, t = t, scan(source, t.end) {
		var r Reference
		first, call, literal := t, calls.innermost(), ""
		switch {
		case t.isSymbol("("):
			calls.open(before)
		case t.isSymbol(")"):
			calls.close()
		case t.kind == text:
			next := scan(source, t.end)
			isCast := next.isSymbol("::") || next.isWord("as") && call == castCall
			isArgument := before.isSymbol("(") && call == sequenceCall && !next.isSymbol("||")
			if isArgument || isCast && scan(source, next.end).isWord("regclass") {
				r.Kind = RelationReference
			} else if isCast && scan(source, next.end).isWord("regtype") {
				r.Kind = TypeReference
			}
			if r.Kind != OtherReference {
				r.Path, _ = pathAt(buffer, t.text, scan(t.text, 0))
			}
		default:
			if r.Path, t = pathAt(buffer, source, t); before.isSymbol("::") || before.isWord("as") && call == castCall {
				r.Kind = TypeReference
			} else if next := scan(source, t.end); len(r.Path) > 0 && next.kind == text && !first.isWord(beforeStrings...) {
				r.Kind, literal, t = TypeReference, source[next.at:next.end]+"::", next
			}
		}
		if len(r.Path) == 0 {
			continue
		}
		buffer = r.Path
		if r.Path = with(r); r.Path != nil {
			out.Grow(len(source) - done)
			out.WriteString(source[done:first.at])
			out.WriteString(literal + r.text(first.kind == text))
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
