package sql

import (
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
)

// dependsOn reports whether one side of a join looks at columns of the other.
func dependsOn(side, other operators.Node) bool {
	return !free(side).And(operators.Outputs(other)).Empty()
}

// lateral joins each row of left with the rows that right has for it. explicit is false if only the condition of
// the join depends on left. The volatile functions of right then don't run for each row.
func (b *binder) lateral(left, right operators.Node, outer, explicit bool) operators.Node {
	if start := rowSource(&right); start != nil && !outer && b.perRowIn(right) == nil {
		*start = left
		return right
	}
	a := &operators.Apply{Sub: right}
	if explicit {
		b.apply(a)
	} else {
		b.decorrelate(a)
	}
	return &operators.Lateral{
		Input: left, Sub: a.Sub, Left: outer, Outer: a.Outer, Domain: a.Domain, Number: a.Number,
		InputNumber: b.column(a.Number.Name, bigint), Column: b.columnAt, Runs: a.Runs,
	}
}

// rowSource finds the single row from which a query without tables starts, if all its steps work row by row. Such a
// query can start from any rows instead.
func rowSource(n *operators.Node) *operators.Node {
	switch step := (*n).(type) {
	case *operators.One:
		return n
	case *operators.Project, *operators.Filter, *operators.Expand, *operators.Apply:
		return rowSource(step.Shape().Inputs[0])
	}
	return nil
}

// nullableSide is an input of an outer join whose columns are NULL where it has no partner.
type nullableSide struct {
	node  *operators.Node
	found *eval.Expr // a column that is true in all its rows; nil until a whole-row reference needs it
}

// markNullable notes the side in the fields that it provides.
func markNullable(fields []field, node *operators.Node, columns eval.Set) {
	side := &nullableSide{node: node}
	for i, f := range fields {
		if f.nullable == nil && f.Op == eval.OpColumn && columns.Has(f.Index) {
			fields[i].nullable = side
		}
	}
}
