package distributed

import (
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/base/budget"
)

// canBatch reports whether some rows are known to differ and to keep their keys, and are enough to change together.
func (q *query) canBatch(w *sql.Write, rows pickedRows) bool {
	return w.Kind != "INSERT" && w.NewKey == nil && q.writer.CanBatch(w.Table, rows.N)
}

// changeInBatches is change for such rows.
func (q *query) changeInBatches(x *eval.Run, w *sql.Write, rows pickedRows, need eval.Set) *eval.Batch {
	own := q.newRun(x.Ctx)
	own.Pace = nil // The writer paces the batches.
	defer own.Close()
	memory := budget.NewMeter(x.Ctx, nil)
	defer memory.Reset()
	sought := w.Scan != nil && !w.Scan.NamesOneRow(x)
	deciders, changes := make([]rowChange, rows.N), make([]exec.RowChange, 0, rows.N)
	for i, key := range rows.keys {
		if q.touched.has(w.Table, key) {
			continue
		}
		c := &deciders[i]
		*c = rowChange{Write: w, x: own, input: rows.Slice(i, i+1), key: key, need: need}
		changes = append(changes, exec.RowChange{Key: exec.Bound{Plan: w.Key.Plan, Values: key}, RowDecider: c, Sought: sought})
	}
	for n := 0; len(changes) > 0; changes = changes[n:] {
		var err error
		x.Pace.Wait(func() { n, err = q.writer.ChangeFirst(changes) })
		eval.Check(unplaced(err))
		for _, done := range changes[:n] {
			for _, v := range done.RowDecider.(*rowChange).result {
				eval.Check(memory.Charge(2 * len(v)))
			}
		}
	}
	results := make([][][]byte, rows.N)
	for i := range deciders {
		if results[i] = deciders[i].result; results[i] != nil {
			q.touched.add(w.Table, rows.keys[i])
		}
	}
	return changedRows(w, rows.Batch, results, need)
}
