package operators

import (
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/types"
)

// What Apply asks of a subquery, beside a comparison with any of its values.
const (
	Exists = "exists"
	Single = "value"
)

// Runs says which outer rows share the work of a correlated subquery.
type Runs uint8

// The values of Runs.
const (
	PerValue Runs = iota // rows with equal outer values share one result
	PerRow               // each row has its own result, and all are computed together
	InTurn               // the subquery runs for one row, which is passed on before the next is read
)

// outerRows numbers the rows of a domain.
type outerRows struct {
	runs         Runs
	values       index
	added, found int32 // rows, unless runs is PerValue
}

// add returns a number for each row, and the rows whose numbers are new.
func (o *outerRows) add(outer []*eval.Expr, b *eval.Batch, a *eval.Account) (numbers, fresh []int32) {
	if o.runs == PerValue {
		return o.values.add(eval.ByForm(a.Run.EvalAll(outer, b)), b.N, a)
	}
	return nextNumbers(&o.added, b.N), eval.UpTo(b.N)
}

// find returns the numbers again. REQUIRES: the rows come in the order in which they were added.
func (o *outerRows) find(x *eval.Run, outer []*eval.Expr, b *eval.Batch) []int32 {
	if o.runs == PerValue {
		return o.values.find(eval.ByForm(x.EvalAll(outer, b)), b.N)
	}
	return nextNumbers(&o.found, b.N)
}

func nextNumbers(counter *int32, n int) []int32 {
	numbers := make([]int32, n)
	for i := range numbers {
		numbers[i] = *counter
		*counter++
	}
	return numbers
}

// Apply adds a column that a subquery decides.
//
// A correlated subquery doesn't run for each row. The distinct values of the outer columns are numbered and given to it
// as a table, it runs once for all of them, and its rows say by that number whom they answer (Neumann and Kemper's
// dependent join). Where memory is tight that is done for a part of the input at a time.
type Apply struct {
	Input, Sub Node
	Test       string     // Exists, Single, or a comparison: Left with any Value
	Left       *eval.Expr // over Input
	Value      *eval.Expr // over Sub
	As         *eval.Expr
	When       *eval.Expr // over Input: the subquery is not run for rows in which this is not true; nil for all rows

	Outer  []*eval.Expr // the columns of Input that Sub looks at
	Domain *Given       // their distinct values, and Number; nil without any
	Number *eval.Expr
	Runs   Runs

	Deferral *Deferral // nil: an error of the subquery ends the run
}

// Shape implements Node.
func (p *Apply) Shape() Shape {
	makes := p.As.Columns()
	if p.Deferral != nil {
		makes = makes.Or(p.Deferral.As.Columns())
	}
	return Shape{Name: "Subquery (" + p.Test + ")", Inputs: []*Node{&p.Input}, Aside: p.Sub,
		Exprs: append([]*eval.Expr{p.Left}, p.Outer...),
		Reads: eval.ColumnsOf(p.When), Makes: makes}
}

func (p *Apply) wanted() eval.Set { return eval.ColumnsOf(p.Value, p.Number) }

// Rows implements Node.
func (p *Apply) Rows(x *eval.Run, need eval.Set, yield func(*eval.Batch) bool) {
	a := eval.Account{Run: x}
	defer a.Free()
	input := RowsOf(x, p.Input, below(x, p, need))
	if p.Deferral != nil {
		p.deferring(x, input, need, yield)
		return
	}
	if p.Domain == nil {
		var all *answers
		input(func(b *eval.Batch) bool {
			return yield(p.answered(x, b, need, func(asked *eval.Batch) *eval.Vector {
				if all == nil {
					all = p.ask(x, 1, &a)
				}
				return p.answer(x, all, asked, eval.Zeros(asked.N))
			}))
		})
		return
	}
	if p.Runs == InTurn {
		input = InSteps(x, input)
	}
	keys := outerRows{runs: p.Runs}
	held, domain := newBuffer(x), newBuffer(x)
	defer func() { held.drop(); domain.drop() }()
	flush := func() bool {
		keptBy(x)[p.Domain] = domain
		var all *answers
		if domain.n > 0 {
			all = p.ask(x, domain.n, &a)
		}
		domain.drop()
		answer := func(asked *eval.Batch) *eval.Vector {
			return p.answer(x, all, asked, keys.find(x, p.Outer, asked))
		}
		for b := range held.rows {
			if !yield(p.answered(x, b, need, answer)) {
				return false
			}
		}
		a.Free()
		held.drop()
		keys, held, domain = outerRows{runs: p.Runs}, newBuffer(x), newBuffer(x)
		return true
	}
	for b := range input {
		if held.add(b); p.When != nil {
			if b = b.Pick(x.Passing([]*eval.Expr{p.When}, b)); b.N == 0 && p.Runs != InTurn {
				continue
			}
		}
		if numbers, fresh := keys.add(p.Outer, b, &a); len(fresh) > 0 {
			a.Grow(answerBytes * len(fresh))
			values := b.Only(p.Domain.Columns).Pick(fresh)
			values.Put(p.Number.Index, vectorOf(numbers).Pick(fresh))
			domain.add(values)
		}
		if (p.Runs == InTurn || a.Tight()) && !flush() {
			return
		}
	}
	if held.n > 0 {
		flush()
	}
}

func vectorOf(numbers []int32) *eval.Vector {
	v := eval.NewVector(types.BigintType, len(numbers))
	for i, n := range numbers {
		v.I[i] = int64(n)
	}
	return v
}

// answers is what has to be known of a subquery's rows, for each number.
type answers struct {
	any, null   []bool
	least, most *eval.Vector // of the values that aren't NULL
	values      index        // of (number, value), for =
}

// answerBytes is what answers holds for a number at most, beside texts and values.
const answerBytes = 52

func (p *Apply) ask(x *eval.Run, n int, a *eval.Account) *answers {
	s := &answers{any: make([]bool, n), null: make([]bool, n)}
	if p.Value != nil {
		s.least, s.most = eval.Nulls(p.Value.Type, n), eval.Nulls(p.Value.Type, n)
	}
	for b := range RowsOf(x, p.Sub, p.wanted()) {
		numbers := x.Eval(p.Number, b)
		for _, k := range numbers.I {
			if p.Test == Single && s.any[k] {
				eval.FailAs("21000", "more than one row returned by a subquery used as an expression")
			}
			s.any[k] = true
		}
		if p.Test == Exists {
			if n == 1 {
				break
			}
			continue
		}
		v := x.Eval(p.Value, b)
		if p.Test == "=" {
			s.values.add([]*eval.Vector{numbers, v}, b.N, a)
		}
		for i, k := range numbers.I {
			if s.null[k] = s.null[k] || v.Null[i]; !v.Null[i] && p.Test != "=" {
				a.Grow(eval.KeepExtreme(s.least, int(k), v, i, -1) + eval.KeepExtreme(s.most, int(k), v, i, 1))
			}
		}
	}
	return s
}

// answered adds the column to a batch. answer gives its values for the rows that need one; the others get NULL.
func (p *Apply) answered(x *eval.Run, b *eval.Batch, need eval.Set, answer func(*eval.Batch) *eval.Vector) *eval.Batch {
	out := b.Only(need)
	if p.When == nil {
		out.Put(p.As.Index, answer(b))
		return out
	}
	v := eval.Nulls(p.As.Type, b.N)
	if rows := x.Passing([]*eval.Expr{p.When}, b); len(rows) > 0 {
		values := answer(b.Pick(rows))
		for i, r := range rows {
			v.Set(int(r), values, i)
		}
	}
	out.Put(p.As.Index, v)
	return out
}

func (p *Apply) answer(x *eval.Run, s *answers, b *eval.Batch, numbers []int32) *eval.Vector {
	v := eval.NewVector(types.BooleanType, b.N)
	switch p.Test {
	case Single:
		v = s.least.Pick(numbers)
	case Exists:
		for i, k := range numbers {
			v.I[i] = eval.Truth(s.any[k])
		}
	default:
		left, comparison := x.Eval(p.Left, b), eval.ComparisonOf(p.Test)
		found := s.values.find([]*eval.Vector{vectorOf(numbers), left}, b.N)
		for i, k := range numbers {
			switch {
			case left.Null[i]:
			case p.Test == "=":
				v.I[i] = eval.Truth(found[i] >= 0)
			case !s.least.Null[k]:
				v.I[i] = comparison.Test(left, i, s.least, int(k)) | comparison.Test(left, i, s.most, int(k))
			}
			v.Null[i] = v.I[i] == 0 && s.any[k] && (left.Null[i] || s.null[k])
		}
	}
	return v
}
