package sql

import (
	"encoding/binary"
	"slices"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/vnodes/types"
)

// A Lock runs its input twice. As in PostgreSQL, a volatile expression is evaluated again only for a row that has changed.

// Check is a volatile part of a Lock's input.
type Check struct {
	Row    []*eval.Expr // the columns that identify a row to it
	Result *eval.Expr   // a column; nil for a condition, which every candidate has met
}

// prepareLock keeps the second run of a Lock from repeating volatile functions. locked has the scans that its query locks.
func (b *binder) prepareLock(l *Lock, locked []operators.Node) {
	b.prepareReruns(l.Input)
	isLocked := func(n operators.Node) bool { return slices.Contains(locked, n) }
	var walk func(at *operators.Node, used eval.Set)
	walk = func(at *operators.Node, used eval.Set) { // The search for candidates requires the columns in used.
		if !anyStep(*at, isLocked) {
			*at = b.computedOnce(*at, operators.Outputs(*at))
			return
		}
		shape := (*at).Shape()
		uses := shape.Uses()
		switch n := (*at).(type) {
		case *operators.Filter:
			b.checkOnce(l, n)
		case *operators.Project:
			uses = b.projectOnce(l, n, used)
		case *operators.Apply:
			*at = b.askOnce(l, n)
		}
		for _, in := range shape.Inputs {
			walk(in, used.Or(uses))
		}
	}
	if isVolatile(l.Input) {
		walk(&l.Input, nil)
	}
}

// checkOnce has the volatile conditions of a filter hold for the candidates that have met them with the same values.
func (b *binder) checkOnce(l *Lock, f *operators.Filter) {
	for i, e := range f.Where {
		if !e.Volatile() {
			continue
		}
		if row := b.addCheck(l, f.Input, e.Columns(), nil, eval.AnyEffects(e)); row != nil {
			f.Where[i] = eval.Form(eval.OpOr, boolean, l.isChecked(row), e)
		}
	}
}

// projectOnce has candidates keep the volatile values by which they were found. It returns what the used columns read.
func (b *binder) projectOnce(l *Lock, p *operators.Project, used eval.Set) (reads eval.Set) {
	p.OnDemand = true
	for i, e := range p.Exprs {
		if !used.Has(p.As[i]) {
			continue
		}
		if reads = reads.Or(e.Columns()); !e.Volatile() {
			continue
		}
		if row := b.addCheck(l, p.Input, e.Columns(), b.columnAt(p.As[i]), eval.AnyEffects(e)); row != nil {
			p.Exprs[i] = l.earlierOr(row, e)
		}
	}
	return reads
}

// askOnce has candidates keep the answers of a volatile subquery.
func (b *binder) askOnce(l *Lock, a *operators.Apply) operators.Node {
	if !isVolatile(a.Sub) && !volatile(a.Left) {
		return a
	}
	answer := a.As
	row := b.addCheck(l, a.Input, a.Shape().Uses(), answer, hasEffects(a.Sub))
	if row == nil {
		return a
	}
	fresh := eval.Not(l.isChecked(row))
	if a.When != nil {
		fresh = eval.Form(eval.OpAnd, boolean, fresh, a.When)
	}
	a.When, a.As = fresh, b.column(answer.Name, answer.Type)
	return &operators.Project{Input: a, Exprs: []*eval.Expr{l.earlierOr(row, a.As)}, As: []int{answer.Index}}
}

// addCheck returns CheckedRow as an expression over an input, or nil if the Lock cannot see the required columns.
func (b *binder) addCheck(l *Lock, input operators.Node, reads eval.Set, result *eval.Expr, effects bool) *eval.Expr {
	visible := operators.Outputs(l.Input)
	columns := reads.Or(identityOf(input).And(visible)).And(operators.Outputs(input))
	if columns.Empty() || !columns.Or(eval.ColumnsOf(result)).In(visible) {
		return nil
	}
	_, sorted := l.Candidates().(*operators.Sort)
	number := len(l.Checked)
	l.Checked, l.Exact = append(l.Checked, Check{b.columnsOf(columns), result}), l.Exact || effects && !sorted
	return eval.RowFunction("row", types.BlobType, 0, func(_ *eval.Run, values []*eval.Vector, row int) any {
		return CheckedRow(number, values, row)
	}, l.Checked[number].Row...)
}

// identityOf returns the columns that tell the rows of a tree apart.
func identityOf(n operators.Node) (columns eval.Set) {
	shape := n.Shape()
	switch n := n.(type) {
	case *Scan:
		return eval.ColumnsOf(n.primaryKey()...)
	case *operators.Project:
		if !n.Hides.Empty() { // It reads a WITH query.
			columns = shape.Makes
		}
	case *operators.Expand, *operators.Union, *operators.Group:
		columns = shape.Makes
	}
	for _, in := range shape.Inputs {
		columns = columns.Or(identityOf(*in))
	}
	return columns
}

func (l *Lock) isChecked(row *eval.Expr) *eval.Expr {
	return eval.RowFunction("already checked", boolean, 0, func(x *eval.Run, args []*eval.Vector, i int) any {
		locker, ok := x.Host.(Locker)
		if ok {
			_, ok = locker.Passed(l)[args[0].S[i]]
		}
		return ok
	}, row)
}

// earlierOr returns the result of a check if the row has one, and otherwise evaluates an expression.
func (l *Lock) earlierOr(row, e *eval.Expr) *eval.Expr {
	earlier := eval.Custom("earlier result", e.Type, row, func(x *eval.Run, row []byte) []byte {
		return x.Host.(Locker).Passed(l)[string(row)]
	})
	return eval.Form(eval.OpCase, e.Type, l.isChecked(row), earlier, e)
}

// CheckedRow identifies the values of Lock.Checked[check].Row in a row.
func CheckedRow(check int, values []*eval.Vector, row int) string {
	return string(eval.AppendKey(binary.AppendUvarint(nil, uint64(check)), values, row))
}
