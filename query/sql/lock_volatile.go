package sql

import (
	"slices"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
)

// prepareLock keeps a Lock from repeating volatile functions. locked has the scans that its query locks.
func (b *binder) prepareLock(l *Lock, locked []operators.Node) {
	b.prepareReruns(l.Input)
	isLocked := func(n operators.Node) bool { return slices.Contains(locked, n) }
	var walk func(at *operators.Node)
	walk = func(at *operators.Node) {
		if !anyStep(*at, isLocked) {
			*at = b.computedOnce(*at, operators.Outputs(*at))
			return
		}
		for _, in := range (*at).Shape().Inputs {
			walk(in)
		}
	}
	if isVolatile(l.Input) {
		walk(&l.Input)
	}
	l.Volatile = isVolatile(l.Input)
	if sort, ok := l.Candidates().(*operators.Sort); ok && l.Volatile {
		sort.Top = nil // Any number of rows may be skipped, and there is no second search.
	}
}

// Compared returns the columns of the scan on which the result depends. A row has changed if one of them has.
func (l *Lock) Compared(need eval.Set) eval.Set {
	anyStep(l, func(n operators.Node) bool {
		need = need.Or(n.Shape().Uses()).Or(eval.ColumnsOf(exprsOf(n)...))
		return false
	})
	return need.Or(eval.ColumnsOf(l.Scan.Where...)).And(operators.Outputs(l.Scan))
}

// Unfiltered returns the scan without its conditions and its reduction.
func (s *Scan) Unfiltered() *Scan {
	return &Scan{Number: s.Number, Table: s.Table, Selectors: s.Selectors, schema: s.schema}
}
