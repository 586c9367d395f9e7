// Package operators runs trees of relational operators over the batches of package eval: joins, groups, sorts and
// windows, which spill to disk. It knows nothing of names, tables or the network: rows come from a Node that the caller
// supplies. Start reading at Node, then RowsOf.
//
// Invariants:
//  1. Operators are told which columns are needed, and carry no others.
//  2. A batch that an operator gives is never empty.
//  3. What an operator keeps beyond one batch is counted in an eval.Account. Where memory is tight, it goes to disk.
package operators

import "github.com/nodedb/nodedb/query/sql/eval"

// Node is an operator. It is immutable once planned: any number of runs share it.
type Node interface {
	Shape() Shape
	// Rows gives at least the needed columns, until yield says false.
	Rows(x *eval.Run, need eval.Set, yield func(*eval.Batch) bool)
}

// Shape is what planning has to know of any operator.
type Shape struct {
	Name   string
	Inputs []*Node
	Aside  Node         // runs as a part of it, but gives it no columns
	Exprs  []*eval.Expr // evaluated over the inputs
	Reads  eval.Set     // columns of the inputs that are looked at besides
	Makes  eval.Set
	Hides  eval.Set
	Closed bool // no column of the inputs passes through
}

// Uses are the columns that an operator itself looks at.
func (s Shape) Uses() eval.Set { return s.Reads.Or(eval.ColumnsOf(s.Exprs...)) }
