package syntax

import "cmp"

func (p *parser) query() *Query {
	defer p.back(p.deeper())
	at, recursive := p.token.at, p.accept("with", "recursive")
	var with []*From
	if recursive || p.accept("with") {
		with = list(p, p.definition)
	}
	q := p.combined(func() *Query { return p.combined(p.term, "intersect") }, "union", "except")
	q.At, q.With, q.Recursive, q.Order = at, with, recursive, p.orderBy()
	for {
		switch {
		case q.Limit == nil && p.accept("limit", "all"):
		case q.Limit == nil && p.accept("limit"):
			q.Limit = p.expr()
		case q.Limit == nil && (p.accept("fetch", "first") || p.accept("fetch", "next")):
			q.Limit = p.expr()
			p.oneOf("row", "rows")
			p.expect("only")
		case q.Offset == nil && p.accept("offset"):
			q.Offset = p.expr()
			p.oneOf("row", "rows")
		default:
			return q
		}
	}
}

func (p *parser) definition() *From {
	p.deeper() // it may read the one before
	f := &From{At: p.token.at}
	if f.Alias = p.name(); p.is("(") {
		f.Columns = p.names()
	}
	p.expect("as")
	f.Query = p.subquery()
	return f
}

func (p *parser) combined(term func() *Query, ops ...string) *Query {
	q := term()
	for op := p.oneOf(ops...); op != ""; op = p.oneOf(ops...) {
		p.deeper()
		q = &Query{At: q.At, Op: op, Left: q, All: p.oneOf("all", "distinct") == "all", Right: term()}
	}
	return q
}

// isSubquery reports whether a query in parentheses comes. Of ((SELECT …) … only what follows the inner one tells.
func (p *parser) isSubquery() bool {
	if !p.is("(", "(", "select") {
		return p.is("(", "select") || p.is("(", "with") || p.is("(", "values", "(")
	}
	ahead := *p
	ahead.accept("(", "(")
	for open := 1; open > 0 && ahead.token.kind != end; ahead.next() {
		if ahead.is("(") {
			open++
		} else if ahead.is(")") {
			open--
		}
	}
	return ahead.oneOf("union", "intersect", "except", "order", "limit", ")") != ""
}

func (p *parser) subquery() *Query {
	p.expect("(")
	q := p.query()
	p.expect(")")
	return q
}

func (p *parser) term() *Query {
	q := &Query{At: p.token.at}
	switch {
	case p.is("("):
		q.Left = p.subquery()
	case p.accept("values"):
		q.Values = list(p, func() []*Expr { return enclosed(p, p.expr) })
	default:
		q.Select = p.selection()
	}
	return q
}

func (p *parser) selection() *Select {
	s := &Select{Windows: map[string]*Window{}}
	if p.expect("select"); p.accept("distinct", "on") {
		s.DistinctOn = enclosed(p, p.expr)
	} else {
		s.Distinct = p.oneOf("distinct", "all") == "distinct"
	}
	s.Items = list(p, func() Item {
		if at := p.token.at; p.accept("*") {
			return Item{Expr: &Expr{Kind: Star, At: at}}
		}
		return Item{p.expr(), p.alias()}
	})
	if p.accept("from") {
		for s.From = p.joins(); p.accept(","); p.deeper() {
			s.From = &From{Join: "inner", Left: s.From, Right: p.joins()}
		}
	}
	p.evident = p.evident || s.From != nil && (s.From.Join != "" || s.From.Alias != "" && (p.is("where") || p.is("order") || p.is("limit") || p.is(";") || p.token.kind == end))
	if p.accept("where") {
		s.Where = p.expr()
	}
	if p.accept("group", "by") {
		s.Group = list(p, p.expr)
	}
	if p.accept("having") {
		s.Having = p.expr()
	}
	for more := p.accept("window"); more; more = p.accept(",") {
		name := p.name()
		p.expect("as")
		s.Windows[name] = p.window()
	}
	return s
}

func (p *parser) joins() *From {
	defer p.back(p.deeper())
	for f := p.table(); ; p.deeper() {
		at, natural := p.token.at, p.accept("natural")
		kind := p.oneOf("inner", "cross", "left", "right", "full", "semi", "anti")
		if kind == "" && !natural && !p.is("join") {
			return f
		}
		p.accept("outer")
		p.expect("join")
		switch f = (&From{At: at, Join: cmp.Or(kind, "inner"), Left: f, Right: p.table()}); {
		case kind == "cross" && natural:
			p.failf("a CROSS JOIN can't be NATURAL")
		case natural:
			f.Natural = true
		case kind == "cross":
			f.Join = "inner"
		case p.accept("using"):
			f.Using = p.names()
		default:
			p.expect("on")
			f.On = p.expr()
		}
	}
}

func (p *parser) tableName() *From {
	f := &From{At: p.token.at}
	if f.Name = p.name(); p.accept(".") {
		f.Keyspace, f.Name = f.Name, p.name()
	}
	return f
}

func (p *parser) table() *From {
	f := &From{At: p.token.at}
	switch {
	case p.is("lateral", "("):
		p.failf("LATERAL isn't supported; use a correlated subquery or a window function")
	case p.isSubquery():
		f.Query = p.subquery()
	case p.accept("("):
		f = p.joins()
		p.expect(")")
		return f
	default:
		if f = p.tableName(); p.is("(") {
			f.Call = p.call(f.At, f.Name, enclosed(p, p.expr)...)
		}
	}
	if f.Alias = p.alias(); f.Alias != "" && p.is("(") {
		f.Columns = p.names()
	}
	return f
}

func (p *parser) orderBy() []Order {
	if !p.accept("order", "by") {
		return nil
	}
	return list(p, func() Order {
		o := Order{Expr: p.expr(), Desc: p.oneOf("asc", "desc") == "desc"}
		o.NullsFirst = p.accept("nulls", "first") || !p.accept("nulls", "last") && o.Desc
		return o
	})
}

func (p *parser) window() *Window {
	if !p.accept("(") {
		return &Window{Base: p.name()}
	}
	w := &Window{}
	if p.isName() && !p.is("partition") && !p.is("rows") && !p.is("range") && !p.is("groups") {
		w.Base = p.name()
	}
	if p.accept("partition", "by") {
		w.Partition = list(p, p.expr)
	}
	if w.Order, w.Unit = p.orderBy(), p.oneOf("rows", "range", "groups"); w.Unit != "" {
		between := p.accept("between")
		if w.Start = p.bound(); between {
			p.expect("and")
			w.End = p.bound()
		}
		if w.Start.Side > w.End.Side || w.Start == (Bound{Side: 1}) || w.End == (Bound{Side: -1}) {
			p.failf("the window frame ends before it starts")
		}
	}
	p.expect(")")
	return w
}

func (p *parser) bound() (b Bound) {
	if p.accept("current", "row") {
		return b
	}
	if !p.accept("unbounded") {
		b.Offset = p.arithmetic(0)
	}
	if b.Side = map[string]int{"preceding": -1, "following": 1}[p.oneOf("preceding", "following")]; b.Side == 0 {
		p.expected("PRECEDING or FOLLOWING")
	}
	return b
}
