package sql

import (
	"slices"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file keeps Prometheus' staleness marks out of aggregates: see plan.IsStaleMark.

func (b *binder) readsSamples() bool {
	return slices.ContainsFunc(b.Scans, func(s *Scan) bool { return plan.SampleValues(s.Table) != nil })
}

// skipMarks leaves the marks out of the input of a GROUP BY. It does so above the steps that choose among rows: a series
// whose newest point is a mark has ended, and its older points must not take the mark's place.
func (b *binder) skipMarks(at *operators.Node) {
	b.check()
	switch n := (*at).(type) {
	case *operators.Lateral:
		b.skipMarks(&n.Input)
		b.skipMarks(&n.Sub)
	case *operators.Project, *operators.Filter, *operators.Sort, *operators.Join, *operators.OuterJoin, *operators.Union,
		*operators.Expand, *operators.Apply:
		for _, input := range n.Shape().Inputs {
			b.skipMarks(input)
		}
	default:
		*at = filter(n, b.unmarked(n)...)
	}
}

// skipMarksInWindows leaves the marks out of the aggregates among some steps above a node. Their rows stay.
func (b *binder) skipMarksInWindows(n operators.Node, steps []operators.Node) {
	for _, step := range steps {
		w, ok := step.(*operators.Window)
		if !ok || eval.FoldOf(w.Call.Name) == nil && w.Call.User == nil {
			continue
		}
		for _, c := range b.unmarked(n) {
			if w.Call.Filter != nil {
				c = eval.Form(eval.OpAnd, boolean, c, w.Call.Filter)
			}
			w.Call.Filter = c
		}
	}
}

// unmarked returns the conditions that a row of a node stems from no mark.
func (b *binder) unmarked(n operators.Node) (where []*eval.Expr) {
	for _, value := range b.samplesOf(n) {
		where = append(where, eval.Unmarked(value, plan.IsStaleMark))
	}
	return where
}

// samplesOf returns the columns of a node that have the values of samples. It makes subqueries pass them on.
func (b *binder) samplesOf(n operators.Node) (values []*eval.Expr) {
	b.check()
	switch n := n.(type) {
	case *Scan:
		c := plan.SampleValues(n.Table)
		if c == nil {
			return nil
		}
		if c.Mask != nil { // a mask would hide which samples are marks, so PromQL requires the same
			on := schema.TableResource(n.Table.Keyspace, n.Table.Name)
			b.plan.Needs = append(b.plan.Needs, plan.Need{May: schema.MayUnmask, On: on})
		}
		return []*eval.Expr{n.selectorOf(c.Name)}
	case *Write:
		return nil
	case *operators.Group:
		if len(n.Calls) > 0 {
			return nil
		}
	case *operators.Lateral:
		values = b.samplesOf(n.Sub)
	case *operators.Shared:
		values = b.samplesOf(n.Input)
		n.Columns = n.Columns.Or(eval.ColumnsOf(values...))
		return values
	case *operators.Union:
		return b.samplesOfUnion(n)
	}
	for _, input := range n.Shape().Inputs {
		values = append(values, b.samplesOf(*input)...)
	}
	outputs := operators.Outputs(n)
	if p, ok := n.(*operators.Project); ok {
		for i, value := range values {
			if !outputs.Has(value.Index) {
				values[i] = b.passOn(p, value)
			}
		}
		return values
	}
	return slices.DeleteFunc(values, func(value *eval.Expr) bool { return !outputs.Has(value.Index) })
}

// samplesOfUnion is samplesOf for a union. A column that only one input has is NULL in the others.
func (b *binder) samplesOfUnion(u *operators.Union) []*eval.Expr {
	var all eval.Set
	for _, input := range u.Inputs {
		all = all.Or(eval.ColumnsOf(b.samplesOf(input)...))
	}
	for i, input := range u.Inputs {
		nulls := &operators.Project{Input: input}
		for _, c := range b.columnsOf(all.Without(operators.Outputs(input))) {
			nulls.Exprs, nulls.As, u.Inputs[i] = append(nulls.Exprs, eval.Constant(c.Type, nil)), append(nulls.As, c.Index), nulls
		}
	}
	u.Columns = u.Columns.Or(all)
	return b.columnsOf(all)
}
