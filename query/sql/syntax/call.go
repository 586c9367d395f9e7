package syntax

import (
	"cmp"
	"regexp"
	"slices"
)

// plainName is what a function may be called. No such name is taken for an operator, or needs quotes in CQL.
var plainName = regexp.MustCompile(`^[a-z_][a-z0-9_]*$`)

// function reads a call from its opening parenthesis on.
func (p *parser) function(path []string) *Expr {
	if slices.ContainsFunc(path, func(s string) bool { return !plainName.MatchString(s) }) {
		p.failf("a function name may have only lower-case letters, digits and underscores")
	}
	p.expect("(")
	e := p.arguments(path[len(path)-1])
	if p.expect(")"); e.Kind != Call {
		return e
	}
	e.Path = slices.DeleteFunc(path[:len(path)-1], func(s string) bool { return s == "pg_catalog" })
	if e.Text == "_pg_expandarray" && slices.Equal(e.Path, []string{"information_schema"}) {
		e.Path = nil
	}
	if p.accept("within", "group", "(") {
		e.Within, e.Order = true, p.orderBy()
		p.expect(")")
	}
	if p.accept("filter", "(", "where") {
		e.Filter = p.expr()
		p.expect(")")
	}
	if p.accept("over") {
		e.Over = p.window()
	}
	return e
}

// arguments reads what is between a function's parentheses.
func (p *parser) arguments(name string) *Expr {
	e := p.call(0, name)
	switch {
	case name == "count" && p.accept("*"), name != "count" && p.is(")"):
	case name == "cast":
		of := p.expr()
		p.expect("as")
		return p.typeName().cast(of)
	case name == "extract":
		part := p.literal(p.next())
		if !p.accept(",") {
			p.expect("from")
		}
		e.Args = []*Expr{part, p.expr()}
	case name == "position":
		part := p.restricted()
		p.expect("in")
		e.Text, e.Title, e.Args = "strpos", name, []*Expr{p.expr(), part}
	case name == "trim":
		sides := map[string]string{"leading": "ltrim", "trailing": "rtrim"}
		side := sides[p.oneOf("leading", "trailing", "both")]
		e.Text, e.Title = cmp.Or(side, name), cmp.Or(side, "btrim")
		p.accept("from")
		if e.Args = list(p, p.expr); p.accept("from") {
			e.Args = slices.Insert(e.Args, 0, p.expr())
		}
	default:
		if after := p.peek(); after.kind != symbol || after.text != ")" && after.text != "," {
			e.Distinct = p.oneOf("distinct", "all") == "distinct"
		}
		e.Args = list(p, func() *Expr { return p.argument(e) })
		e.Order = p.orderBy()
		p.keywordArguments(e)
	}
	return e
}

// argument reads a value, or name => value.
func (p *parser) argument(of *Expr) *Expr {
	if p.is("variadic", "array") {
		p.unsupported("VARIADIC is not supported; pass the elements as separate arguments")
	}
	if after := p.peek(); after.kind == symbol && (after.text == "=>" || after.text == ":=") {
		of.Names = append(of.Names, p.name())
		p.next()
	} else if of.Names != nil {
		p.failf("a positional argument cannot follow a named argument")
	}
	return p.expr()
}

// keywordArguments reads the arguments that SQL separates by words instead of commas.
func (p *parser) keywordArguments(e *Expr) {
	add := func(word string) bool {
		found := p.accept(word)
		if found {
			e.Args = append(e.Args, p.expr())
		}
		return found
	}
	switch {
	case e.Text == "group_concat":
		add("separator")
	case len(e.Args) != 1:
	case e.Text == "overlay" && add("placing"):
		if !add("from") {
			p.expected("FROM")
		}
		add("for")
	case e.Text != "substring":
	case add("from"):
		add("for")
	case add("similar"):
		if !add("escape") {
			p.expected("ESCAPE")
		}
	case add("for"):
		if !add("from") {
			e.Args = append(e.Args, p.number("1"))
		}
		e.Args[1], e.Args[2] = e.Args[2], e.Args[1]
	}
}
