package operators

import (
	"iter"

	"github.com/nodedb/nodedb/vnodes/types"
)

// Generator is a call of a set-returning function.
type Generator struct {
	Args         []*Expr
	Names        []string // of its columns; nil if it returns plain values
	Types        []*types.Type
	CalledOnNull bool // otherwise a NULL argument gives no rows

	// Each produces the rows for row i of the arguments. emit copies row j of some columns. Each returns false as soon
	// as emit does.
	Each func(x *Run, args []*Vector, i int, emit func(columns []*Vector, j int) bool) bool

	As []*Expr // set by the planner
}

func (g *Generator) rows(x *Run, args []*Vector, i int, emit func([]*Vector, int) bool) bool {
	return !g.CalledOnNull && anyNull(args, i) || g.Each(x, args, i, emit)
}

// Expand repeats each row for the rows that some calls generate from it. The rows of several calls are put side by
// side, with NULL for the calls that have ended.
type Expand struct {
	Input   Node
	Calls   []*Generator
	Ordinal *Expr // numbers the repetitions of a row from 1; may be nil
}

func (e *Expand) columns() (list []*Expr) {
	for _, g := range e.Calls {
		list = append(list, g.As...)
	}
	return list
}

// Shape implements Node.
func (e *Expand) Shape() Shape {
	s := Shape{Name: "Expand", Inputs: []*Node{&e.Input}, Makes: ColumnsOf(append(e.columns(), e.Ordinal)...)}
	for _, g := range e.Calls {
		s.Exprs = append(s.Exprs, g.Args...)
	}
	return s
}

// expandBytes is how many bytes of generated values end a batch.
const expandBytes = 1 << 20

// expansion is a batch of Expand that is being made.
type expansion struct {
	values   []*Vector
	ordinals *Vector
	rows     []int32 // of the input
	bytes    int
}

func (e *Expand) newExpansion() *expansion {
	made := &expansion{ordinals: NewVector(bigint, 0)}
	for _, c := range e.columns() {
		made.values = append(made.values, NewVector(c.Type, 0))
	}
	return made
}

// Rows implements Node.
func (e *Expand) Rows(x *Run, need Set, yield func(*Batch) bool) {
	x.Rows(e.Input, below(e, need))(func(b *Batch) bool {
		var args [][]*Vector
		for _, g := range e.Calls {
			args = append(args, x.evalAll(g.Args, b))
		}
		made := e.newExpansion()
		flush := func() bool {
			x.chargeSlots(need.Len(), len(made.rows))
			out := b.only(need).pick(made.rows)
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
		emit := func(columns []*Vector, j int) bool {
			for c, v := range columns {
				made.bytes += made.values[c].push(v, j)
			}
			if ordinal++; e.Ordinal != nil {
				made.ordinals.I, made.ordinals.Null = append(made.ordinals.I, ordinal), append(made.ordinals.Null, false)
			}
			made.rows = append(made.rows, row)
			return len(made.rows) < BatchRows && made.bytes < expandBytes || flush()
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
func (e *Expand) generate(x *Run, args [][]*Vector, i int, emit func([]*Vector, int) bool) bool {
	if len(e.Calls) == 1 {
		return e.Calls[0].rows(x, args[0], i, emit)
	}
	var nexts []func() ([]*Vector, int, bool)
	for n, g := range e.Calls {
		next, stop := iter.Pull2(func(yield func([]*Vector, int) bool) { g.rows(x, args[n], i, yield) })
		defer stop()
		nexts = append(nexts, next)
	}
	for {
		var row []*Vector
		more := false
		for n, next := range nexts {
			columns, j, ok := next()
			more = more || ok
			for c, t := range e.Calls[n].Types {
				if ok {
					row = append(row, columns[c].slice(j, j+1))
				} else {
					row = append(row, Nulls(t, 1))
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

// Unnest generates the elements of a list or set.
func Unnest(collection *Expr) *Generator {
	each := func(x *Run, args []*Vector, i int, emit func([]*Vector, int) bool) bool {
		(&Vector{maker: x}).needs(elementsBytes(args[0], i))
		elements := elementsOf(args[0], i)
		for j := range elements[0].Null {
			if !emit(elements, j) {
				return false
			}
		}
		return true
	}
	return &Generator{Args: []*Expr{collection}, Types: collection.Type.Elems, Each: each}
}

// Series generates the integers from first to last.
func Series(first, last, step *Expr) *Generator {
	return &Generator{Args: []*Expr{first, last, step}, Types: []*types.Type{first.Type}, Each: eachOfSeries}
}

func eachOfSeries(_ *Run, args []*Vector, i int, emit func([]*Vector, int) bool) bool {
	value, last, step := []*Vector{NewVector(args[0].Type, 1)}, args[1].I[i], args[2].I[i]
	if step == 0 {
		FailAs("22023", "the step of generate_series cannot be zero")
	}
	for at := args[0].I[i]; at == last || (at < last) == (step > 0); {
		if value[0].I[0] = at; !emit(value, 0) {
			return false
		}
		following := at + step
		if (following > at) != (step > 0) { // the type has no further value
			break
		}
		at = following
	}
	return true
}

// Once generates one row: the value of a scalar function in FROM.
func Once(value *Expr) *Generator {
	each := func(_ *Run, args []*Vector, i int, emit func([]*Vector, int) bool) bool { return emit(args, i) }
	return &Generator{Args: []*Expr{value}, Types: []*types.Type{value.Type}, CalledOnNull: true, Each: each}
}

// Listed generates some of the rows of constant columns.
func Listed(columns []*Vector, rows []int, as []*Expr) *Generator {
	g := &Generator{As: as, Each: func(_ *Run, _ []*Vector, _ int, emit func([]*Vector, int) bool) bool {
		for _, j := range rows {
			if !emit(columns, j) {
				return false
			}
		}
		return true
	}}
	for _, v := range columns {
		g.Types = append(g.Types, v.Type)
	}
	return g
}

// DecimalSeries generates the decimals from first to last.
func DecimalSeries(first, last, step *Expr) *Generator {
	each := func(_ *Run, args []*Vector, i int, emit func([]*Vector, int) bool) bool {
		value, last, step := []*Vector{NewVector(decimal, 1)}, args[1].D[i], args[2].D[i]
		direction := int(step.sign())
		if direction == 0 {
			FailAs("22023", "the step of generate_series cannot be zero")
		}
		for at := args[0].D[i]; at.compare(last) != direction; at = at.add(step) {
			if value[0].D[0] = at; !emit(value, 0) {
				return false
			}
		}
		return true
	}
	return &Generator{Args: []*Expr{first, last, step}, Types: []*types.Type{decimal}, Each: each}
}
