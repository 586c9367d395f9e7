package sql

import (
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// This file lets a scan choose its keys by the results of uncorrelated subqueries. The conditions stay in the filter
// above the subqueries, so the replicas need not know those results.

// lateCondition is a condition on the rows of a scan whose values come from subqueries. The column of an IN subquery
// stands for the array of its values.
type lateCondition struct {
	*eval.Expr
	subqueries []*operators.Apply
}

// noteLateConditions gives the scans of a tree their late conditions. REQUIRES: its conditions were pushed.
func (b *binder) noteLateConditions(root operators.Node) operators.Node {
	visitUpwards(root, map[operators.Node]bool{}, func(n operators.Node) {
		if f, ok := n.(*operators.Filter); ok {
			for _, e := range f.Where {
				b.check()
				// A condition that grows beyond the limit of terms narrows no scan.
				eval.Fails(func() { lateCondition{Expr: e}.sink(f.Input) })
			}
		}
	})
	return root
}

// sink takes a condition on the rows of a tree to the scan that has its columns, and collects the subqueries on the way.
func (c lateCondition) sink(n operators.Node) {
	switch n := n.(type) {
	case *operators.Apply:
		if c.Columns().Has(n.As.Index) {
			if !hasOneResult(n) || n.When != nil && reachesEffects(n.Sub) {
				return
			}
			if n.Test == "=" {
				array := eval.Column(n.As.Index, n.As.Name, types.NewArray(n.Value.Type))
				c.Expr = substitute(c.Expr, []int{n.As.Index}, []*eval.Expr{eval.Form(eval.OpInArray, boolean, n.Left, array)})
			}
			c.subqueries = append(slices.Clip(c.subqueries), n)
		}
		c.sink(n.Input)
	case *operators.Project:
		c.Expr = substitute(c.Expr, n.As, n.Exprs)
		c.sink(n.Input)
	case *operators.Filter, *operators.Join:
		for _, in := range n.Shape().Inputs {
			c.sink(*in)
		}
	case *operators.OuterJoin:
		if !n.Full {
			c.sink(n.Left)
		}
	case *Scan:
		if c.subqueries == nil || c.Volatile() || n.Table.Series != nil || n.Table.Virtual ||
			c.Columns().In(c.results()) || !n.mayNarrow(c.Expr, c.results()) {
			return
		}
		n.late = append(n.late, c)
		for _, a := range c.subqueries {
			if _, kept := a.Sub.(*operators.Shared); !kept { // The scan and the filter must see the same rows.
				a.Sub = &operators.Shared{Name: a.As.Name, Input: a.Sub, Columns: a.Value.Columns()}
			}
		}
	}
}

// results returns the columns of the subqueries.
func (c lateCondition) results() (columns eval.Set) {
	for _, a := range c.subqueries {
		columns = columns.Or(a.As.Columns())
	}
	return columns
}

// hasOneResult reports whether a subquery is a value, or the list of an IN, that holds for the whole statement.
func hasOneResult(a *operators.Apply) bool {
	if a.Domain != nil || a.Test != operators.Single && (a.Test != "=" || len(a.Value.Type.Elems) > 0) || a.Value.Volatile() {
		return false
	}
	foreign := map[*operators.Given]bool{}
	visitUpwards(a.Sub, map[operators.Node]bool{}, func(n operators.Node) {
		switch n := n.(type) {
		case *operators.Given:
			foreign[n] = true
		case *operators.Apply:
			delete(foreign, n.Domain)
		case *operators.Recursion:
			delete(foreign, n.Last)
		}
	})
	return len(foreign) == 0
}

// opAnyOf is = ANY of an array that is not fixed.
const opAnyOf = "= ANY OF"

// mayNarrow reports whether a key or an index may serve a condition once some columns are constants.
func (s *Scan) mayNarrow(e *eval.Expr, known eval.Set) bool {
	switch {
	case e.Op == eval.OpAnd:
		return slices.ContainsFunc(e.Args, func(a *eval.Expr) bool { return s.mayNarrow(a, known) })
	case e.Op == eval.OpOr:
		return !slices.ContainsFunc(e.Args, func(a *eval.Expr) bool { return !a.Columns().In(known) && !s.mayNarrow(a, known) })
	case mirrored[e.Op] != "" && e.Args[0].Columns().In(known):
		return s.isSearchable(e.Args[1])
	case mirrored[e.Op] != "", slices.Contains([]string{eval.OpIn, eval.OpInArray, opAnyOf, "is_null", "like", "starts_with"}, e.Op):
		return s.isSearchable(e.Args[0]) && eval.ColumnsOf(e.Args[1:]...).In(known)
	}
	return s.isSearchable(e)
}

// isSearchable reports whether an expression is a part of the primary key or of an index.
func (s *Scan) isSearchable(e *eval.Expr) bool {
	for _, index := range s.sorted {
		if slices.ContainsFunc(index.parts, func(part *eval.Expr) bool { return alike(e, part) }) {
			return true
		}
	}
	return slices.ContainsFunc(s.Table.Columns, func(c *schema.Column) bool {
		isOn := func(index *schema.Index) bool { return index.Column == c.Name }
		return (c.Kind < schema.Static || slices.ContainsFunc(s.Table.Indexes, isOn)) && s.isColumn(e, c)
	})
}

// withLateConditions returns a scan to choose keys for, which has the late conditions among its own.
func (s *Scan) withLateConditions(x *eval.Run) *Scan {
	cluster, ok := x.Source.(Cluster)
	if !ok || s.late == nil || s.NamesOneRow(x) {
		return s
	}
	known := *s
	known.Where, known.late = slices.Concat(s.Where, cluster.LateConditions(x, s)), nil
	return &known
}

// RunSubqueries returns the late conditions with the results of their subqueries as constants.
func (s *Scan) RunSubqueries(x *eval.Run) (where []*eval.Expr) {
	for _, c := range s.late {
		e, err := c.resolve(x)
		if e != nil {
			where = append(where, operandsOf(eval.OpAnd, e)...)
		} else if err != nil && !isAboutValues(err) { // The filter reports those, if a row gets as far.
			eval.Fail(err)
		}
	}
	return where
}

// isAboutValues reports whether an error is a cardinality violation, a data exception, or a value that names nothing.
func isAboutValues(err error) bool {
	state := sqlstate.Of(err)
	return strings.HasPrefix(state, "21") || strings.HasPrefix(state, "22") || strings.HasPrefix(state, "42")
}

// resolve returns nil if a subquery has too many rows.
func (c lateCondition) resolve(x *eval.Run) (_ *eval.Expr, err error) {
	defer eval.Catch(&err)
	results, known := &eval.Batch{N: 1}, c.results()
	var values eval.Set // the results so far that are not lists
	for _, a := range slices.Backward(c.subqueries) {
		v, single := eval.Nulls(a.As.Type, 1), a.Test == operators.Single
		skipped := single && a.When != nil && a.When.Columns().In(values) && len(x.Passing([]*eval.Expr{a.When}, results)) == 0
		if !skipped {
			v = resultOf(x, a)
		}
		if v == nil {
			return nil, nil
		}
		if results.Put(a.As.Index, v); single {
			values = values.Or(a.As.Columns())
		}
	}
	constant := func(e *eval.Expr) *eval.Expr {
		if e.Op != eval.OpColumn || !known.Has(e.Index) {
			return nil
		}
		return &eval.Expr{Op: eval.OpValue, Type: e.Type, Value: results.Cols[e.Index]}
	}
	var fold func(*eval.Expr) *eval.Expr
	fold = func(e *eval.Expr) *eval.Expr {
		switch {
		case e.Columns().And(known).Empty():
			return e
		case e.Columns().In(known): // OpInArray can't read its array from a column.
			return &eval.Expr{Op: eval.OpValue, Type: e.Type, Value: x.Scalar(e.Replace(constant))}
		case e.Op == opAnyOf && e.Args[1].Columns().In(known):
			return eval.Form(eval.OpInArray, boolean, e.Args[0], fold(e.Args[1]))
		}
		return nil
	}
	return c.Replace(fold), nil
}

// listShare is the part of a query's memory that the values of an IN subquery may take, as a list of keys.
const listShare = 64

// resultOf returns the value of a subquery, or the array of the values of an IN. It returns nil if they are too many.
func resultOf(x *eval.Run, a *operators.Apply) *eval.Vector {
	var all eval.Batch
	size, memory := 0, eval.Account{Run: x}
	defer memory.Free()
	for b := range operators.RowsOf(x, a.Sub, a.Value.Columns()) {
		size += b.Bytes()
		if a.Test == operators.Single && all.N+b.N > 1 || int64(size) > x.Pool.Query/listShare {
			return nil
		}
		all.Append(b, &memory)
	}
	switch values := x.Eval(a.Value, &all); {
	case a.Test != operators.Single:
		return eval.ValueOf(types.NewArray(a.Value.Type), []byte(eval.ArrayOf(values)))
	case all.N == 0:
		return eval.Nulls(a.Value.Type, 1)
	default:
		return values
	}
}

// explainLate names the late conditions. Only a run can tell which key or index serves them.
func (s *Scan) explainLate() string {
	var list []*eval.Expr
	for _, c := range s.late {
		list = append(list, c.Expr)
	}
	if list == nil {
		return ""
	}
	return "; looks up " + eval.List(list) + " if selective"
}
