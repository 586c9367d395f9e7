package operators

import (
	"iter"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Expand repeats each row for the rows that some calls generate from it. The rows of several calls are put side by
// side, with NULL for the calls that have ended.
type Expand struct {
	Input   Node
	Calls   []*eval.Generator
	Ordinal *eval.Expr // numbers the repetitions of a row from 1; may be nil
}

func (e *Expand) columns() (list []*eval.Expr) {
	for _, g := range e.Calls {
		list = append(list, g.As...)
	}
	return list
}

// Shape implements Node.
func (e *Expand) Shape() Shape {
	s := Shape{Name: "Expand", Inputs: []*Node{&e.Input}, Makes: eval.ColumnsOf(append(e.columns(), e.Ordinal)...)}
	for _, g := range e.Calls {
		s.Exprs = append(s.Exprs, g.Args...)
	}
	return s
}

// expandBytes is how many bytes of generated values end a batch.
var expandBytes = sizes.Vary("operators.expandBytes", 1<<20, 16)

// expansion is a batch of Expand that is being made.
type expansion struct {
	values   []*eval.Vector
	ordinals *eval.Vector
	rows     []int32 // of the input
	bytes    int
}

func (e *Expand) newExpansion() *expansion {
	made := &expansion{ordinals: eval.NewVector(types.BigintType, 0)}
	for _, c := range e.columns() {
		made.values = append(made.values, eval.NewVector(c.Type, 0))
	}
	return made
}

// Rows implements Node.
func (e *Expand) Rows(x *eval.Run, need eval.Set, yield func(*eval.Batch) bool) {
	RowsOf(x, e.Input, below(x, e, need))(func(b *eval.Batch) bool {
		var args [][]*eval.Vector
		for _, g := range e.Calls {
			args = append(args, x.EvalAll(g.Args, b))
		}
		made := e.newExpansion()
		flush := func() bool {
			x.ReserveSlots(need.Len(), len(made.rows))
			out := b.Only(need).Pick(made.rows)
			for i, c := range e.columns() {
				out.Put(c.Index, made.values[i])
			}
			if e.Ordinal != nil {
				out.Put(e.Ordinal.Index, made.ordinals)
			}
			made = e.newExpansion()
			return yield(out)
		}
		var row int32
		var ordinal int64
		emit := func(columns []*eval.Vector, j int) bool {
			for c, v := range columns {
				made.bytes += made.values[c].Push(v, j)
			}
			if ordinal++; e.Ordinal != nil {
				made.ordinals.I, made.ordinals.Null = append(made.ordinals.I, ordinal), append(made.ordinals.Null, false)
			}
			made.rows = append(made.rows, row)
			return len(made.rows) < eval.BatchRows && made.bytes < expandBytes || flush()
		}
		for i := range b.N {
			if row, ordinal = int32(i), 0; !e.generate(x, args, i, emit) {
				return false
			}
		}
		return flush()
	})
}

// generate emits the rows of all calls for one row of the input.
func (e *Expand) generate(x *eval.Run, args [][]*eval.Vector, i int, emit func([]*eval.Vector, int) bool) bool {
	if len(e.Calls) == 1 && fault.OneCall.Take() {
		return e.Calls[0].Rows(x, args[0], i, emit)
	}
	var nexts []func() ([]*eval.Vector, int, bool)
	for n, g := range e.Calls {
		next, stop := iter.Pull2(func(yield func([]*eval.Vector, int) bool) { g.Rows(x, args[n], i, yield) })
		defer stop()
		nexts = append(nexts, next)
	}
	for {
		var row []*eval.Vector
		more := false
		for n, next := range nexts {
			columns, j, ok := next()
			more = more || ok
			for c, t := range e.Calls[n].Types {
				if ok {
					row = append(row, columns[c].Slice(j, j+1))
				} else {
					row = append(row, eval.Nulls(t, 1))
				}
			}
		}
		if !more {
			return true
		}
		if !emit(row, 0) {
			return false
		}
	}
}
