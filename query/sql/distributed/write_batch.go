package distributed

import (
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/fault"
)

// batchedChange changes the rows of an UPDATE or DELETE many at a time.
type batchedChange struct {
	query *query
	write *sql.Write
	rows  pickedRows
}

// possible reports whether the rows are known to differ and to keep their keys, and are enough to change together.
func (b batchedChange) possible() bool {
	return b.write.Kind != "INSERT" && b.write.NewKey == nil && b.query.writer.CanBatch(b.write.Table, b.rows.N) &&
		fault.BatchedChanges.Take()
}

// run is query.change for such rows.
func (b batchedChange) run(x *eval.Run, need eval.Set) *eval.Batch {
	q, w, rows := b.query, b.write, b.rows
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
