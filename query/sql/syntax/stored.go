package syntax

import (
	"slices"
	"strings"
)

// This file has the expressions that a table's schema stores as text.

// spanned gives the result of read the place of all that it has read, without parentheses around the whole. Each dump
// and restore would add a pair of those.
func (p *parser) spanned(read func() *Expr) *Expr {
	at := p.token.at
	e := read()
	for e.At, e.End = at, p.last; e.Query == nil; {
		from, to, enclosed := p.inside(e.At, e.End)
		if !enclosed {
			break
		}
		e.At, e.End = from, to
	}
	return e
}

// inside returns the place of what a pair of parentheses encloses, if the pair is all of a part of a text.
func (p *parser) inside(at, end int) (from, to int, enclosed bool) {
	t := p.scan(at)
	if t.kind != symbol || t.text != "(" {
		return 0, 0, false
	}
	from = p.scan(t.end).at
	for depth := 1; depth > 0 && t.end < end; {
		if to, t = t.end, p.scan(t.end); t.kind == symbol {
			depth += map[string]int{"(": 1, ")": -1}[t.text]
		}
	}
	return from, to, t.end == end
}

func (p *parser) wholeExpr() *Expr { return p.spanned(p.expr) }

// ParseExpr reads one expression without bind parameters.
func ParseExpr(source string) (*Expr, *Error) { return parseWhole(source, (*parser).wholeExpr) }

// ParseName reads the name of a relation.
func ParseName(source string) (*From, *Error) { return parseWhole(source, (*parser).tableName) }

func parseWhole[T any](source string, read func(*parser) *T) (e *T, err *Error) {
	defer catch(&e, &err)
	p := newParser(source)
	p.next()
	if e = read(p); p.token.kind != end || p.markers != nil {
		p.expected("the end of the text")
	}
	return e, nil
}

// Has reports whether a test holds for the expression or for one inside it. It does not look into subqueries.
func (e *Expr) Has(test func(*Expr) bool) bool {
	return test(e) || slices.ContainsFunc(e.Args, func(arg *Expr) bool { return arg.Has(test) })
}

// NamesIn returns the names in an expression in the order of its text. Their places leave out parentheses.
func NamesIn(source string, e *Expr) (names []Expr) {
	e.Has(func(part *Expr) bool {
		if part.Kind != Name {
			return false
		}
		name, t := *part, scan(source, part.At)
		for t.kind == symbol {
			t = scan(source, t.end)
		}
		name.At = t.at
		for range 2 * (len(name.Path) - 1) {
			t = scan(source, t.end)
		}
		name.End = t.end
		names = append(names, name)
		return false
	})
	slices.SortFunc(names, func(a, b Expr) int { return a.At - b.At })
	return slices.CompactFunc(names, func(a, b Expr) bool { return a.At == b.At })
}

// StringIn returns where the text of a string lies, without the parentheses or the type that belong to its expression.
func StringIn(source string, e *Expr) (from, to int) {
	t := scan(source, e.At)
	for t.kind == symbol || t.kind == word || t.kind == number {
		t = scan(source, t.end)
	}
	return t.at, t.end
}

// WithoutComments returns a stored text as it is shown to PostgreSQL's tools. They would take a comment that begins with //,
// has a carriage return or is not balanced for statements.
func WithoutComments(source string) string {
	var out strings.Builder
	for done, t := 0, scan(source, 0); t.kind != end; done, t = t.end, scan(source, t.end) {
		gap := source[done:t.at]
		if strings.TrimSpace(gap) != "" {
			gap = " "
		}
		out.WriteString(gap + source[t.at:t.end])
	}
	return out.String()
}
