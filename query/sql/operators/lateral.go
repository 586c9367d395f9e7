package operators

import "github.com/nodedb/nodedb/query/sql/eval"

// Lateral joins each row of Input with the rows that Sub gives for it.
//
// As in Apply, Sub runs once for the distinct values of the outer columns. The input is kept meanwhile, and is then
// joined with Sub's rows by the number of those values. Where memory is tight that is done for a part at a time.
type Lateral struct {
	Input, Sub Node
	Left       bool // a row for which Sub has none is given with NULLs

	Outer       []*eval.Expr // the columns of Input that Sub looks at
	Domain      *Given       // their distinct values, and Number
	Number      *eval.Expr   // in the rows of Sub
	InputNumber *eval.Expr   // in the rows of Input
	Column      func(int) *eval.Expr
	Runs        Runs
}

// Shape implements Node.
func (l *Lateral) Shape() Shape {
	name := "Lateral join"
	if l.Left {
		name = "Left lateral join"
	}
	makes := Outputs(l.Sub).Without(l.Domain.Columns)
	return Shape{Name: name, Inputs: []*Node{&l.Input}, Aside: l.Sub, Exprs: l.Outer, Makes: makes}
}

// lateralBytes is reserved for each outer value while a part is read: Sub keeps groups and limits for it in memory.
const lateralBytes = 128

// Rows implements Node.
func (l *Lateral) Rows(x *eval.Run, need eval.Set, yield func(*eval.Batch) bool) {
	held := &Given{Columns: need.And(Outputs(l.Input)).Or(l.InputNumber.Columns())}
	sub := &Project{Input: l.Sub, Hides: eval.ColumnsOf(l.Outer...)}
	on := []*eval.Expr{eval.Compare("=", l.InputNumber, l.Number)}
	var join Node = &Join{Inputs: []Node{held, sub}, On: on}
	if l.Left {
		join = &OuterJoin{Left: held, Right: sub, On: on, Column: l.Column}
	}
	keys := outerRows{runs: l.Runs}
	a, rows, domain := eval.Account{Run: x}, newBuffer(x), newBuffer(x)
	reset := func() {
		a.Free()
		rows.drop()
		domain.drop()
		delete(keptBy(x), held)
		keys, rows, domain = outerRows{runs: l.Runs}, newBuffer(x), newBuffer(x)
	}
	defer reset()
	flush := func() bool {
		defer reset()
		a.Free()
		if outer := keptBy(x)[l.Domain]; outer != nil { // FOR UPDATE may recheck a row in the middle of a run.
			defer func() { keptBy(x)[l.Domain] = outer }()
		}
		keys, keptBy(x)[held], keptBy(x)[l.Domain] = outerRows{}, rows, domain
		for b := range RowsOf(x, join, need) {
			if !yield(b) {
				return false
			}
		}
		return true
	}
	input := RowsOf(x, l.Input, below(x, l, need))
	if l.Runs == InTurn {
		input = InSteps(x, input)
	}
	for b := range input {
		numbers, fresh := keys.add(l.Outer, b, &a)
		numbered := b.Only(held.Columns)
		numbered.Put(l.InputNumber.Index, vectorOf(numbers))
		if rows.add(numbered); len(fresh) > 0 {
			a.Grow(lateralBytes * len(fresh))
			values := b.Only(l.Domain.Columns).Pick(fresh)
			values.Put(l.Number.Index, vectorOf(numbers).Pick(fresh))
			domain.add(values)
		}
		if (l.Runs == InTurn || a.Tight()) && !flush() {
			return
		}
	}
	if rows.n > 0 {
		flush()
	}
}
