package sql

import (
	"slices"

	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/query/sql/syntax"
)

func (k *block) subquery(e *syntax.Expr) *operators.Expr {
	if k.countPart(); e.Text == "array" {
		operators.FailAs("0A000", "ARRAY(query) is not supported")
	}
	left, r := k.exprs(e.Args), k.query(e.Query, k.scope)
	a, t := &operators.Apply{Sub: r.node, Test: e.Text}, boolean
	switch k.at = e.At; {
	case a.Test == operators.Exists:
	case len(r.fields) != 1:
		operators.Failf("the subquery must return exactly one column, but returns %d", len(r.fields))
	case a.Test == operators.Single:
		a.Value, t = r.fields[0].Expr, r.fields[0].Type
	default:
		both := k.comparable(left[0], r.fields[0].Expr)
		a.Left, a.Value = both[0], both[1]
	}
	a.As = k.columnFor("subquery", t, r.exprs()...)
	if k.apply(a); k.clause == overRows {
		a.Input, k.node = k.node, a
	} else {
		k.later = append(k.later, a)
	}
	return a.As
}

// free gives the columns that a tree looks at and doesn't have: those of queries around it.
func free(n operators.Node) operators.Set {
	s := n.Shape()
	own, inner := s.Uses(), operators.Set(nil)
	for _, in := range s.Inputs {
		own, inner = own.Without(operators.Outputs(*in)), inner.Or(free(*in))
	}
	return own.Or(inner)
}

// apply makes a correlated subquery one that runs once for all outer values.
func (b *binder) apply(a *operators.Apply) *operators.Apply {
	outer := free(a.Sub)
	if a.Number = operators.Integer(0); !outer.Empty() {
		a.Outer, a.Number = b.columnsOf(outer), b.column("outer row", bigint)
		a.Domain = &operators.Given{Name: "Outer values", Columns: outer.Or(operators.ColumnsOf(a.Number))}
		a.Sub = b.forEach(a, a.Sub)
	}
	return a
}

// forEach gives a tree whose rows are those of n for each row of the domain, with its columns. The join with the domain sinks until nothing below it depends on it.
func (b *binder) forEach(a *operators.Apply, n operators.Node) operators.Node {
	if free(n).Empty() {
		return &operators.Join{Inputs: []operators.Node{n, a.Domain}}
	}
	switch n := n.(type) {
	case *operators.Join:
		n.On = append(n.On, b.bothSides(a, &n.Inputs[0], &n.Inputs[1])...)
		return n
	case *operators.OuterJoin:
		if n.Full {
			operators.Failf("a FULL JOIN cannot reference columns of an outer query")
		}
		n.On = append(n.On, b.bothSides(a, &n.Left, &n.Right)...)
		return n
	case *operators.Group:
		n.Keys, n.As = slices.Concat(n.Keys, b.columnsOf(a.Domain.Columns)), slices.Concat(n.As, a.Domain.Columns.List())
		if n.Seed != nil {
			n.Seed = a.Domain
		}
	case *operators.Limit:
		n.Per = append(n.Per, a.Number)
	case *operators.Window:
		n.Partition = append(n.Partition, a.Number)
	case *operators.Union:
		n.Columns = n.Columns.Or(a.Domain.Columns)
	}
	for _, in := range n.Shape().Inputs {
		*in = b.forEach(a, *in)
	}
	return n
}

// bothSides gives the domain to the left side of a join, and a copy to the right where that needs one; then the copies have to be equal.
func (b *binder) bothSides(a *operators.Apply, left, right *operators.Node) (on []*operators.Expr) {
	if *left = b.forEach(a, *left); free(*right).Empty() {
		return nil
	}
	number := b.column(a.Number.Name, bigint)
	*right = &operators.Project{Input: b.forEach(a, *right), Exprs: []*operators.Expr{a.Number}, As: []int{number.Index}, Hides: a.Domain.Columns}
	return []*operators.Expr{operators.Compare("=", a.Number, number)}
}
