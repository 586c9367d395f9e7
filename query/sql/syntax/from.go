package syntax

import (
	"cmp"
	"slices"
)

// fromList reads the tables of FROM, with the commas between them.
func (p *parser) fromList() *From {
	f := p.joins()
	for ; p.accept(","); p.deeper() {
		f = &From{At: p.token.at, Join: "inner", Left: f}
		f.Right = p.joins()
	}
	return f
}

func (p *parser) joins() *From {
	defer p.back(p.deeper())
	f := p.table()
	for ; p.isJoin(); p.deeper() {
		f = p.join(f)
	}
	return f
}

var joinKinds = []string{"inner", "cross", "left", "right", "full", "semi", "anti"}

func (p *parser) isJoin() bool {
	for _, kind := range joinKinds {
		if p.is(kind) {
			return true
		}
	}
	return p.is("natural") || p.is("join") || p.isAsOf()
}

// isAsOf reports whether ASOF begins a join. Elsewhere the word is a name.
func (p *parser) isAsOf() bool {
	if !p.is("asof") {
		return false
	}
	t := p.peek()
	return t.kind == word && (t.text == "join" || slices.Contains(joinKinds, t.text))
}

func (p *parser) join(left *From) *From {
	defer p.back(p.deeper())
	at := p.token.at
	natural := p.accept("natural")
	asOf := !natural && p.accept("asof")
	kind := p.oneOf(joinKinds...)
	if p.evident = p.evident || asOf; asOf && kind != "" && kind != "inner" && kind != "left" {
		p.failf("an ASOF JOIN must be an inner join or a LEFT JOIN")
	}
	p.accept("outer")
	p.expect("join")
	f := &From{At: at, Join: cmp.Or(kind, "inner"), Left: left, Right: p.table(), Natural: natural, AsOf: asOf}
	switch {
	case kind == "cross" && natural:
		p.failf("a CROSS JOIN can't be NATURAL")
	case natural:
		f.End = p.last
		return f
	case kind == "cross":
		f.Join = "inner"
		return f
	}
	for ; p.isJoin(); p.deeper() { // a JOIN b JOIN c ON … ON …
		f.Right = p.join(f.Right)
	}
	if p.accept("using") {
		f.Using = p.names()
	} else {
		p.expect("on")
		f.On = p.expr()
	}
	return f
}

func (p *parser) tableName() *From {
	f := &From{At: p.token.at}
	if f.Name = p.name(); p.accept(".") {
		f.Keyspace, f.Name = f.Name, p.label()
	}
	if p.accept(".") {
		f.Database, f.Keyspace, f.Name = f.Keyspace, f.Name, p.label()
	}
	f.End = p.last
	return f
}

// isKeywordBeforeTable reports whether a word comes that could also be the name of a table with an alias.
func (p *parser) isKeywordBeforeTable(keyword string) bool {
	if !p.is(keyword) {
		return false
	}
	t := p.peek()
	if t.kind == word && (slices.Contains(reserved, t.text) || slices.Contains(clauses, t.text)) {
		return false
	}
	after := p.scan(t.end).text
	return t.text == "(" || (t.kind == word || t.kind == quoted) && (after == "(" || after == "." || t.text == "rows")
}

func (p *parser) table() *From {
	f := &From{At: p.token.at}
	lateral := p.isKeywordBeforeTable("lateral") && p.accept("lateral")
	if p.is("only") && p.peek().text != "(" && p.isKeywordBeforeTable("only") { // no table inherits from another
		p.next()
	}
	switch {
	case p.isSubquery():
		f.Query, f.Lateral = p.subquery(), lateral
	case p.accept("("):
		f = p.joins()
		if p.expect(")"); f.Join == "" {
			return f
		}
	case p.accept("rows", "from"):
		f.Calls = enclosed(p, p.primary)
		f.Name = f.Calls[0].Text
	default:
		if f = p.tableName(); p.is("(") {
			call := p.function([]string{f.Name})
			call.At, call.End = f.At, p.last
			if f.Calls = []*Expr{call}; f.Keyspace != "" && f.Keyspace != "pg_catalog" {
				call.Path = []string{f.Keyspace}
			}
		}
	}
	f.Ordinality = f.Calls != nil && p.accept("with", "ordinality")
	if p.forSystemTime(f); p.isSample() {
		p.sample(f)
	} else if f.Calls != nil && p.is("as", "(") {
		p.next()
		p.readColumnAliases(f)
	} else if alias := p.alias(); alias != "" {
		if f.Alias = alias; p.is("(") {
			p.readColumnAliases(f)
		}
		if p.forSystemTime(f); p.isSample() {
			p.sample(f)
		}
	}
	return f
}

// readColumnAliases reads the names after a table's alias. Those of a function may all have types.
func (p *parser) readColumnAliases(f *From) {
	f.Columns = enclosed(p, func() string {
		name := p.name()
		if at := p.token.at; f.Calls != nil && !p.is(",") && !p.is(")") {
			cast := p.typeName().cast(&Expr{Kind: Null, At: at, End: at})
			cast.At, cast.End = at, p.last
			f.Types = append(f.Types, cast)
		}
		return name
	})
	if f.Types != nil && len(f.Types) != len(f.Columns) {
		p.failf("each column of a column definition list requires a type")
	}
}

func (p *parser) isSample() bool {
	return p.peek().kind == word && p.isKeywordBeforeTable("tablesample")
}

func (p *parser) sample(f *From) {
	if f.Name == "" || f.Calls != nil {
		p.failf("TABLESAMPLE can be applied only to a table")
	}
	if p.next(); p.oneOf("bernoulli", "system") == "" {
		p.expected("BERNOULLI or SYSTEM")
	}
	if f.Sample = p.operandInParentheses(); p.accept("repeatable") {
		f.Seed = p.operandInParentheses()
	}
}
