// Package operators runs trees of relational operators over batches of column vectors. It knows nothing of names,
// tables or the network: rows come from a Node that the caller supplies. It may import vnodes/types. Start reading at
// Node, then Run.
//
// Invariants:
//  1. A column has one number in the whole query, and that is its place in every Batch. Operators are told which columns are needed, and carry no others.
//  2. A batch that was given out is never changed, and is never empty.
//  3. What an operator keeps beyond one batch is counted in an account; where memory is tight it goes to disk.
//  4. Errors unwind by Fail, and end at Catch. Only the packages in query/sql do this; others use convert.go.
package operators

// Node is an operator. It is immutable once planned: any number of runs share it.
type Node interface {
	Shape() Shape
	// Rows gives at least the needed columns, until yield says false.
	Rows(x *Run, need Set, yield func(*Batch) bool)
}

// Shape is what planning has to know of any operator.
type Shape struct {
	Name   string
	Inputs []*Node
	Aside  Node    // runs as a part of it, but gives it no columns
	Exprs  []*Expr // evaluated over the inputs
	Reads  Set     // columns of the inputs that are looked at besides
	Makes  Set
	Hides  Set
	Closed bool // no column of the inputs passes through
}

// Uses are the columns that an operator itself looks at.
func (s Shape) Uses() Set { return s.Reads.Or(ColumnsOf(s.Exprs...)) }

// Outputs are the columns that an operator can give.
func Outputs(n Node) Set {
	s := n.Shape()
	out := s.Makes
	if !s.Closed {
		for _, in := range s.Inputs {
			out = out.Or(Outputs(*in))
		}
	}
	return out.Without(s.Hides)
}

// below is what an operator needs of its inputs.
func below(n Node, need Set) Set {
	if p, ok := n.(*Project); ok {
		return p.below(need)
	}
	return need.Or(n.Shape().Uses())
}
