package syntax

import (
	"slices"
	"strings"
)

// MaxValuesTokens bounds the tokens in the VALUES of an INSERT and in lists of constants. They do not count towards MaxTokens.
const MaxValuesTokens = 500_000

// tokenBytes is the memory of the tree for one token, at most.
const tokenBytes = 192

// ValuesBytes returns the memory that Parse may allocate for a statement beyond what MaxTokens bounds.
func ValuesBytes(source string) int {
	if len(source) <= MaxTokens {
		return 0
	}
	n := 0
	for t := scan(source, 0); t.kind != end && t.kind != unclosed && n < MaxValuesTokens+MaxTokens; t = scan(source, t.end) {
		n++
	}
	return tokenBytes * max(0, n-MaxTokens)
}

// Write is an INSERT, UPDATE or DELETE.
type Write struct {
	Kind      string // INSERT, UPDATE, DELETE
	With      []*From
	Recursive bool
	Table     *From // with its alias, and the columns of an INSERT

	Values     [][]*Expr // DEFAULT VALUES is one empty row
	Query      *Query    // of an INSERT without Values
	Conflict   *Conflict
	Overriding bool // OVERRIDING SYSTEM VALUE

	Set       []SetClause // of UPDATE, or of ON CONFLICT DO UPDATE
	From      *From       // of UPDATE … FROM and DELETE … USING
	Where     *Expr       // also of ON CONFLICT DO UPDATE
	Returning []Item
}

// Conflict is the target of ON CONFLICT. It may be empty.
type Conflict struct {
	At         int
	Terms      []*Expr // columns, or the expressions of an index
	Where      *Expr   // of a partial index
	Constraint string
}

// SetClause is one assignment of SET.
type SetClause struct {
	At     int
	Column string
	Value  *Expr
	// Place counts from 1 the Width columns of (a, b) = (SELECT …), which all have that subquery as their Value.
	Place, Width int
}

// IsDefault reports whether an expression is the keyword DEFAULT.
func IsDefault(source string, e *Expr) bool {
	return e.Kind == Name && slices.Equal(e.Path, []string{"default"}) && source[e.At] != '"'
}

// IsWrite reports whether a statement is an INSERT, UPDATE or DELETE, or has one inside WITH.
func IsWrite(source string) bool {
	if hasWriteVerb(source) {
		return true
	}
	t := scan(source, 0)
	if !t.isWord("with") {
		return false
	}
	for depth, before := 0, t; t.kind != end && t.kind != unclosed; before, t = t, scan(source, t.end) {
		switch {
		case depth == 0 && t.isWord("select"):
			return false
		case t.isSymbol(")"):
			depth--
		case t.isSymbol("("):
			if depth++; depth == 1 && before.isWord("as", "materialized") && hasWriteVerb(source[t.end:]) {
				return true
			}
		}
	}
	return false
}

func (t token) isWriteVerb() bool { return t.isWord("insert", "update", "delete") }

// hasWriteVerb reports whether a text begins with INSERT, UPDATE or DELETE, with or without WITH.
func hasWriteVerb(source string) bool {
	t := scan(source, 0)
	if t.kind != word || t.text != "with" {
		return t.isWriteVerb()
	}
	for depth, closed := 0, false; depth >= 0 && t.kind != end && t.kind != unclosed; t = scan(source, t.end) {
		if closed && t.text != "," && t.text != "as" {
			return t.isWriteVerb()
		}
		if t.kind == symbol && t.text == "(" {
			depth++
		}
		if closed = false; t.kind == symbol && t.text == ")" {
			depth--
			closed = depth == 0
		}
	}
	return false
}

// NeedsSQLSession reports whether only a session that chose SQL may run the statement. Cassandra refuses these
// statements, and its applications rely on that: a DELETE that lacks a key must not delete anything.
func (s *Statement) NeedsSQLSession() bool {
	return s.Copy != nil || s.Write != nil && s.Write.Query == nil || s.WritesInWith()
}

// WritesInWith reports whether the statement's WITH has an INSERT, UPDATE or DELETE.
func (s *Statement) WritesInWith() bool {
	writes := func(f *From) bool { return f.Write != nil }
	return s.Query != nil && slices.ContainsFunc(s.Query.With, writes) ||
		s.Write != nil && slices.ContainsFunc(s.Write.With, writes)
}

// writeAfter reads a write whose WITH clause has been read.
func (p *parser) writeAfter(with []*From, recursive bool) *Write {
	w := &Write{With: with, Recursive: recursive}
	w.Kind = strings.ToUpper(p.next())
	p.stops = []string{"returning"}
	p.mayBeCQL = true
	switch w.Kind {
	case "INSERT":
		p.insert(w)
	case "UPDATE":
		w.Table = p.target()
		p.expect("set")
		if w.Set = p.assignments(); p.accept("from") {
			w.From = p.fromList()
		}
		w.Where = p.where()
	default:
		p.expect("from")
		if w.Table = p.target(); p.accept("using") {
			w.From = p.fromList()
		}
		w.Where = p.where()
	}
	if p.accept("returning") {
		w.Returning = p.items()
	}
	return w
}

func (p *parser) target() *From {
	if p.is("only") && !p.is("only", "set") && !p.is("only", "where") && !p.is("only", ".") && p.peek().kind != end {
		p.next() // no table inherits from another
	}
	f := p.tableName()
	if !p.is("set") {
		f.Alias = p.alias()
	}
	return f
}

func (p *parser) where() *Expr {
	if !p.accept("where") {
		return nil
	}
	if p.is("current", "of") {
		p.unsupported("WHERE CURRENT OF is not supported; name the row by its primary key")
	}
	return p.expr()
}

func (p *parser) insert(w *Write) {
	p.expect("into")
	if w.Table = p.tableName(); p.accept("as") {
		w.Table.Alias = p.name()
	}
	if p.is("(") && !p.isSubquery() {
		w.Table.Columns = p.names()
	}
	w.Overriding = p.accept("overriding", "system", "value")
	switch {
	case w.Table.Columns == nil && p.accept("default", "values"):
		w.Values = [][]*Expr{nil}
	case p.accept("values"):
		w.Values = p.insertedRows()
	default:
		p.mayBeCQL, p.evident = false, false
		w.Query = p.query()
	}
	if at := p.token.at; p.accept("on", "conflict") {
		w.Conflict = &Conflict{At: at}
		p.conflict(w)
	}
}

func (p *parser) insertedRows() [][]*Expr {
	before := p.tokens
	return list(p, func() []*Expr {
		row := enclosed(p, p.expr)
		p.inserted, p.tokens = p.inserted+p.tokens-before, before
		if p.inserted > MaxValuesTokens {
			p.failf("the VALUES of an INSERT may have at most %d tokens; split the statement, or use COPY", MaxValuesTokens)
		}
		return row
	})
}

func (p *parser) conflict(w *Write) {
	c := w.Conflict
	if p.accept("on", "constraint") {
		c.Constraint = p.name()
	} else if p.is("(") {
		c.Terms = enclosed(p, func() *Expr { return p.indexTerm().Expr })
		c.Where = p.where()
	}
	if p.expect("do"); p.accept("nothing") {
		return
	}
	if c.Terms == nil && c.Constraint == "" && p.is("update") {
		p.failf("ON CONFLICT DO UPDATE requires the primary key's columns: ON CONFLICT (key) DO UPDATE")
	}
	p.expect("update", "set")
	w.Set, w.Where = p.assignments(), p.where()
}

func (p *parser) assignments() []SetClause { return slices.Concat(list(p, p.assignment)...) }

// assignment reads a = 1, (a, b) = (1, 2), or (a, b) = (SELECT …).
func (p *parser) assignment() (all []SetClause) {
	at := p.token.at
	if !p.is("(") {
		column := p.name()
		if p.is(".") || p.is("[") {
			p.failf("SET requires a whole column, without the name of its table")
		}
		p.expect("=")
		return []SetClause{{At: at, Column: column, Value: p.expr()}}
	}
	columns := p.names()
	if p.expect("="); p.isSubquery() {
		row := &Expr{Kind: Subquery, At: p.token.at, Text: "value"}
		row.Query = p.subquery()
		row.End = p.last
		for i, column := range columns {
			all = append(all, SetClause{At: at, Column: column, Value: row, Place: i + 1, Width: len(columns)})
		}
		return all
	}
	p.accept("row")
	values := enclosed(p, p.expr)
	if len(values) != len(columns) {
		p.failf("number of columns does not match number of values")
	}
	for i, column := range columns {
		all = append(all, SetClause{At: at, Column: column, Value: values[i]})
	}
	return all
}
