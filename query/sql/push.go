package sql

import (
	"slices"

	"github.com/nodedb/nodedb/query/flow"
)

func filter(n flow.Node, where ...*flow.Expr) flow.Node {
	if len(where) == 0 {
		return n
	}
	if f, ok := n.(*flow.Filter); ok {
		f.Where = append(f.Where, where...)
		return f
	}
	return &flow.Filter{Input: n, Where: slices.Clip(where)}
}

// conjuncts gives conditions that are all true where e is. What all branches of an OR ask for is one of them: it may be a join's key.
func conjuncts(e *flow.Expr) (list []*flow.Expr) {
	switch e.Op {
	case flow.OpAnd:
		for _, a := range e.Args {
			list = append(list, conjuncts(a)...)
		}
		return list
	case flow.OpOr:
		list = conjuncts(e.Args[0])
		for _, a := range e.Args[1:] {
			branch := conjuncts(a)
			list = slices.DeleteFunc(list, func(c *flow.Expr) bool { return !slices.ContainsFunc(branch, c.Equal) })
		}
	}
	return append(list, e)
}

// within parts the conditions that some columns decide from the others.
func within(where []*flow.Expr, columns flow.Set) (in, rest []*flow.Expr) {
	for _, e := range where {
		if flow.ColumnsOf(e).In(columns) && !e.Volatile() {
			in = append(in, e)
		} else {
			rest = append(rest, e)
		}
	}
	return in, rest
}

// implied gives what follows for some columns from ORs of which each branch says something of them.
func implied(where []*flow.Expr, columns flow.Set) (list []*flow.Expr) {
	for _, e := range where {
		if e.Op != flow.OpOr {
			continue
		}
		var branches []*flow.Expr
		for _, a := range e.Args {
			if own, _ := within(conjuncts(a), columns); own != nil {
				branches = append(branches, flow.Form(flow.OpAnd, boolean, own...))
			}
		}
		if len(branches) == len(e.Args) {
			list = append(list, flow.Form(flow.OpOr, boolean, branches...))
		}
	}
	return list
}

func substitute(e *flow.Expr, as []int, exprs []*flow.Expr) *flow.Expr {
	return e.Replace(func(c *flow.Expr) *flow.Expr {
		if i := slices.Index(as, c.Index); c.Op == flow.OpColumn && i >= 0 {
			return exprs[i]
		}
		return nil
	})
}

// substituted parts the conditions that can be said of an operator's input, where columns stand for expressions, from the others.
func substituted(where []*flow.Expr, input flow.Node, as []int, exprs []*flow.Expr) (in, rest []*flow.Expr) {
	columns := flow.Outputs(input)
	for _, e := range where {
		said := substitute(e, as, exprs)
		if flow.ColumnsOf(said).In(columns) && !said.Volatile() {
			in = append(in, said)
		} else {
			rest = append(rest, e)
		}
	}
	return in, rest
}

// push gives the rows of a tree that meet some conditions, with these and its own as near to the scans as they can be.
func (b *binder) push(n flow.Node, where []*flow.Expr) flow.Node {
	var down []*flow.Expr
	switch n := n.(type) {
	case *Scan:
		n.Where = where
		return n
	case *flow.Filter:
		return b.push(n.Input, slices.Concat(n.Where, where))
	case *flow.Join:
		return b.pushJoin(n, where)
	case *flow.OuterJoin:
		var right []*flow.Expr
		if !n.Full {
			down, where = within(where, flow.Outputs(n.Left))
			right, n.On = within(n.On, flow.Outputs(n.Right))
		}
		n.Left, n.Right = b.push(n.Left, down), b.push(n.Right, right)
		return filter(n, where...)
	case *flow.Shared:
		readers := b.readers[n]
		if delete(b.readers, n); readers == 1 {
			return b.push(n.Input, where)
		} else if readers > 1 {
			n.Input = b.push(n.Input, nil)
		}
	case *flow.Group:
		if n.Seed == nil {
			down, where = substituted(where, n.Input, n.As, n.Keys)
		}
		n.Input = b.push(n.Input, down)
		return filter(n, where...)
	case *flow.Project:
		down, where = substituted(where, n.Input, n.As, n.Exprs)
	case *flow.Apply:
		return b.pushApply(n, where)
	case *flow.Expand:
		down, where = within(where, flow.Outputs(n.Input))
	case *flow.Sort:
		n.Input = b.push(n.Input, where)
		return n
	case *flow.Union:
		down, where = where, nil
	}
	for _, in := range n.Shape().Inputs {
		*in = b.push(*in, down)
	}
	return filter(n, where...)
}

// pushApply has a test such as x IN (SELECT …) narrow its side of a join before that is joined.
func (b *binder) pushApply(n *flow.Apply, where []*flow.Expr) flow.Node {
	down, where := within(where, flow.Outputs(n.Input))
	n.Sub, n.Input = b.push(n.Sub, nil), b.push(n.Input, down)
	join, ok := n.Input.(*flow.Join)
	tests, rest := within(where, flow.ColumnsOf(n.As))
	if ok && tests != nil && n.Domain == nil && n.Left != nil && n.Left.Relabelled().Op == flow.OpColumn {
		for i, in := range join.Inputs {
			if flow.ColumnsOf(n.Left).In(flow.Outputs(in)) {
				n.Input, join.Inputs[i] = in, filter(n, tests...)
				return filter(join, rest...)
			}
		}
	}
	return filter(n, where...)
}

// pushJoin makes one join of all inner joins that touch, whose order is chosen when it runs.
func (b *binder) pushJoin(n *flow.Join, where []*flow.Expr) flow.Node {
	all := &flow.Join{}
	var gather func(flow.Node)
	gather = func(n flow.Node) {
		switch n := n.(type) {
		case *flow.Join:
			for _, in := range n.Inputs {
				gather(in)
			}
			all.On = append(all.On, n.On...)
			return
		case *flow.Filter:
			if !slices.ContainsFunc(n.Where, (*flow.Expr).Volatile) {
				gather(n.Input)
				all.On = append(all.On, n.Where...)
				return
			}
		}
		all.Inputs = append(all.Inputs, n)
	}
	gather(n)
	all.On, where = within(append(all.On, where...), flow.Outputs(all))
	for i, in := range all.Inputs {
		var own []*flow.Expr
		own, all.On = within(all.On, flow.Outputs(in))
		all.Inputs[i] = b.push(in, append(own, implied(all.On, flow.Outputs(in))...))
	}
	return filter(all, where...)
}
