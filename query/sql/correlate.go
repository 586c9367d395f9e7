package sql

import (
	"slices"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
)

// free gives the columns that a tree looks at and doesn't have: those of queries around it.
func free(n operators.Node) eval.Set {
	s := n.Shape()
	own, inner := s.Uses(), eval.Set(nil)
	for _, in := range s.Inputs {
		own, inner = own.Without(operators.Outputs(*in)), inner.Or(free(*in))
	}
	return own.Or(inner)
}

// apply decides how often a subquery is evaluated, and decorrelates it.
func (b *binder) apply(a *operators.Apply) *operators.Apply {
	if a.Test == operators.Exists && (hasEffects(a.Sub) || variesByRow(a.Sub)) {
		a.Sub = firstRowOnly(a.Sub)
	}
	switch {
	case free(a.Sub).Empty():
		a.Sub = b.computedOnce(a.Sub, eval.ColumnsOf(a.Value))
	case hasEffects(a.Sub):
		a.Runs = operators.InTurn
	case variesByRow(a.Sub):
		a.Runs = operators.PerRow
	}
	return b.decorrelate(a)
}

// decorrelate makes a correlated subquery one that runs once for all outer values.
func (b *binder) decorrelate(a *operators.Apply) *operators.Apply {
	outer := free(a.Sub)
	if a.Number = eval.Integer(0); !outer.Empty() {
		a.Outer, a.Number = b.columnsOf(outer), b.column("outer row", bigint)
		a.Domain = &operators.Given{Name: "Outer values", Columns: outer.Or(eval.ColumnsOf(a.Number))}
		for _, with := range b.perRowIn(a.Sub) {
			a.Runs = operators.InTurn
			with.Input, with.Outer, with.Per = b.forEach(a, with.Input), nil, a.Domain
		}
		a.Sub = b.forEach(a, a.Sub)
		b.prepareReruns(a.Sub)
	}
	return a
}

// forEach gives a tree whose rows are those of n for each row of the domain, with its columns. The join with the domain
// sinks until nothing below it depends on it.
func (b *binder) forEach(a *operators.Apply, n operators.Node) operators.Node {
	if free(n).Empty() {
		repeatVolatile(a, n)
		return &operators.Join{Inputs: []operators.Node{n, a.Domain}}
	}
	switch n := n.(type) {
	case *operators.Join:
		n.On = append(n.On, b.bothSides(a, &n.Inputs[0], &n.Inputs[1])...)
		return n
	case *operators.OuterJoin:
		if n.Full {
			return b.fullJoinForEach(a, n)
		}
		n.On = append(n.On, b.bothSides(a, &n.Left, &n.Right)...)
		return n
	case *operators.AsOfJoin:
		n.Equal = append(n.Equal, b.bothSides(a, &n.Left, &n.Right)...)
		return n
	case *operators.Shared: // It belongs to a subquery further out, which has one row at a time.
		return &operators.Join{Inputs: []operators.Node{n, a.Domain}}
	case *operators.GapFill:
		eval.FailAs("0A000", "%s cannot be part of a query that references columns of an outer query", gapfillName)
	case *operators.Group:
		n.Keys, n.As = slices.Concat(n.Keys, b.columnsOf(a.Domain.Columns)), slices.Concat(n.As, a.Domain.Columns.List())
		if n.Seed != nil {
			*rowSource(&n.Seed) = a.Domain
		}
	case *operators.Limit:
		return b.inOrderForEach(a, n)
	case *operators.Recursion:
		return b.recursionForEach(a, n)
	case *operators.Apply:
		shareWithinRow(a, n)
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

// repeatVolatile keeps the outer rows from sharing a volatile part of a subquery that does not depend on them.
func repeatVolatile(a *operators.Apply, part operators.Node) {
	if a.Runs == operators.PerRow && variesByRow(part) {
		a.Runs = operators.InTurn
	}
}

// shareWithinRow has a nested subquery that reads no column of its own input evaluated once for each row of the domain.
func shareWithinRow(a, nested *operators.Apply) {
	if a.Runs != operators.PerValue && nested.Runs != operators.PerValue &&
		eval.ColumnsOf(nested.Outer...).And(operators.Outputs(nested.Input)).Empty() {
		a.Runs = max(a.Runs, nested.Runs)
		nested.Runs, nested.Outer = operators.PerValue, append(nested.Outer, a.Number)
	}
}

// fullJoinForEach gives each side a domain of its own. A row of the result has the values of either.
func (b *binder) fullJoinForEach(a *operators.Apply, n *operators.OuterJoin) operators.Node {
	right := &operators.Project{Input: b.forEach(a, n.Right), Hides: a.Domain.Columns}
	either := &operators.Project{Input: n, Hides: a.Domain.Columns}
	out := &operators.Project{Input: either}
	for _, c := range b.columnsOf(a.Domain.Columns) {
		theirs, merged := b.column(c.Name, c.Type), b.column(c.Name, c.Type)
		right.Exprs, right.As = append(right.Exprs, c), append(right.As, theirs.Index)
		either.Exprs = append(either.Exprs, eval.Form(eval.OpCoalesce, c.Type, c, theirs))
		either.As = append(either.As, merged.Index)
		out.Exprs, out.As = append(out.Exprs, merged), append(out.As, c.Index)
		if c.Index == a.Number.Index {
			n.On = append(n.On, eval.Compare("=", c, theirs))
		}
	}
	n.Left, n.Right = b.forEach(a, n.Left), right
	return out
}

// inOrderForEach is forEach for limits and the sort below them. The join with the domain would not keep their order.
func (b *binder) inOrderForEach(a *operators.Apply, n operators.Node) operators.Node {
	switch n := n.(type) {
	case *operators.Limit:
		if a.Runs != operators.InTurn { // with one outer row, the limit can stop its input
			n.Per = append(n.Per, a.Number)
		}
		n.Input = b.inOrderForEach(a, n.Input)
	case *operators.Project, *Lock:
		if a.Runs != operators.InTurn {
			return b.forEach(a, n)
		}
		input := n.Shape().Inputs[0]
		*input = b.inOrderForEach(a, *input)
	case *operators.Sort:
		n.Input = b.forEach(a, n.Input)
	default:
		return b.forEach(a, n)
	}
	return n
}

// recursionForEach has the domain's columns carried from each round to the next.
func (b *binder) recursionForEach(a *operators.Apply, n *operators.Recursion) operators.Node {
	n.First, n.Last.Columns = b.forEach(a, n.First), n.Last.Columns.Or(a.Domain.Columns)
	n.Columns = append(n.Columns, a.Number)
	if !carries(n.Next, n.Last) || !free(n.Next).Empty() {
		eval.FailAs("0A000", "this recursive term cannot be part of a query that references columns of an outer query")
	}
	return n
}

// carries reports whether each row of a tree stems from one row of last, independently of the others.
func carries(n operators.Node, last *operators.Given) bool {
	switch n := n.(type) {
	case *operators.Given:
		return n == last
	case *operators.Join:
		return carries(n.Inputs[0], last) != carries(n.Inputs[1], last)
	case *operators.OuterJoin:
		return !n.Full && carries(n.Left, last)
	case *operators.Project, *operators.Filter, *operators.Expand, *operators.Apply, *operators.Lateral:
		return carries(*n.Shape().Inputs[0], last)
	}
	return false
}

// bothSides gives the domain to the left side of a join, and a copy to the right where that needs one; then the copies have to be equal.
func (b *binder) bothSides(a *operators.Apply, left, right *operators.Node) (on []*eval.Expr) {
	if *left = b.forEach(a, *left); free(*right).Empty() {
		repeatVolatile(a, *right)
		return nil
	}
	number := b.column(a.Number.Name, bigint)
	*right = &operators.Project{Input: b.forEach(a, *right), Exprs: []*eval.Expr{a.Number}, As: []int{number.Index},
		Hides: a.Domain.Columns}
	return []*eval.Expr{eval.Compare("=", a.Number, number)}
}
