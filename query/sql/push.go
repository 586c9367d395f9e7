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
		below := substitute(e, as, exprs)
		if flow.ColumnsOf(below).In(columns) && !below.Volatile() {
			in = append(in, below)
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
		return filter(b.inTwoSteps(n), where...)
	case *flow.Project:
		down, where = substituted(where, n.Input, n.As, n.Exprs)
	case *flow.Apply:
		return b.pushApply(n, where)
	case *flow.Expand:
		down, where = within(where, flow.Outputs(n.Input))
	case *flow.Sort:
		n.Input = b.push(n.Input, where)
		bestOfEachPage(n)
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

// scanBelow finds the scan whose rows a tree only adds columns to, and what says expressions in the scan's terms; nil: it does more.
func scanBelow(n flow.Node) (*Scan, func(...*flow.Expr) []*flow.Expr) {
	p, ok := n.(*flow.Project)
	if !ok || slices.ContainsFunc(p.Exprs, (*flow.Expr).Volatile) {
		scan, _ := n.(*Scan)
		return scan, func(list ...*flow.Expr) []*flow.Expr { return list }
	}
	scan, over := scanBelow(p.Input)
	return scan, func(list ...*flow.Expr) (out []*flow.Expr) {
		for _, e := range list {
			out = append(out, substitute(e, p.As, p.Exprs))
		}
		return over(out...)
	}
}

// bestOfEachPage has a scan below ORDER BY … LIMIT give no more rows of a page than can be among the first.
func bestOfEachPage(s *flow.Sort) {
	scan, over := scanBelow(s.Input)
	if scan == nil || s.Top == nil || s.Top.Count == nil || s.Top.Per != nil {
		return
	}
	scan.Best = &flow.Sort{Top: s.Top}
	for _, o := range s.Order {
		o.By = over(o.By)[0]
		scan.Best.Order = append(scan.Best.Order, o)
	}
}

// merges says which aggregate puts the results of another together.
var merges = map[string]string{"count": "sum", "sum": "sum", "avg": "sum", "min": "min", "max": "max", "bool_and": "bool_and", "bool_or": "bool_or", "any_value": "any_value"}

// inTwoSteps has each page of a scan grouped where it is read, and the groups of all pages merged.
func (b *binder) inTwoSteps(g *flow.Group) flow.Node {
	scan, over := scanBelow(g.Input)
	if scan == nil || slices.ContainsFunc(g.Calls, func(c *flow.Call) bool { return c.Distinct || merges[c.Name] == "" }) {
		return g
	}
	scan.Group = &flow.Group{Keys: over(g.Keys...), As: g.As}
	final := distinct(scan, b.columnsOf(flow.SetOf(g.As...))...)
	final.Seed = g.Seed
	out := &flow.Project{Input: final}
	for _, c := range g.Calls {
		split := func(name string) *flow.Expr {
			t := c.As.Type
			if name == "count" {
				t = bigint
			} else if name == "sum" && c.Args[0].Type.Kind != double.Kind {
				t = decimal // only the whole sum has to fit
			}
			part := &flow.Call{Name: name, Args: over(c.Args...), Filter: over(c.Filter)[0], As: b.column(name+"("+flow.List(c.Args)+")", t)}
			if i := slices.IndexFunc(scan.Group.Calls, part.Equal); i >= 0 {
				return final.Calls[i].As
			}
			whole := &flow.Call{Name: merges[name], Args: []*flow.Expr{part.As}, As: b.column(part.As.Name, t)}
			scan.Group.Calls, final.Calls = append(scan.Group.Calls, part), append(final.Calls, whole)
			return whole.As
		}
		var e *flow.Expr
		switch c.Name {
		case "avg":
			e = b.function("/", split("sum"), split("count"))
		case "count":
			e = b.function("coalesce", split("count"), flow.Integer(0))
		default:
			e = flow.Cast(split(c.Name), c.As.Type)
		}
		out.Exprs, out.As = append(out.Exprs, e), append(out.As, c.As.Index)
	}
	return out
}
