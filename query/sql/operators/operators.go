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

import (
	"fmt"
	"iter"
	"math/bits"
	"slices"
)

// BatchRows is how many rows operators put into a batch.
const BatchRows = 4096

// Rows are the batches of an operator.
type Rows = iter.Seq[*Batch]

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

// Set is an immutable set of columns.
type Set []uint64

// SetOf makes a set.
func SetOf(columns ...int) (s Set) {
	for _, c := range columns {
		for len(s) <= c/64 {
			s = append(s, 0)
		}
		s[c/64] |= 1 << (c % 64)
	}
	return s
}

// Has reports whether a column is in the set.
func (s Set) Has(c int) bool { return c/64 < len(s) && s[c/64]&(1<<(c%64)) != 0 }

// Or is the union.
func (s Set) Or(o Set) Set {
	if len(s) < len(o) {
		s, o = o, s
	}
	if o.In(s) {
		return s
	}
	s = slices.Clone(s)
	for i, w := range o {
		s[i] |= w
	}
	return s
}

// gather adds the columns of some expressions, which may be nil, to a set that is not shared yet.
func (s *Set) gather(list ...*Expr) {
	for _, e := range list {
		if e == nil {
			continue
		}
		for i, w := range e.columns {
			if i == len(*s) {
				*s = append(*s, 0)
			}
			(*s)[i] |= w
		}
	}
}

// Without is the difference.
func (s Set) Without(o Set) Set {
	s = slices.Clone(s)
	for i := range min(len(s), len(o)) {
		s[i] &^= o[i]
	}
	return s
}

// And is the intersection.
func (s Set) And(o Set) Set { return s.Without(s.Without(o)) }

// Empty reports whether there is no column.
func (s Set) Empty() bool { return !slices.ContainsFunc(s, func(w uint64) bool { return w != 0 }) }

// Len counts the columns.
func (s Set) Len() (n int) {
	for _, w := range s {
		n += bits.OnesCount64(w)
	}
	return n
}

// In reports whether all columns are in o.
func (s Set) In(o Set) bool {
	for i, w := range s {
		if i < len(o) {
			w &^= o[i]
		}
		if w != 0 {
			return false
		}
	}
	return true
}

// List gives the columns in rising order.
func (s Set) List() (list []int) {
	for i, w := range s {
		for ; w != 0; w &= w - 1 {
			list = append(list, 64*i+bits.TrailingZeros64(w))
		}
	}
	return list
}

// failure unwinds the operators.
type failure struct{ err error }

func (f failure) Error() string { return f.err.Error() }

// Fail ends the query. REQUIRES: the goroutine has deferred Catch.
func Fail(err error) { panic(failure{err}) }

// Failf is Fail with a message.
func Failf(format string, args ...any) { Fail(fmt.Errorf(format, args...)) }

// Check fails on an error.
func Check(err error) {
	if err != nil {
		Fail(err)
	}
}

// Must gives a value, or fails.
func Must[T any](v T, err error) T {
	Check(err)
	return v
}

// Catch, deferred, stores what the query failed with. Other panics go on.
func Catch(err *error) {
	switch r := recover().(type) {
	case nil:
	case failure:
		*err = r.err
	default:
		panic(r)
	}
}
