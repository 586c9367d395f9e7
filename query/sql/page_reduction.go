package sql

import (
	"slices"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/vnodes/base/fault"
)

// Reduction is what is done to the rows of each page where it is read, so that fewer travel.
type Reduction struct {
	Group *operators.Group // without an input; nil: rows are given
	Best  *operators.Sort  // without an input; nil: all of them

	// Of a Group by partitions: see operators.WholeGroups.
	Having []*eval.Expr
	Runs   []int
}

// Reduce groups an operator's rows, or picks the best.
func (r *Reduction) Reduce(n operators.Node) operators.Node {
	if points, ok := n.(*operators.Points); ok && r.Group != nil && r.Best == nil {
		if grouped := points.Grouped(r.Group); grouped != nil {
			return grouped
		}
	}
	if r.Group != nil {
		g := *r.Group
		if g.Input, n = n, &g; r.Having != nil {
			n = &operators.WholeGroups{Group: g, Runs: r.Runs, Having: r.Having}
		}
	}
	if r.Best != nil {
		n = &operators.Sort{Input: n, Order: r.Best.Order, Top: r.Best.Top}
	}
	return n
}

func (r *Reduction) explain(x *eval.Run, need eval.Set) (text string) {
	if r.Group != nil {
		text += "; per page: " + r.Group.Explain(x, need)
	}
	if r.Having != nil {
		text += " having " + eval.List(r.Having)
	}
	if r.Best != nil {
		text += "; per page: Top-N by " + eval.List(r.Best.Shape().Exprs)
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
		if j, ok := n.Input.(*Join); ok && !slices.ContainsFunc(n.Where, (*eval.Expr).Volatile) {
			j.Where = slices.Concat(j.Where, n.Where)
			return j
		}
		havingOfEachPage(n)
	case *operators.Group:
		if merged := b.setsInTwoSteps(n); merged != nil {
			return merged
		}
		if merged := b.distinctFirst(n); merged != nil {
			return merged
		}
		return b.inTwoSteps(n)
	case *operators.Limit:
		noteDistinctOn(n)
		limitLocks(n)
		if n.Count != nil && n.Per == nil && n.IsFixed() {
			limitFirstPage(n)
			inIndexOrder(&n.Input, n, End{})
		}
	case *operators.Sort:
		bestOfEachPage(n)
		top := computeLate(n)
		if n.Top != nil && n.Top.Count != nil && n.Top.Per == nil {
			inIndexOrder(&n.Input, n.Top, End{Order: n.Order})
		}
		return top
	}
	return n
}

// below finds the operator whose rows a tree only adds columns to, and what says expressions in its terms.
func below(n operators.Node) (operators.Node, func(...*eval.Expr) []*eval.Expr) {
	p, ok := n.(*operators.Project)
	if !ok || slices.ContainsFunc(p.Exprs, (*eval.Expr).Volatile) {
		return n, func(list ...*eval.Expr) []*eval.Expr { return list }
	}
	bottom, over := below(p.Input)
	return bottom, func(list ...*eval.Expr) (out []*eval.Expr) {
		for _, e := range list {
			out = append(out, substitute(e, p.As, p.Exprs))
		}
		return over(out...)
	}
}

// limitFirstPage tells a scan of the LIMIT that is right above it.
func limitFirstPage(l *operators.Limit) {
	bottom, _ := below(l.Input)
	if s, ok := bottom.(*Scan); ok && s.Group == nil && s.Best == nil && fault.TopPushdown.Take() {
		s.limit = l
	}
}

// FirstPage returns how many rows may be all that the query needs of the scan, or 0 if that is unknown.
func (s *Scan) FirstPage(x *eval.Run) int {
	if s.limit == nil {
		return 0
	}
	return s.limit.Wanted(x)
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

// maxLateTerms bounds a sort key into which computeLate has substituted expressions.
const maxLateTerms = 64

// computeLate moves the select list above ORDER BY … LIMIT, so that it is computed only for the rows that are left.
func computeLate(s *operators.Sort) operators.Node {
	p, ok := s.Input.(*operators.Project)
	if !ok || s.Top == nil || s.Top.Count == nil || s.Top.Per != nil || slices.ContainsFunc(p.Exprs, (*eval.Expr).Volatile) {
		return s
	}
	if bottom, _ := below(p); reductionOf(bottom) != nil {
		return s // it gives few rows
	}
	order := slices.Clone(s.Order)
	for i := range order {
		if order[i].By.Terms() > maxLateTerms {
			return s
		}
		if order[i].By = substitute(order[i].By, p.As, p.Exprs); order[i].By.Terms() > maxLateTerms {
			return s
		}
	}
	if !fault.TopPushdown.Take() {
		return s
	}
	s.Input, s.Order = p.Input, order
	p.Input = computeLate(s)
	return p
}
