package sql

import (
	"slices"

	"github.com/nodedb/nodedb/query/flow"
)

// Reduction is what is done to the rows of each page where it is read, so that fewer travel.
type Reduction struct {
	Group *flow.Group // without an input; nil: rows are given
	Best  *flow.Sort  // without an input; nil: all of them
}

// Reduce groups an operator's rows, or picks the best.
func (r *Reduction) Reduce(n flow.Node) flow.Node {
	if r.Group != nil {
		g := *r.Group
		g.Input, n = n, &g
	}
	if r.Best != nil {
		n = &flow.Sort{Input: n, Order: r.Best.Order, Top: r.Best.Top}
	}
	return n
}

func (r *Reduction) explain(x *flow.Run, need flow.Set) (text string) {
	if r.Group != nil {
		text += "; of each page: " + r.Group.Explain(x, need)
	}
	if r.Best != nil {
		text += "; of each page the first by " + flow.List(r.Best.Shape().Exprs)
	}
	return text
}

// reductionOf gives nil for an operator that has no pages.
func reductionOf(n flow.Node) *Reduction {
	switch n := n.(type) {
	case *Scan:
		return &n.Reduction
	case *Join:
		return &n.Reduction
	}
	return nil
}

// place gives a tree in which the owners of tables do what they can. REQUIRES: its conditions were pushed.
func (b *binder) place(n flow.Node, seen map[*flow.Shared]bool) flow.Node {
	for _, in := range n.Shape().Inputs {
		*in = b.place(*in, seen)
	}
	switch n := n.(type) {
	case *flow.Shared:
		if !seen[n] {
			seen[n], n.Input = true, b.place(n.Input, seen)
		}
	case *flow.Apply:
		n.Sub = b.place(n.Sub, seen)
	case flow.Joiner:
		return b.movable(n)
	case *flow.Filter:
		if j, ok := n.Input.(*Join); ok && !slices.ContainsFunc(n.Where, (*flow.Expr).Volatile) {
			j.Where = slices.Concat(j.Where, n.Where)
			return j
		}
	case *flow.Group:
		return b.inTwoSteps(n)
	case *flow.Sort:
		bestOfEachPage(n)
	}
	return n
}

// below finds the operator whose rows a tree only adds columns to, and what says expressions in its terms.
func below(n flow.Node) (flow.Node, func(...*flow.Expr) []*flow.Expr) {
	p, ok := n.(*flow.Project)
	if !ok || slices.ContainsFunc(p.Exprs, (*flow.Expr).Volatile) {
		return n, func(list ...*flow.Expr) []*flow.Expr { return list }
	}
	bottom, over := below(p.Input)
	return bottom, func(list ...*flow.Expr) (out []*flow.Expr) {
		for _, e := range list {
			out = append(out, substitute(e, p.As, p.Exprs))
		}
		return over(out...)
	}
}

// bestOfEachPage has a scan or join below ORDER BY … LIMIT give no more rows of a page than can be among the first.
func bestOfEachPage(s *flow.Sort) {
	bottom, over := below(s.Input)
	page := reductionOf(bottom)
	if page == nil || s.Top == nil || s.Top.Count == nil || s.Top.Per != nil {
		return
	}
	page.Best = &flow.Sort{Top: s.Top}
	for _, o := range s.Order {
		o.By = over(o.By)[0]
		page.Best.Order = append(page.Best.Order, o)
	}
}

// merges says which aggregate puts the results of another together.
var merges = map[string]string{"count": "sum", "sum": "sum", "avg": "sum", "min": "min", "max": "max", "bool_and": "bool_and", "bool_or": "bool_or", "any_value": "any_value"}

// inTwoSteps has each page of a scan or join grouped where it is read, and the groups of all pages merged.
func (b *binder) inTwoSteps(g *flow.Group) flow.Node {
	bottom, over := below(g.Input)
	page := reductionOf(bottom)
	if page == nil || slices.ContainsFunc(g.Calls, func(c *flow.Call) bool { return c.Distinct || merges[c.Name] == "" }) {
		return g
	}
	page.Group = &flow.Group{Keys: over(g.Keys...), As: g.As}
	final := distinct(bottom, b.columnsOf(flow.SetOf(g.As...))...)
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
			if i := slices.IndexFunc(page.Group.Calls, part.Equal); i >= 0 {
				return final.Calls[i].As
			}
			whole := &flow.Call{Name: merges[name], Args: []*flow.Expr{part.As}, As: b.column(part.As.Name, t)}
			page.Group.Calls, final.Calls = append(page.Group.Calls, part), append(final.Calls, whole)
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
