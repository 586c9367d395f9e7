package sql

import (
	"slices"

	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/schema"
)

func filter(n operators.Node, where ...*eval.Expr) operators.Node {
	if len(where) == 0 {
		return n
	}
	if f, ok := n.(*operators.Filter); ok {
		f.Where = append(f.Where, where...)
		return f
	}
	return &operators.Filter{Input: n, Where: slices.Clip(where)}
}

// conjuncts gives conditions that are all true where e is. What all branches of an OR ask for is one of them: it may be a join's key.
func (b *binder) conjuncts(e *eval.Expr) (list []*eval.Expr) {
	switch e.Op {
	case eval.OpAnd:
		for _, a := range e.Args {
			list = append(list, b.conjuncts(a)...)
		}
		return list
	case eval.OpOr:
		list = b.conjuncts(e.Args[0])
		for _, a := range e.Args[1:] {
			branch := b.conjuncts(a)
			list = slices.DeleteFunc(list, func(c *eval.Expr) bool {
				b.check()
				return !slices.ContainsFunc(branch, c.Equal)
			})
		}
	}
	return append(list, e)
}

// within parts the conditions that some columns decide from the others.
func within(where []*eval.Expr, columns eval.Set) (in, rest []*eval.Expr) {
	for _, e := range where {
		if eval.ColumnsOf(e).In(columns) && !e.Volatile() {
			in = append(in, e)
		} else {
			rest = append(rest, e)
		}
	}
	return in, rest
}

// implied gives what follows for some columns from ORs of which each branch says something of them.
func (b *binder) implied(where []*eval.Expr, columns eval.Set) (list []*eval.Expr) {
	for _, e := range where {
		if e.Op != eval.OpOr {
			continue
		}
		b.check()
		var branches []*eval.Expr
		for _, a := range e.Args {
			if own, _ := within(b.conjuncts(a), columns); own != nil {
				branches = append(branches, eval.Form(eval.OpAnd, boolean, own...))
			}
		}
		if len(branches) == len(e.Args) {
			list = append(list, eval.Form(eval.OpOr, boolean, branches...))
		}
	}
	return list
}

func substitute(e *eval.Expr, as []int, exprs []*eval.Expr) *eval.Expr {
	return e.Replace(func(c *eval.Expr) *eval.Expr {
		if i := slices.Index(as, c.Index); c.Op == eval.OpColumn && i >= 0 {
			return exprs[i]
		}
		return nil
	})
}

// substituted parts the conditions that can be said of an operator's input, where columns stand for expressions, from the others.
func (b *binder) substituted(where []*eval.Expr, input operators.Node, as []int, exprs []*eval.Expr) (in, rest []*eval.Expr) {
	columns := operators.Outputs(input)
	for _, e := range where {
		b.check()
		said := substitute(e, as, exprs)
		if eval.ColumnsOf(said).In(columns) && !said.Volatile() {
			in = append(in, said)
		} else {
			rest = append(rest, e)
		}
	}
	return in, rest
}

// belowGroup parts the conditions that can be applied to a group's input from the others. A condition that tells 1.0
// from 1.00 stays above: below, it would take some rows out of a group and leave the rest.
func (b *binder) belowGroup(where []*eval.Expr, g *operators.Group) (in, rest []*eval.Expr) {
	for _, e := range where {
		b.check()
		if !e.SameForEqual() {
			rest = append(rest, e)
			continue
		}
		down, stays := b.substituted([]*eval.Expr{e}, g.Input, g.As, g.Keys)
		in = append(in, down...)
		rest = append(rest, stays...)
	}
	return in, rest
}

// push gives the rows of a tree that meet some conditions, with these and its own as near to the scans as they can be.
func (b *binder) push(n operators.Node, where []*eval.Expr) operators.Node {
	b.check()
	if len(where) > 0 && !fault.FilterPushdown.Take() {
		return filter(b.push(n, nil), where...)
	}
	var down []*eval.Expr
	switch n := n.(type) {
	case *Scan:
		var effects []*eval.Expr // a scan would evaluate them for whole pages
		n.Where = nil
		for _, e := range where {
			if eval.AnyEffects(e) {
				effects = append(effects, e)
			} else {
				n.Where = append(n.Where, e)
			}
		}
		return filter(n, effects...)
	case *operators.Filter:
		return b.push(n.Input, slices.Concat(n.Where, where))
	case *operators.Join:
		return b.pushJoin(n, where)
	case *operators.OuterJoin:
		var right []*eval.Expr
		if !n.Full {
			down, where = within(where, operators.Outputs(n.Left))
			right, n.On = within(n.On, operators.Outputs(n.Right))
		}
		n.Left, n.Right = b.push(n.Left, down), b.push(n.Right, right)
		return filter(n, where...)
	case *operators.AsOfJoin:
		return b.pushAsOf(n, where)
	case *operators.Shared:
		readers := b.readers[n]
		if delete(b.readers, n); readers == 1 && hasEffects(n.Input) {
			return filter(b.push(n.Input, nil), where...)
		} else if readers == 1 {
			return b.push(n.Input, where)
		} else if readers > 1 {
			n.Input = b.push(n.Input, nil)
		}
	case *operators.Group:
		if n.Seed == nil {
			down, where = b.belowGroup(where, n)
		}
		n.Input = b.push(n.Input, down)
		return filter(b.withExpired(n), where...)
	case *operators.Window:
		b.noteWindow(n)
	case *operators.Project:
		down, where = b.substituted(where, n.Input, n.As, n.Exprs)
	case *operators.Apply:
		return b.pushApply(n, where)
	case *operators.Lateral:
		n.Sub = b.push(n.Sub, nil)
		down, where = within(where, operators.Outputs(n.Input))
	case *operators.Expand:
		down, where = within(where, operators.Outputs(n.Input))
	case *operators.Sort:
		n.Input = b.push(n.Input, where)
		return n
	case *operators.Union, *Lock:
		down, where = where, nil
	}
	for _, in := range n.Shape().Inputs {
		*in = b.push(*in, down)
	}
	return filter(n, where...)
}

// pushApply has a test such as x IN (SELECT …) narrow its side of a join before that is joined.
func (b *binder) pushApply(n *operators.Apply, where []*eval.Expr) operators.Node {
	down, where := within(where, operators.Outputs(n.Input))
	n.Sub, n.Input = b.push(n.Sub, nil), b.push(n.Input, down)
	if semi := semiJoin(n, where); semi != nil {
		return semi
	}
	if lookup := lookupByValue(n, where); lookup != nil {
		return lookup
	}
	join, ok := n.Input.(*operators.Join)
	tests, rest := within(where, eval.ColumnsOf(n.As))
	if ok && tests != nil && n.Domain == nil && n.When == nil && n.Left != nil && n.Left.Relabelled().Op == eval.OpColumn {
		for i, in := range join.Inputs {
			if eval.ColumnsOf(n.Left).In(operators.Outputs(in)) {
				n.Input, join.Inputs[i] = in, filter(n, tests...)
				return filter(join, rest...)
			}
		}
	}
	return filter(n, where...)
}

// lookupByValue returns column = (SELECT …) as a join, if a key or an index finds rows by that column. Otherwise it returns nil.
func lookupByValue(n *operators.Apply, where []*eval.Expr) operators.Node {
	s, ok := n.Input.(*Scan)
	if !ok || !dialect.SortedIndexes.On(s.Table) || n.Test != operators.Single || n.Domain != nil || n.When != nil {
		return nil
	}
	for i, e := range where {
		finds := func(c *schema.Column) bool {
			return (c.Kind == schema.PartitionKey || s.hasIndex(c)) && s.isColumn(e.Args[0], c)
		}
		if e.Op == "=" && e.Args[1].Relabelled() == n.As && slices.ContainsFunc(s.Table.Columns, finds) {
			n.Input = &operators.One{}
			join := &operators.Join{Inputs: []operators.Node{n, s}, On: []*eval.Expr{e}}
			return filter(join, slices.Delete(slices.Clone(where), i, i+1)...)
		}
	}
	return nil
}

// pushJoin makes one join of all inner joins that touch, whose order is chosen when it runs.
func (b *binder) pushJoin(n *operators.Join, where []*eval.Expr) operators.Node {
	all := &operators.Join{}
	var gather func(operators.Node)
	gather = func(n operators.Node) {
		switch n := n.(type) {
		case *operators.Join:
			for _, in := range n.Inputs {
				gather(in)
			}
			all.On = append(all.On, n.On...)
			return
		case *operators.Filter:
			if !slices.ContainsFunc(n.Where, (*eval.Expr).Volatile) {
				gather(n.Input)
				all.On = append(all.On, n.Where...)
				return
			}
		}
		all.Inputs = append(all.Inputs, n)
	}
	gather(n)
	all.On, where = within(append(all.On, where...), operators.Outputs(all))
	for i, in := range all.Inputs {
		var own []*eval.Expr
		own, all.On = within(all.On, operators.Outputs(in))
		all.Inputs[i] = b.push(in, append(own, b.implied(all.On, operators.Outputs(in))...))
	}
	return filter(all, where...)
}
