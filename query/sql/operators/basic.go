package operators

import (
	"slices"

	"github.com/nodedb/nodedb/query/sql/eval"
)

// One is a row without columns.
type One struct{ _ byte } // of a size, so that each is another key of a map

// Shape implements Node.
func (*One) Shape() Shape { return Shape{Name: "Single row"} }

// Rows implements Node.
func (*One) Rows(_ *eval.Run, _ eval.Set, yield func(*eval.Batch) bool) { yield(&eval.Batch{N: 1}) }

// Filter keeps the rows for which all conditions are true.
type Filter struct {
	Input Node
	Where []*eval.Expr
}

// Shape implements Node.
func (f *Filter) Shape() Shape {
	return Shape{Name: "Filter", Inputs: []*Node{&f.Input}, Exprs: f.Where}
}

// Rows implements Node.
func (f *Filter) Rows(x *eval.Run, need eval.Set, yield func(*eval.Batch) bool) {
	rows := inStepsFor(x, f.Where, RowsOf(x, f.Input, below(x, f, need)))
	rows(func(b *eval.Batch) bool { return yield(x.Where(f.Where, b, need)) })
}

// Project adds a column for each expression.
type Project struct {
	Input Node
	Exprs []*eval.Expr
	As    []int
	Hides eval.Set
}

func (p *Project) evaluates(i int, need eval.Set) bool {
	return need.Has(p.As[i]) || eval.AnyEffects(p.Exprs[i])
}

// Shape implements Node.
func (p *Project) Shape() Shape {
	return Shape{Inputs: []*Node{&p.Input}, Exprs: p.Exprs, Makes: eval.SetOf(p.As...), Hides: p.Hides}
}

// Explain leaves out what only gives a column another number.
func (p *Project) Explain(*eval.Run, eval.Set) string {
	if list := slices.DeleteFunc(slices.Clone(p.Exprs),
		func(e *eval.Expr) bool { return e.Relabelled().Op == eval.OpColumn }); len(list) > 0 {
		return "Compute " + eval.List(list)
	}
	return ""
}

func (p *Project) below(need eval.Set) eval.Set {
	out := need
	for i, e := range p.Exprs {
		if p.evaluates(i, need) {
			out = out.Or(e.Columns())
		}
	}
	return out
}

// Rows implements Node.
func (p *Project) Rows(x *eval.Run, need eval.Set, yield func(*eval.Batch) bool) {
	inStepsFor(x, p.Exprs, RowsOf(x, p.Input, p.below(need)))(func(b *eval.Batch) bool {
		out := b.Only(need)
		x.ReserveSlots(len(p.Exprs), b.N)
		for i, e := range p.Exprs {
			if p.evaluates(i, need) {
				out.Put(p.As[i], x.Eval(e, b))
			}
		}
		return yield(out)
	})
}

// Union gives the rows of all inputs, each of which has Columns.
type Union struct {
	Inputs  []Node
	Columns eval.Set
}

func places(list []Node) (out []*Node) {
	for i := range list {
		out = append(out, &list[i])
	}
	return out
}

// Shape implements Node.
func (u *Union) Shape() Shape {
	return Shape{Name: "Union all", Inputs: places(u.Inputs), Makes: u.Columns, Closed: true}
}

// Rows implements Node.
func (u *Union) Rows(x *eval.Run, need eval.Set, yield func(*eval.Batch) bool) {
	for _, in := range u.Inputs {
		for b := range RowsOf(x, in, need) {
			if !yield(b) {
				return
			}
		}
	}
}

// Shared is computed once in a run, whole, however many operators read it. Its input looks at no column outside of itself.
type Shared struct {
	Name    string
	Input   Node
	Columns eval.Set

	// A correlated WITH query is the exception. It reads Outer until it is decorrelated. Then it reads the single row
	// of Per, and is computed again for each such row.
	Outer eval.Set
	Per   *Given
}

// computedFor is the key of the row of Shared.Per for which the kept rows hold.
type computedFor struct{ *Shared }

// Shape implements Node.
func (s *Shared) Shape() Shape {
	return Shape{Name: "Materialize " + s.Name, Aside: s.Input, Reads: s.Outer, Makes: s.Columns}
}

// Rows implements Node.
func (s *Shared) Rows(x *eval.Run, _ eval.Set, yield func(*eval.Batch) bool) {
	if kept := keptBy(x); s.Per != nil && kept[computedFor{s}] != kept[s.Per] {
		if kept[s] != nil {
			kept[s].drop()
		}
		kept[s], kept[computedFor{s}] = nil, kept[s.Per]
	}
	if keptBy(x)[s] == nil {
		keptBy(x)[s] = collect(x, rebatched(x, RowsOf(x, s.Input, s.Columns)))
	}
	keptBy(x)[s].rows(yield)
}

// Given are rows that an operator further up provides: Apply or Recursion.
type Given struct {
	Name    string
	Columns eval.Set
}

// Shape implements Node.
func (g *Given) Shape() Shape { return Shape{Name: g.Name, Makes: g.Columns} }

// Rows implements Node.
func (g *Given) Rows(x *eval.Run, _ eval.Set, yield func(*eval.Batch) bool) {
	keptBy(x)[g].rows(yield)
}

// Through is Collect for a tree that reads some rows from g.
func (g *Given) Through(x *eval.Run, rows *eval.Batch, tree Node, need eval.Set) []*eval.Batch {
	held := newBuffer(x)
	defer held.drop()
	held.add(rows)
	keptBy(x)[g] = held
	return Collect(x, tree, need)
}

// MaxRounds bounds the rounds of a recursion.
const MaxRounds = 100_000

// Recursion gives the rows of First, then those that Next makes of the last round's, until there are none.
type Recursion struct {
	First, Next Node
	Last        *Given
	Columns     []*eval.Expr
	Distinct    bool
}

// Shape implements Node.
func (r *Recursion) Shape() Shape {
	return Shape{Name: "Recursion", Inputs: []*Node{&r.First, &r.Next}, Reads: r.Last.Columns, Makes: r.Last.Columns, Closed: true}
}

// Rows implements Node.
func (r *Recursion) Rows(x *eval.Run, _ eval.Set, yield func(*eval.Batch) bool) {
	var seen index
	a, last, made := eval.Account{Run: x}, newBuffer(x), newBuffer(x)
	defer func() { a.Free(); last.drop(); made.drop() }()
	for round, step := 0, r.First; round < MaxRounds; round, step = round+1, r.Next {
		for b := range RowsOf(x, step, r.Last.Columns) {
			if r.Distinct {
				_, fresh := seen.add(x.EvalAll(r.Columns, b), b.N, &a)
				b = b.Pick(fresh)
			}
			if made.add(b); !yield(b) {
				return
			}
		}
		if made.n == 0 {
			return
		}
		last.drop()
		last, made, keptBy(x)[r.Last] = made, newBuffer(x), made
	}
	eval.Failf("WITH RECURSIVE did not finish within %d iterations", MaxRounds)
}

// Constants are rows that are at hand.
type Constants struct{ *eval.Batch }

// Shape implements Node.
func (c *Constants) Shape() Shape {
	var columns []int
	for i, v := range c.Cols {
		if v != nil {
			columns = append(columns, i)
		}
	}
	return Shape{Name: "Constants", Makes: eval.SetOf(columns...)}
}

// Rows implements Node.
func (c *Constants) Rows(_ *eval.Run, _ eval.Set, yield func(*eval.Batch) bool) { c.EachPiece(yield) }

// Values are rows of expressions without columns, as INSERT … VALUES lists them.
type Values struct {
	List    [][]*eval.Expr
	Columns []*eval.Expr
}

// Shape implements Node.
func (v *Values) Shape() Shape { return Shape{Name: "Values", Makes: eval.ColumnsOf(v.Columns...)} }

// Rows implements Node.
func (v *Values) Rows(x *eval.Run, _ eval.Set, yield func(*eval.Batch) bool) {
	step := eval.BatchRows
	if slices.ContainsFunc(v.List, func(row []*eval.Expr) bool { return eval.AnyEffects(row...) }) {
		step = 1 // see inStepsFor
	}
	for rest := v.List; len(rest) > 0; {
		b := &eval.Batch{N: min(len(rest), step)}
		for c, column := range v.Columns {
			values := eval.NewVector(column.Type, b.N)
			for i, row := range rest[:b.N] {
				values.Set(i, x.Scalar(row[c]), 0)
			}
			b.Put(column.Index, values)
		}
		if rest = rest[b.N:]; !yield(b) {
			return
		}
	}
}
