package eval

import "github.com/nodedb/nodedb/vnodes/types"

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

// Rows is Each, but gives no rows for a NULL argument unless CalledOnNull is set.
func (g *Generator) Rows(x *Run, args []*Vector, i int, emit func([]*Vector, int) bool) bool {
	return !g.CalledOnNull && AnyNull(args, i) || g.Each(x, args, i, emit)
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
