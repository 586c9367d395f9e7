package sql

import (
	"encoding/binary"
	"slices"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
)

// A Lock runs its input twice. As in PostgreSQL, a volatile condition is evaluated again only for a row that has changed.

// prepareLock keeps the second run of a Lock from repeating volatile functions. locked has the scans that its query locks.
func (b *binder) prepareLock(l *Lock, locked []operators.Node) {
	b.prepareReruns(l.Input)
	isLocked := func(n operators.Node) bool { return slices.Contains(locked, n) }
	var walk func(at *operators.Node)
	walk = func(at *operators.Node) {
		if !anyStep(*at, isLocked) {
			*at = b.computedOnce(*at, operators.Outputs(*at))
			return
		}
		switch n := (*at).(type) {
		case *operators.Filter:
			b.checkOnce(l, n)
		case *operators.Project:
			n.OnDemand = true
		}
		for _, in := range (*at).Shape().Inputs {
			walk(in)
		}
	}
	if isVolatile(l.Input) {
		walk(&l.Input)
	}
}

// checkOnce has the volatile conditions of a filter hold for the candidates that have met them with the same values.
func (b *binder) checkOnce(l *Lock, f *operators.Filter) {
	_, sorted := l.Candidates().(*operators.Sort)
	for i, condition := range f.Where {
		if !condition.Volatile() {
			continue
		}
		columns := condition.Columns().Or(eval.ColumnsOf(l.Key...)).And(operators.Outputs(f))
		if columns.Empty() || !columns.In(operators.Outputs(l.Input)) {
			continue
		}
		number := len(l.Checked)
		l.Checked = append(l.Checked, b.columnsOf(columns))
		l.Exact = l.Exact || !sorted && eval.AnyEffects(condition)
		passed := eval.RowFunction("already checked", boolean, 0, func(x *eval.Run, values []*eval.Vector, row int) any {
			locker, ok := x.Host.(Locker)
			return ok && locker.Passed(l)[CheckedRow(number, values, row)]
		}, l.Checked[number]...)
		f.Where[i] = eval.Form(eval.OpOr, boolean, passed, condition)
	}
}

// CheckedRow identifies the values of Lock.Checked[condition] in a row.
func CheckedRow(condition int, values []*eval.Vector, row int) string {
	return string(eval.AppendKey(binary.AppendUvarint(nil, uint64(condition)), values, row))
}
