package sql

import (
	"slices"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
)

// This file decides how often volatile functions and row locks act. DESIGN.md has the rules.

// anyStep reports whether a test holds for an operator that runs whenever a tree does. The input of a materialized
// query does not.
func anyStep(n operators.Node, test func(operators.Node) bool) bool {
	if _, shared := n.(*operators.Shared); shared || n == nil {
		return shared && test(n)
	}
	s := n.Shape()
	return test(n) || anyStep(s.Aside, test) ||
		slices.ContainsFunc(s.Inputs, func(in *operators.Node) bool { return anyStep(*in, test) })
}

// exprsOf returns the expressions that an operator itself evaluates.
func exprsOf(n operators.Node) []*eval.Expr {
	list := slices.Clone(n.Shape().Exprs)
	var calls []*eval.Call
	switch n := n.(type) {
	case *operators.Group:
		calls = n.Calls
	case *operators.Window:
		calls = []*eval.Call{n.Call}
	}
	for _, c := range calls {
		list = append(append(append(list, c.Filter), c.Args...), eval.KeysOf(c.Order)...)
	}
	return slices.DeleteFunc(list, func(e *eval.Expr) bool { return e == nil })
}

// isVolatile reports whether a tree calls a volatile function.
func isVolatile(tree operators.Node) bool {
	return anyStep(tree, func(n operators.Node) bool { return isCorrelatedWith(n) || volatile(exprsOf(n)...) })
}

func isCorrelatedWith(n operators.Node) bool {
	shared, ok := n.(*operators.Shared)
	return ok && (shared.Per != nil || !shared.Outer.Empty())
}

// variesByRow is isVolatile, except that outer rows may share a condition's reading of the clock.
func variesByRow(tree operators.Node) bool {
	return anyStep(tree, func(n operators.Node) bool {
		if f, ok := n.(*operators.Filter); ok {
			return !onlyClockVaries(f.Where)
		}
		return isCorrelatedWith(n) || volatile(exprsOf(n)...)
	})
}

func onlyClockVaries(list []*eval.Expr) bool {
	return !slices.ContainsFunc(list, func(e *eval.Expr) bool {
		return e.Volatile() && e.Op != eval.OpClock && (!volatile(e.Args...) || !onlyClockVaries(e.Args))
	})
}

// closeDefinitions ends the scope of some WITH queries. One that is correlated and volatile becomes part of the tree if
// only the tree itself reads it, and only once. Otherwise it waits in perRow for the subquery around it.
func (b *binder) closeDefinitions(list []*definition, tree *operators.Node) {
	for _, d := range slices.Backward(list) {
		shared, ok := d.node.(*operators.Shared)
		if !ok || shared.Outer.Empty() {
			continue
		}
		var inline func(at *operators.Node) bool
		inline = func(at *operators.Node) bool {
			if *at != d.node {
				return slices.ContainsFunc((*at).Shape().Inputs, inline)
			}
			*at = shared.Input
			return true
		}
		if b.readers[shared] != 1 || !inline(tree) {
			b.perRow = append(b.perRow, b.materialized(d.relation))
		}
	}
}

// perRowIn returns the members of perRow that a tree reads and that are still correlated, each after those that it reads.
func (b *binder) perRowIn(tree operators.Node) (list []*operators.Shared) {
	if b.perRow == nil {
		return nil
	}
	visitUpwards(tree, map[operators.Node]bool{}, func(n operators.Node) {
		if shared, ok := n.(*operators.Shared); ok && shared.Per == nil && slices.Contains(b.perRow, shared) {
			list = append(list, shared)
		}
	})
	return list
}

// hasEffects reports whether a tree locks rows, or calls a function with side effects.
func hasEffects(tree operators.Node) bool {
	return anyStep(tree, func(n operators.Node) bool {
		_, locks := n.(*Lock)
		return locks || eval.AnyEffects(exprsOf(n)...)
	})
}

// reachesEffects is hasEffects with the materialized queries that a tree reads.
func reachesEffects(tree operators.Node) bool {
	found := hasEffects(tree)
	visitUpwards(tree, map[operators.Node]bool{}, func(n operators.Node) {
		shared, ok := n.(*operators.Shared)
		found = found || ok && hasEffects(shared.Input)
	})
	return found
}

// isIndependent reports whether a tree reads neither columns of an outer query nor the rows of an outer recursion.
func isIndependent(tree operators.Node) bool {
	var own []*operators.Given
	return free(tree).Empty() && !anyStep(tree, func(n operators.Node) bool {
		switch n := n.(type) {
		case *operators.Apply:
			own = append(own, n.Domain)
		case *operators.Lateral:
			own = append(own, n.Domain)
		case *operators.Recursion:
			own = append(own, n.Last)
		case *operators.Given:
			return !slices.Contains(own, n)
		}
		return false
	})
}

// computedOnce materializes some columns of a tree if it is volatile and independent.
func (b *binder) computedOnce(n operators.Node, columns eval.Set) operators.Node {
	if !isVolatile(n) || !isIndependent(n) {
		return n
	}
	return b.materialized(relation{node: &operators.Shared{Input: n, Columns: columns}})
}

// prepareReruns materializes the volatile WITH queries of a tree that may run several times.
func (b *binder) prepareReruns(tree operators.Node) {
	visitUpwards(tree, map[operators.Node]bool{}, func(n operators.Node) {
		if shared, ok := n.(*operators.Shared); ok && isVolatile(shared.Input) {
			b.materialized(relation{node: shared})
		}
	})
}

// firstRowOnly has the query of an EXISTS act on no more than one row, and skip its select list.
func firstRowOnly(n operators.Node) operators.Node {
	if list, ok := n.(*operators.Project); ok {
		n = list.Input
	}
	return &operators.Limit{Input: n, Count: eval.Integer(1)}
}

// postponeEffects moves the side effects of a select list, and its subqueries if one has any, to the sorted rows. So a
// LIMIT stops them. keys has the columns that are required before.
func postponeEffects(list *operators.Project, sorted *operators.Node, keys eval.Set) {
	for i, e := range list.Exprs {
		if keys.Has(list.As[i]) {
			keys = keys.Or(e.Columns())
		}
	}
	var subqueries []*operators.Apply
	for a, ok := list.Input.(*operators.Apply); ok && !keys.Has(a.As.Index); a, ok = a.Input.(*operators.Apply) {
		subqueries = append(subqueries, a)
	}
	var answers eval.Set
	if slices.ContainsFunc(subqueries, func(a *operators.Apply) bool { return a.Runs == operators.InTurn }) {
		last := subqueries[len(subqueries)-1]
		list.Input, last.Input, *sorted = last.Input, *sorted, subqueries[0]
		for _, a := range subqueries {
			answers = answers.Or(a.As.Columns())
		}
	}
	all, late := *list, &operators.Project{Input: *sorted}
	list.Exprs, list.As = nil, nil
	for i, e := range all.Exprs {
		to := list
		if eval.AnyEffects(e) && !keys.Has(all.As[i]) || !e.Columns().And(answers).Empty() {
			to = late
		}
		to.Exprs, to.As = append(to.Exprs, e), append(to.As, all.As[i])
	}
	if late.Exprs != nil {
		*sorted = late
	}
}

// evaluateArgumentsOnce keeps the parts of an aggregate, such as the sum and the count of avg, or the order and the value of a
// percentile, from seeing different results of a volatile function.
func (k *block) evaluateArgumentsOnce(c *eval.Call) {
	var counted []*eval.Expr
	if c.Filter != nil {
		c.Filter = k.evaluatedOnce(c.Filter, nil)
		counted = []*eval.Expr{c.Filter}
	}
	written := slices.Clone(c.Args)
	for i, e := range written {
		c.Args[i] = k.evaluatedOnce(e, counted)
	}
	for i, o := range c.Order {
		if at := slices.IndexFunc(written, o.By.WrittenAs); at >= 0 && o.By.Volatile() {
			c.Order[i].By = c.Args[at]
		} else {
			c.Order[i].By = k.evaluatedOnce(o.By, counted)
		}
	}
}

// evaluatedOnce gives a volatile expression a column, so that all its uses see one value. The expression is evaluated only in
// the rows that meet some conditions.
func (k *block) evaluatedOnce(e *eval.Expr, conditions []*eval.Expr) *eval.Expr {
	if !e.Volatile() || k.inOuterJoin || k.hasGroupBy && k.clause != overRows { // there it may yet become a key of the groups
		return e
	}
	column := k.columnFor(e.String(), e.Type, e)
	if len(conditions) > 0 {
		e = eval.Form(eval.OpCase, e.Type, k.function("AND", conditions...), e, eval.Constant(e.Type, nil))
	}
	k.add(&operators.Project{Exprs: []*eval.Expr{e}, As: []int{column.Index}})
	return column
}
