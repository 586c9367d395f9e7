package sql

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/query/sql/syntax"
)

// block is one SELECT that is being bound.
//
// All its expressions are bound over the rows of FROM, with a column for each aggregate. Only then is it known whether rows are grouped, and what comes after
// the groups is lifted onto their keys.
type block struct {
	*binder
	scope   *scope
	node    operators.Node
	clause  clause
	group   operators.Group
	later   []operators.Node // after the groups, in this order; their inputs aren't set yet
	windows map[string]*syntax.Window
	aliases []syntax.Item // what names mean that no table has
}

// clause says what an expression may hold.
type clause uint8

const (
	overRows    clause = iota
	overGroups         // aggregates
	overWindows        // and window functions
)

func (b *binder) newBlock(r relation, s *scope) *block {
	return &block{binder: b, scope: s.inner(r.fields), node: r.node}
}

// enter begins a clause, and gives the one to come back to.
func (k *block) enter(c clause) (before clause) {
	before, k.clause = k.clause, c
	return before
}

func (b *binder) selection(q *syntax.Query, sel *syntax.Select, from relation, s *scope) relation {
	k := b.newBlock(from, s)
	k.windows = sel.Windows
	k.where(sel.Where)
	k.enter(overWindows)
	items := k.items(sel.Items)
	k.aliases = sel.Items
	var order []operators.Order
	for _, o := range q.Order {
		order = append(order, operators.Order{By: k.key(o.Expr, items), Desc: o.Desc, NullsFirst: o.NullsFirst})
	}
	var per []*operators.Expr
	for _, e := range sel.DistinctOn {
		per = append(per, k.key(e, items))
	}
	lift := k.grouping(sel, items)
	for i := range items {
		lift.all(&items[i].Expr)
	}
	lift.order(order)
	lift.list(per)
	r := b.project(relation{k.node, items})
	for i, o := range order {
		if at := slices.IndexFunc(items, func(f field) bool { return f.Equal(o.By) }); at >= 0 {
			order[i].By = r.fields[at].Expr
		} else if sel.Distinct {
			operators.Failf("for SELECT DISTINCT, ORDER BY expressions must appear in the select list; %s does not", o.By)
		} else {
			r.node, order[i].By = b.computed(r.node, o.By)
		}
	}
	if sel.Distinct {
		r.node = distinct(r.node, r.exprs()...)
	}
	if order != nil {
		r.node = &operators.Sort{Input: r.node, Order: order}
	}
	if per != nil {
		r.node = &operators.Limit{Input: r.node, Count: operators.Integer(1), Per: per}
	}
	if q.Limit != nil || q.Offset != nil {
		limit := &operators.Limit{Input: r.node, Count: k.rowCount(q.Limit), Offset: k.rowCount(q.Offset)}
		if sort, ok := r.node.(*operators.Sort); ok {
			sort.Top = limit
		}
		r.node = limit
	}
	return r
}

// computed gives an expression a column, so that it is evaluated once for a row.
func (b *binder) computed(n operators.Node, e *operators.Expr) (operators.Node, *operators.Expr) {
	if e.Op == operators.OpColumn {
		return n, e
	}
	c := b.columnFor(e.String(), e.Type, e)
	return &operators.Project{Input: n, Exprs: []*operators.Expr{e}, As: []int{c.Index}}, c
}

func (k *block) rowCount(e *syntax.Expr) *operators.Expr {
	if e == nil {
		return nil
	}
	n := k.as(e, bigint)
	if !n.Fixed() {
		operators.Failf("LIMIT and OFFSET must be constants or bind parameters")
	}
	return n
}

func (k *block) where(e *syntax.Expr) {
	switch {
	case e == nil:
	case e.Kind == syntax.Call && e.Text == "AND":
		for _, a := range e.Args {
			k.where(a)
		}
	default:
		holds := k.as(e, boolean)
		if a, ok := k.node.(*operators.Apply); ok && a.As == holds && a.Test == "=" && a.Domain == nil { // as a join, IN takes part in their order, and finds rows by key
			sub, value := k.computed(a.Sub, a.Value)
			k.node, holds = &operators.Join{Inputs: []operators.Node{a.Input, distinct(sub, value)}}, operators.Compare("=", a.Left, value)
		}
		k.node = filter(k.node, k.conjuncts(holds)...)
	}
}

func (k *block) items(list []syntax.Item) (fields []field) {
	for _, item := range list {
		if item.Kind != syntax.Star {
			fields = append(fields, field{Expr: k.expr(item.Expr), name: cmp.Or(item.Alias, k.title(item.Expr))})
			continue
		}
		before := len(fields)
		for _, f := range k.scope.fields {
			if f.is(item.Path) && !f.generated {
				fields = append(fields, field{Expr: f.Expr, name: f.name})
			}
		}
		if k.at = item.At; len(fields) == before {
			operators.Failf("no table in the FROM clause matches %s", strings.Join(append(item.Path, "*"), "."))
		}
		if len(fields) > MaxColumns {
			operators.Failf("a select list may have at most %d columns", MaxColumns)
		}
	}
	return fields
}

// title is what a result calls an expression without an alias.
func (b *binder) title(e *syntax.Expr) string {
	switch {
	case e.Kind == syntax.Name:
		return e.Path[len(e.Path)-1]
	case e.Kind == syntax.Call && len(e.Args) == 0:
		return e.Text
	}
	return fmt.Sprintf("%.63s", strings.ToValidUTF8(strings.Join(strings.Fields(b.source[e.At:e.End]), " "), "?"))
}

// key is an item of the select list, by its number or name, or else an expression.
func (k *block) key(e *syntax.Expr, items []field) *operators.Expr {
	if k.at = e.At; e.Kind == syntax.Number {
		n, err := strconv.Atoi(e.Text)
		if err != nil || n < 1 || n > len(items) {
			operators.Failf("position %s is not in the select list", e.Text)
		}
		return k.settle(items[n-1].Expr)
	}
	if e.Kind == syntax.Name && len(e.Path) == 1 && (k.clause != overRows || lookup(k.scope.fields, e.Path...) == nil) {
		if f := lookup(items, e.Path...); f != nil {
			return k.settle(f.Expr)
		}
	}
	return k.settle(k.expr(e))
}

// grouping adds GROUP BY, HAVING, and the steps that waited for them.
func (k *block) grouping(sel *syntax.Select, items []field) lifter {
	g, later := &k.group, k.later
	k.later = nil
	k.enter(overRows)
	for _, e := range sel.Group {
		key := k.key(e, items)
		made := g.Shape().Makes.Without(operators.SetOf(g.As...))
		for _, n := range later {
			made = made.Or(n.Shape().Makes)
		}
		if !operators.ColumnsOf(key).And(made).Empty() {
			operators.Failf("GROUP BY cannot refer to an aggregate, window function or subquery in the select list")
		}
		_, as := k.computed(nil, key)
		g.Keys, g.As, k.Groups = append(g.Keys, key), append(g.As, as.Index), true
	}
	if k.enter(overGroups); sel.Having != nil {
		having := &operators.Filter{Where: k.conjuncts(k.as(sel.Having, boolean))}
		k.later = append(k.later, having)
	}
	lift := lifter{block: k}
	if g.Keys != nil || g.Calls != nil || sel.Having != nil {
		if g.Keys == nil {
			g.Seed = &operators.One{}
		}
		lift.rows, g.Input, k.node = operators.Outputs(k.node), k.node, g
	}
	k.at = sel.Items[0].At
	for _, n := range append(k.later, later...) {
		lift.step(n)
		*n.Shape().Inputs[0], k.node = k.node, n
	}
	return lift
}

// lifter rewrites expressions over rows as ones over their groups.
type lifter struct {
	*block
	rows operators.Set // the columns before the groups; empty without groups
}

func (l lifter) all(places ...**operators.Expr) {
	if l.rows.Empty() {
		return
	}
	for _, p := range places {
		*p = (*p).Replace(func(e *operators.Expr) *operators.Expr {
			l.check()
			if i := slices.IndexFunc(l.group.Keys, e.Equal); i >= 0 {
				return l.columns[l.group.As[i]]
			}
			if e.Op == operators.OpColumn && l.rows.Has(e.Index) {
				operators.Failf("column %s must appear in GROUP BY or be used in an aggregate function, "+
					"such as any_value(%[1]s)", e.Name)
			}
			return nil
		})
	}
}

func (l lifter) list(list []*operators.Expr) {
	for i := range list {
		l.all(&list[i])
	}
}

func (l lifter) order(list []operators.Order) {
	for i := range list {
		l.all(&list[i].By)
	}
}

func (l lifter) step(n operators.Node) {
	switch n := n.(type) {
	case *operators.Filter:
		l.list(n.Where)
	case *operators.Apply:
		l.all(&n.Left)
		l.list(n.Outer)
	case *operators.Window:
		l.all(&n.Call.Filter, &n.Start.Offset, &n.End.Offset)
		l.list(n.Call.Args)
		l.list(n.Partition)
		l.order(n.Call.Order)
		l.order(n.Order)
		for i, o := range n.Order {
			l.node, n.Order[i].By = l.computed(l.node, o.By)
		}
		for i, e := range n.Partition {
			l.node, n.Partition[i] = l.computed(l.node, e)
		}
	}
}
