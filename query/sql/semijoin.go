package sql

import (
	"slices"
	"strconv"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/vnodes/base/fault"
)

// semiJoin returns the rows of a subquery's input that meet some conditions, one of which is [NOT] EXISTS of it, as a
// semi or anti join. It returns nil unless the subquery depends on its outer row by equalities alone.
// REQUIRES: the conditions of the subquery and of the input were pushed.
func semiJoin(a *operators.Apply, where []*eval.Expr) operators.Node {
	test := slices.IndexFunc(where, func(e *eval.Expr) bool { return e == a.As || e.Op == "NOT" && e.Args[0] == a.As })
	if test < 0 || a.Test != operators.Exists || a.Domain == nil || a.When != nil {
		return nil
	}
	bottom, _ := below(a.Sub)
	join, ok := bottom.(*operators.Join)
	if !ok || len(join.Inputs) != 2 || join.Inputs[1] != a.Domain || reads(join.Inputs[0], a.Domain) {
		return nil
	}
	inner, outer := operators.Outputs(join.Inputs[0]), a.Domain.Columns
	isKey := func(own, theirs *eval.Expr) bool {
		return eval.ColumnsOf(own).In(inner) && eval.ColumnsOf(theirs).In(outer)
	}
	if len(join.On) == 0 || slices.ContainsFunc(join.On, func(e *eval.Expr) bool {
		return e.Op != "=" || !isKey(e.Args[0], e.Args[1]) && !isKey(e.Args[1], e.Args[0])
	}) || !fault.SemiJoin.Take() {
		return nil
	}
	semi := &operators.OuterJoin{Kind: operators.Anti, Left: a.Input, Right: join.Inputs[0], On: join.On}
	exists := where[test] == a.As
	if exists {
		semi.Kind = operators.Semi
	}
	answered := &operators.Project{
		Input: semi, Exprs: []*eval.Expr{constant(boolean, strconv.FormatBool(exists))}, As: []int{a.As.Index},
	}
	return filter(answered, slices.Delete(slices.Clone(where), test, test+1)...)
}

// reads reports whether a tree has rows of a given table.
func reads(n operators.Node, given *operators.Given) bool {
	s := n.Shape()
	return n == given || s.Aside != nil && reads(s.Aside, given) ||
		slices.ContainsFunc(s.Inputs, func(in *operators.Node) bool { return reads(*in, given) })
}
