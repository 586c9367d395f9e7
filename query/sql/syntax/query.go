package syntax

import (
	"slices"
	"strings"
)

func (p *parser) query() *Query {
	defer p.back(p.deeper())
	at := p.token.at
	with, recursive := p.with()
	return p.queryAfter(at, with, recursive)
}

// with reads a WITH clause, if one comes.
func (p *parser) with() (definitions []*From, recursive bool) {
	top := p.atTop
	p.atTop = false
	if recursive = p.accept("with", "recursive"); recursive || p.accept("with") {
		definitions = list(p, func() *From { return p.definition(top) })
	}
	return definitions, recursive
}

// queryAfter reads a query whose WITH clause has been read.
func (p *parser) queryAfter(at int, with []*From, recursive bool) *Query {
	q := p.combined(func() *Query { return p.combined(p.term, "intersect") }, "union", "except")
	q.At, q.With, q.Recursive, q.Order = at, with, recursive, p.orderBy()
	for {
		switch {
		case q.Limit == nil && p.accept("limit", "all"):
		case q.Limit == nil && p.accept("limit"):
			q.Limit = p.expr()
		case q.Limit == nil && (p.accept("fetch", "first") || p.accept("fetch", "next")):
			p.fetch(q)
		case q.Offset == nil && p.accept("offset"):
			q.Offset = p.expr()
			p.oneOf("row", "rows")
		case p.accept("for", "update"):
			q.Locks = append(q.Locks, p.lock("update"))
		case p.accept("for", "no", "key", "update"):
			q.Locks = append(q.Locks, p.lock("no key update"))
		case p.accept("for", "share"):
			q.Locks = append(q.Locks, p.lock("share"))
		case p.accept("for", "key", "share"):
			q.Locks = append(q.Locks, p.lock("key share"))
		default:
			return q
		}
	}
}

// lock reads the rest of a locking clause.
func (p *parser) lock(mode string) Lock {
	l := Lock{Mode: mode}
	p.evident, p.locks = true, true
	if p.accept("of") {
		l.Of = list(p, p.tableName)
	}
	if p.accept("nowait") {
		l.Policy = "nowait"
	} else if p.accept("skip", "locked") {
		l.Policy = "skip locked"
	}
	return l
}

func (p *parser) fetch(q *Query) {
	if q.Limit = p.number("1"); p.oneOf("row", "rows") == "" {
		q.Limit = p.expr()
		p.oneOf("row", "rows")
	}
	if q.Ties = p.accept("with", "ties"); !q.Ties {
		p.expect("only")
	} else if q.Order == nil {
		p.failf("WITH TIES requires an ORDER BY clause")
	}
}

// definition reads a table of WITH. Only the WITH at the top of a statement may write.
func (p *parser) definition(top bool) *From {
	p.deeper() // it may read the one before
	f := &From{At: p.token.at}
	if f.Alias = p.name(); p.is("(") {
		f.Columns = p.names()
	}
	if p.expect("as"); !p.accept("not", "materialized") { // either way, the rows are the same
		p.accept("materialized")
	}
	p.expect("(")
	defer p.back(p.deeper())
	at := p.token.at
	with, recursive := p.with()
	if !p.token.isWriteVerb() {
		f.Query = p.queryAfter(at, with, recursive)
		p.expect(")")
		return f
	}
	if !top {
		p.unsupported("a WITH clause that contains INSERT, UPDATE or DELETE must be at the top level of a SELECT, " +
			"INSERT, UPDATE or DELETE statement")
	}
	stops := p.stops
	f.Write = p.writeAfter(with, recursive)
	p.stops, p.mayBeCQL, p.evident = stops, false, true
	p.expect(")")
	return f
}

func (p *parser) combined(term func() *Query, ops ...string) *Query {
	q := term()
	for op := p.oneOf(ops...); op != ""; op = p.oneOf(ops...) {
		p.deeper()
		q = &Query{At: q.At, Op: op, Left: q, All: p.oneOf("all", "distinct") == "all", Right: term()}
		p.checkTimes(q)
	}
	return q
}

// isSubquery reports whether a query in parentheses comes. Of ((SELECT …) … only what follows the inner one tells.
func (p *parser) isSubquery() bool {
	if !p.is("(") {
		return false
	}
	const most = 4 // parentheses before the first word; more are taken for those of an expression
	ahead, leading := *p, 0
	for leading < most && ahead.accept("(") {
		leading++
	}
	if !ahead.is("select") && !ahead.is("with") && !ahead.is("values", "(") && !ahead.isTable() {
		return false
	}
	continues := []string{"union", "intersect", "except", "order", "limit", "offset", "fetch", ")"}
	for open := leading; leading > 1 && ahead.token.kind != end; {
		if ahead.is("(") {
			open++
		} else if ahead.is(")") {
			open--
		}
		if ahead.next(); open < leading {
			if leading = open; !slices.ContainsFunc(continues, func(w string) bool { return ahead.is(w) }) {
				return false
			}
		}
	}
	return true
}

// isTable reports whether TABLE name comes.
func (p *parser) isTable() bool {
	ahead := *p
	return ahead.accept("table") && ahead.isName()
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
	case p.isTable():
		p.next()
		p.evident = true
		q.Select = &Select{Items: []Item{{Expr: &Expr{Kind: Star, At: q.At}}}, From: p.tableName()}
		q.Select.From.AfterTable = true
	default:
		q.Select = p.selection()
	}
	return q
}

func (p *parser) selection() *Select {
	inExists := p.inExists
	p.inExists = false
	s := &Select{Windows: map[string]*Window{}}
	if p.expect("select"); p.accept("distinct", "on") {
		s.DistinctOn = enclosed(p, p.expr)
	} else {
		s.Distinct = p.oneOf("distinct", "all") == "distinct"
	}
	if p.is("from") && inExists { // nobody sees the columns
		s.Items = []Item{{Expr: p.number("1")}}
	} else {
		s.Items = p.items()
	}
	if p.accept("from") {
		s.From = p.fromList()
		s.Time = p.asOfSystemTime()
	}
	p.evident = p.evident || s.From != nil && (s.From.Join != "" ||
		s.From.Alias != "" && (p.is("where") || p.is("order") || p.is("limit") || p.is(";") || p.token.kind == end))
	if p.accept("where") {
		s.Where = p.expr()
	}
	if p.accept("group", "by") {
		if after := p.peek(); after.kind == quoted || after.text == "(" ||
			after.kind == word && !slices.Contains(clauses, after.text) && !slices.Contains(reserved, after.text) {
			s.GroupDistinct = p.oneOf("distinct", "all") == "distinct"
		}
		s.Group = list(p, p.groupingElement)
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

// items reads a select list.
func (p *parser) items() []Item {
	return list(p, func() Item {
		if at := p.token.at; p.accept("*") {
			return Item{Expr: &Expr{Kind: Star, At: at}}
		}
		return Item{p.expr(), p.alias()}
	})
}

// groupingElement reads an item of GROUP BY.
func (p *parser) groupingElement() *Expr {
	defer p.back(p.deeper())
	switch at := p.token.at; {
	case p.accept("(", ")"):
		return p.call(at, "ROW")
	case p.is("rollup", "("), p.is("cube", "("):
		p.evident = true
		return p.call(at, strings.ToUpper(p.next()), enclosed(p, p.expr)...)
	case p.accept("grouping", "sets"):
		return p.call(at, "GROUPING SETS", enclosed(p, p.groupingElement)...)
	}
	return p.expr()
}

func (p *parser) orderBy() []Order {
	if !p.accept("order", "by") {
		return nil
	}
	return list(p, func() Order {
		o := Order{Expr: p.expr(), Desc: p.accept("using", ">") || p.oneOf("asc", "desc") == "desc"}
		p.accept("using", "<")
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
		if p.accept("exclude", "current", "row") {
			w.Exclude = "row"
		} else if p.accept("exclude") && !p.accept("no", "others") {
			if w.Exclude = p.oneOf("group", "ties"); w.Exclude == "" {
				p.expected("CURRENT ROW, GROUP, TIES or NO OTHERS")
			}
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
		b.Offset = p.restricted()
	}
	if b.Side = map[string]int{"preceding": -1, "following": 1}[p.oneOf("preceding", "following")]; b.Side == 0 {
		p.expected("PRECEDING or FOLLOWING")
	}
	return b
}
