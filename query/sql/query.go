package sql

import (
	"slices"
	"strconv"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/query/sql/syntax"
)

// definition is a table of WITH.
type definition struct {
	*syntax.From
	relation
	read bool
	past *Past // the time at which its query is read
	// again binds the query anew. It is set if the query depends on outer columns, and so cannot be shared.
	again func() relation
}

func (b *binder) query(q *syntax.Query, s *scope) (r relation) {
	if q.Select != nil {
		defer b.inThePast(q.Select.Time)()
	}
	s = s.inner(nil)
	for _, f := range q.With {
		s.with = append(slices.Clip(s.with), b.define(f, q.Recursive, s.inner(nil)))
	}
	sel, first := q.Select, len(b.Scans)
	switch {
	case sel != nil:
		r = b.from(lockLimitedLaterals(sel.From, q.Locks), s)
	case q.Values != nil:
		r = b.values(q.Values, s)
	case q.Op == "":
		r = b.query(q.Left, s)
	default:
		r = b.combine(q, b.query(q.Left, s), b.query(q.Right, s))
	}
	if sel == nil {
		sel = &syntax.Select{Items: []syntax.Item{{Expr: &syntax.Expr{Kind: syntax.Star}}}}
	}
	scans := b.Scans[first:]
	if q.Limit != nil && len(scans) == 1 && plan.SharesTokens(scans[0].Table) && pagesByToken(sel) && !b.inStoredView() {
		b.at = sel.Where.At
		eval.FailAs(sqlstate.FeatureNotSupported, "%s", plan.TokenPagingRefusal(scans[0].Table))
	}
	r = b.lock(b.selection(q, sel, r, s), q.Locks, scans)
	b.closeDefinitions(s.with[len(s.with)-len(q.With):], &r.node)
	return r
}

// define binds a table of WITH.
func (b *binder) define(f *syntax.From, recursive bool, s *scope) *definition {
	if f.Write != nil {
		return b.defineWrite(f, s)
	}
	d := b.share(f, true, func() relation {
		defer func(before *syntax.From) { b.defines = before }(b.defines)
		b.defines = f
		if q := f.Query; recursive && q.Op == "union" && q.With == nil && q.Order == nil && q.Limit == nil && q.Offset == nil {
			return b.recursion(f, s)
		}
		return b.query(f.Query, s)
	})
	if d.again != nil && isVolatile(d.node) {
		shared := &operators.Shared{Name: f.Alias, Input: d.node, Columns: eval.ColumnsOf(d.exprs()...), Outer: free(d.node)}
		d.node, d.again = shared, nil
	}
	return d
}

// rereadable binds a subquery for one reader or for several.
func (b *binder) rereadable(f *syntax.From, s *scope, several bool) *definition {
	b.countPart()
	return b.share(f, several, func() relation { return b.query(f.Query, s) })
}

// share binds a query that is computed once for all its readers, unless it depends on outer columns.
func (b *binder) share(f *syntax.From, several bool, bind func() relation) *definition {
	d, r := &definition{From: f, past: b.past}, bind()
	if several && free(r.node).Empty() || (isVolatile(r.node) || hasEffects(r.node)) && isIndependent(r.node) {
		r.node = &operators.Shared{Name: f.Alias, Input: r.node, Columns: eval.ColumnsOf(r.exprs()...)}
	} else {
		d.again = bind
	}
	d.relation = b.aliased(r, f)
	return d
}

func (b *binder) recursion(f *syntax.From, s *scope) relation {
	first := b.report(b.query(f.Query.Left, s))
	for _, c := range first.exprs() {
		delete(b.loose, c) // later rounds put values there
	}
	last := &operators.Given{Name: "Previous iteration of " + f.Alias, Columns: eval.ColumnsOf(first.exprs()...)}
	self := &definition{From: f, past: b.past, relation: relation{last, first.fields}.named(f)}
	next := b.query(f.Query.Right, &scope{outer: s, with: append(slices.Clip(s.with), self)})
	if !self.read {
		return b.combine(f.Query, first, next)
	}
	b.prepareReruns(next.node)
	next = b.report(next)
	sameWidth(first, next)
	b.noteNumbered(first.fields)
	for i, c := range first.fields {
		if t := b.common(c.Expr, next.fields[i].Expr); eval.ClassOf(t) != eval.ClassOf(c.Type) {
			eval.FailAs(sqlstate.DatatypeMismatch,
				"recursive query column %s has type %s in the non-recursive term but %s in the recursive term; "+
					"cast the non-recursive term", c.name, c.Type, t)
		}
	}
	return relation{&operators.Recursion{First: first.node, Next: b.into(first, next), Last: last, Columns: first.exprs(),
		Distinct: !f.Query.All}, first.fields}
}

// read gives a definition's rows in columns of this reader's own.
func (b *binder) read(d *definition) relation {
	if d.Write != nil && d.Write.Returning == nil {
		eval.FailAs(sqlstate.FeatureNotSupported, "WITH query %s does not have a RETURNING clause", d.Alias)
	}
	if d.again != nil {
		if b.countPart(); d.read {
			d.relation = d.again().named(d.From)
		}
	} else if shared, ok := d.node.(*operators.Shared); ok {
		b.readers[shared]++
	} else if b.defines != d.From {
		eval.Failf("recursive reference to %s must not appear in a nested WITH clause", d.Alias)
	}
	d.read = true
	r := b.project(d.relation)
	r.node.(*operators.Project).Hides = operators.Outputs(d.node)
	return r
}

func (b *binder) values(rows [][]*syntax.Expr, s *scope) relation {
	var list []relation
	for _, row := range rows {
		k := b.newBlock(relation{node: &operators.One{}}, s)
		var fields []field
		for i, e := range row {
			fields = append(fields, field{Expr: k.expr(e), name: "column" + strconv.Itoa(i+1)})
		}
		list = append(list, relation{k.node, fields})
	}
	return b.union(list...)
}

func sameWidth(a, b relation) {
	if len(a.fields) != len(b.fields) {
		eval.FailAs(sqlstate.SyntaxError, "both sides of UNION, INTERSECT or EXCEPT must have the same number of "+
			"columns, got %d and %d", len(a.fields), len(b.fields))
	}
}

// into gives the rows of one relation in the columns of another.
func (b *binder) into(to, r relation) operators.Node {
	p := &operators.Project{Input: r.node}
	for i, f := range to.fields {
		p.Exprs, p.As = append(p.Exprs, b.convert(r.fields[i].Expr, f.Type)), append(p.As, f.Index)
	}
	return p
}

func (b *binder) union(list ...relation) (out relation) {
	for i, f := range list[0].fields {
		var all []*eval.Expr
		for _, r := range list {
			sameWidth(list[0], r)
			all = append(all, r.fields[i].Expr)
		}
		out.fields = append(out.fields, field{Expr: b.columnFor(f.name, b.common(all...), all...), name: f.name,
			postgresName: f.postgresName})
	}
	u := &operators.Union{Columns: eval.ColumnsOf(out.exprs()...)}
	for _, r := range list {
		u.Inputs = append(u.Inputs, b.into(out, r))
	}
	out.node = u
	return out
}

// distinct groups by columns, which keep their numbers.
func distinct(n operators.Node, columns ...*eval.Expr) *operators.Group {
	g := &operators.Group{Input: n, Keys: columns}
	for _, c := range columns {
		g.As = append(g.As, c.Index)
	}
	return g
}

// combine is a set operation. INTERSECT and EXCEPT count how often each side has a row, and give it as often as follows from that.
func (b *binder) combine(q *syntax.Query, left, right relation) relation {
	if b.at = q.Right.At; q.Op == "union" && q.All {
		b.noteNumbered(slices.Concat(left.fields, right.fields))
	} else {
		b.noteRow(slices.Concat(left.fields, right.fields))
	}
	if sameWidth(left, right); q.Op == "union" {
		r := b.union(left, right)
		if !q.All {
			r.node = distinct(r.node, r.exprs()...)
		}
		return r
	}
	n, zero, one := len(left.fields), eval.Integer(0), eval.Integer(1)
	left.fields = append(left.fields, field{Expr: one, name: "left"}, field{Expr: zero, name: "right"})
	right.fields = append(right.fields, field{Expr: zero}, field{Expr: one})
	r := b.union(left, right)
	g := distinct(r.node, r.exprs()[:n]...)
	var counts []*eval.Expr
	for _, side := range r.exprs()[n:] {
		c := &eval.Call{Name: map[bool]string{true: "sum", false: "max"}[q.All], Args: []*eval.Expr{side}, As: b.column(side.Name, bigint)}
		g.Calls, counts = append(g.Calls, c), append(counts, c.As)
	}
	times := eval.Extreme("least", counts...)
	if q.Op == "except" {
		times = b.function("-", counts...)
	}
	copies, _ := b.repeated(g, times)
	return relation{copies, r.fields[:n]}
}
