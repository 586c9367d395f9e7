package sql

import (
	"slices"

	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/vnodes/fault"
)

// Reduction is what is done to the rows of each page where it is read, so that fewer travel.
type Reduction struct {
	Group *operators.Group // without an input; nil: rows are given
	Best  *operators.Sort  // without an input; nil: all of them
}

// Reduce groups an operator's rows, or picks the best.
func (r *Reduction) Reduce(n operators.Node) operators.Node {
	if r.Group != nil {
		g := *r.Group
		g.Input, n = n, &g
	}
	if r.Best != nil {
		n = &operators.Sort{Input: n, Order: r.Best.Order, Top: r.Best.Top}
	}
	return n
}

func (r *Reduction) explain(x *operators.Run, need operators.Set) (text string) {
	if r.Group != nil {
		text += "; per page: " + r.Group.Explain(x, need)
	}
	if r.Best != nil {
		text += "; per page: Top-N by " + operators.List(r.Best.Shape().Exprs)
	}
	return text
}

// reductionOf gives nil for an operator that has no pages.
func reductionOf(n operators.Node) *Reduction {
	switch n := n.(type) {
	case *Scan:
		return &n.Reduction
	case *Join:
		return &n.Reduction
	}
	return nil
}

// place gives a tree in which the owners of tables do what they can. REQUIRES: its conditions were pushed.
func (b *binder) place(n operators.Node, seen map[*operators.Shared]bool) operators.Node {
	b.check()
	for _, in := range n.Shape().Inputs {
		*in = b.place(*in, seen)
	}
	switch n := n.(type) {
	case *operators.Shared:
		if !seen[n] {
			seen[n], n.Input = true, b.place(n.Input, seen)
		}
	case *operators.Apply:
		n.Sub = b.place(n.Sub, seen)
	case *operators.Lateral:
		n.Sub = b.place(n.Sub, seen)
	case operators.Joiner:
		return b.movable(n)
	case *operators.Filter:
		if j, ok := n.Input.(*Join); ok && !slices.ContainsFunc(n.Where, (*operators.Expr).Volatile) {
			j.Where = slices.Concat(j.Where, n.Where)
			return j
		}
	case *operators.Group:
		if merged := b.setsInTwoSteps(n); merged != nil {
			return merged
		}
		return b.inTwoSteps(n)
	case *operators.Sort:
		bestOfEachPage(n)
	}
	return n
}

// below finds the operator whose rows a tree only adds columns to, and what says expressions in its terms.
func below(n operators.Node) (operators.Node, func(...*operators.Expr) []*operators.Expr) {
	p, ok := n.(*operators.Project)
	if !ok || slices.ContainsFunc(p.Exprs, (*operators.Expr).Volatile) {
		return n, func(list ...*operators.Expr) []*operators.Expr { return list }
	}
	bottom, over := below(p.Input)
	return bottom, func(list ...*operators.Expr) (out []*operators.Expr) {
		for _, e := range list {
			out = append(out, substitute(e, p.As, p.Exprs))
		}
		return over(out...)
	}
}

// bestOfEachPage has a scan or join below ORDER BY … LIMIT give no more rows of a page than can be among the first.
func bestOfEachPage(s *operators.Sort) {
	bottom, over := below(s.Input)
	page := reductionOf(bottom)
	if page == nil || s.Top == nil || s.Top.Count == nil || s.Top.Per != nil || !fault.TopPushdown.Take() {
		return
	}
	page.Best = &operators.Sort{Top: s.Top}
	for _, o := range s.Order {
		o.By = over(o.By)[0]
		page.Best.Order = append(page.Best.Order, o)
	}
}

// merges says which aggregate puts the results of another together.
var merges = map[string]string{"count": "sum", "sum": "sum", "avg": "sum", "min": "min", "max": "max", "bool_and": "bool_and", "bool_or": "bool_or", "any_value": "any_value",
	operators.SumOfIntervals: operators.SumOfIntervals, operators.AvgOfIntervals: operators.SumOfIntervals}

// inTwoSteps has each page of a scan or join grouped where it is read, and the groups of all pages merged.
func (b *binder) inTwoSteps(g *operators.Group) operators.Node {
	bottom, over := below(g.Input)
	page := reductionOf(bottom)
	if page == nil || slices.ContainsFunc(g.Calls, func(c *operators.Call) bool { return c.Distinct || merges[c.Name] == "" }) ||
		!fault.AggregatePushdown.Take() {
		return g
	}
	page.Group = &operators.Group{Keys: over(g.Keys...), As: g.As}
	final := distinct(bottom, b.columnsOf(operators.SetOf(g.As...))...)
	final.Seed = g.Seed
	out := &operators.Project{Input: final}
	for _, c := range g.Calls {
		split := func(name string) *operators.Expr {
			t := c.As.Type
			if name == "count" {
				t = bigint
			} else if name == "sum" && operators.ClassOf(t) == operators.Floats {
				t = double
			} else if name == "sum" && operators.IsNumber(t) {
				t = decimal // only the whole sum has to fit
			}
			part := &operators.Call{Name: name, Args: over(c.Args...), Filter: over(c.Filter)[0], As: b.column(name+"("+operators.List(c.Args)+")", t)}
			if i := slices.IndexFunc(page.Group.Calls, part.Equal); i >= 0 {
				return final.Calls[i].As
			}
			whole := &operators.Call{Name: merges[name], Args: []*operators.Expr{part.As}, As: b.column(part.As.Name, t)}
			page.Group.Calls, final.Calls = append(page.Group.Calls, part), append(final.Calls, whole)
			return whole.As
		}
		var e *operators.Expr
		switch c.Name {
		case "avg":
			if e = b.function("/", split("sum"), split("count")); e.Type.Equal(double) {
				e = b.function("+", e, constant(double, "0")) // unlike a sum, a mean is never -0
			}
		case operators.AvgOfIntervals:
			e = b.function("/", split(operators.SumOfIntervals), split("count"))
		case "count":
			e = b.function("coalesce", split("count"), operators.Integer(0))
		default:
			e = operators.Cast(split(c.Name), c.As.Type)
		}
		out.Exprs, out.As = append(out.Exprs, e), append(out.As, c.As.Index)
	}
	return out
}
