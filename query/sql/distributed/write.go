package distributed

import (
	"bytes"
	"context"
	"slices"

	"github.com/nodedb/nodedb/query/activity"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// maxLockedFirst is up to how many rows a statement that reads them locks before it writes any. With more, it has its table.
const maxLockedFirst = 1 << 17

// writing is the part of a query that writes.
type writing struct {
	params   exec.Params // the client's, without values
	writer   *exec.RowWriter
	affected int64 // rows, for the command tag
	touched  touchedRows
}

// runWrite runs an INSERT, UPDATE or DELETE. Whatever it fails with says how many rows were written.
func (q *query) runWrite(ctx context.Context, x *eval.Run, run func()) {
	q.openWriter(ctx, q.AllWrites[0])
	if err := q.guard(run); err != nil {
		x.Pace.Wait(q.writer.Abandon)
		eval.Fail(q.writer.Report(wireError(err)))
	}
}

func (q *query) openWriter(ctx context.Context, w *sql.Write) {
	q.writer = q.exec.NewRowWriter(ctx, &q.params, q.warnings.add)
	q.writer.Ordered, q.writer.Unique, q.writer.FreshKeys = w.Ordered, w.Unique, w.FreshKeys
}

// Default implements sql.Writer.
func (q *query) Default(ctx context.Context, e *plan.Expr) []byte {
	writer := q.writer
	if writer == nil { // a query calls nodedb_default
		writer = q.exec.NewRowWriter(ctx, &q.params, q.warnings.add)
		defer writer.Release()
	}
	return eval.Must(writer.Default(e))
}

// Write implements sql.Writer.
func (q *query) Write(x *eval.Run, w *sql.Write, need eval.Set, yield func(*eval.Batch) bool) {
	if q.Compound {
		q.beginPart(x, w)
	}
	input := operators.RowsOf(x, w.Input, w.Input.Columns)
	if w.Counts != nil {
		q.deleteSeries(x, w, input)
		q.confirmDeletion(w)
		return
	}
	if w.Blind != nil && w.Kind != "INSERT" {
		for b := range input {
			q.confirmReads(x.Ctx)
			q.writeByKey(x, w.Blind, b)
		}
		q.confirmDeletion(w)
		return
	}
	fills := w.Key == nil && !q.Compound && q.writer.TryFill(w.Table, q.params.Filling)
	count := q.checkRows(x, w, input, fills)
	activity.ProgressOf(x.Ctx).Phase("writing rows", int64(count))
	q.confirmReads(x.Ctx)
	if q.buffer != nil && !fills && (count > 1 || !w.Sweep && len(w.Arbiters) == 0) {
		x.Pace.Wait(func() { eval.Check(q.buffer.Expect(count)) })
	}
	if q.buffer != nil && w.Key != nil && count > 1 && count <= maxLockedFirst {
		q.lockChanged(x, w, input)
	}
	if w.InSteps {
		input = operators.InSteps(x, input)
	}
	rows := &rowPicker{Write: w}
	for b := range input {
		eval.Check(q.exec.CheckRights(q.rights))
		var written *eval.Batch
		if w.Key == nil {
			written = q.insert(x, w, b)
		} else {
			written = q.change(x, w, rows.pick(b), need)
		}
		if w == q.Statement.Write {
			q.affected += int64(written.N)
		}
		if w.Returns && !yield(written) {
			eval.Failf("the statement was stopped before it had written all rows")
		}
	}
	if w.Sweep {
		rows = &rowPicker{Write: w, sweeping: true}
		for b := range input {
			q.change(x, w, rows.pick(b), nil)
		}
	}
	x.Pace.Wait(func() { eval.Check(q.writer.Close()) })
	q.confirmDeletion(w)
}

// confirmDeletion fails after a DELETE that was planned before some points expired, so that its scan may have missed them.
func (r *Runner) confirmDeletion(w *sql.Write) {
	t := w.Table
	if now := r.rolledUpNow(t); now != nil && w.Kind == "DELETE" && now.Oldest > t.Series.Oldest {
		eval.Failf("points of %s have expired while they were deleted, and their rollups may be left; run the statement again", t.FullName())
	}
}

// deleteSeries writes a deletion for each row of the input. That is a GROUP BY, so it has read all points before its first row.
func (q *query) deleteSeries(x *eval.Run, w *sql.Write, input eval.Rows) {
	for b := range input {
		q.confirmReads(x.Ctx)
		eval.Check(q.exec.CheckRights(q.rights))
		q.insert(x, w, b)
		for _, rows := range b.Cols[w.Counts.Index].I[:b.N] {
			q.affected += rows
		}
	}
	x.Pace.Wait(func() { eval.Check(q.writer.Close()) })
}

// writeByKey runs an UPDATE or DELETE that names its rows by key as one CQL statement.
func (q *query) writeByKey(x *eval.Run, s *sql.RowStatement, b *eval.Batch) {
	params := q.params
	x.Evaluate(s.Values, b, func(values []*eval.Vector) { params.Values = valuesAt(values, 0) })
	params.CountRows = true
	res, err := q.exec.Run(context.WithoutCancel(x.Ctx), s.Plan, &params)
	eval.Check(unplaced(err))
	q.warnings.add(res.Warnings)
	q.affected = eval.Decode(res.Rows, 1, []*types.Type{types.BigintType})[0].I[0]
}

// valuesAt encodes the values of a row, into one piece of memory unless a decimal is long.
func valuesAt(columns []*eval.Vector, i int) [][]byte {
	const lengthBytes, numberBytes = 4, 8
	size := 0
	for _, v := range columns {
		if size += lengthBytes + numberBytes; v.Class == eval.Strings {
			size += len(v.S[i])
		}
	}
	values, all := make([][]byte, len(columns)), make([]byte, 0, size)
	for c, v := range columns {
		if start := len(all) + lengthBytes; !v.Null[i] {
			all = v.AppendElement(all, i)
			values[c] = slices.Clip(all[start:])
		}
	}
	return values
}

// unplaced takes the position out of an error of a CQL statement that no user wrote. err may be nil.
func unplaced(err error) error {
	if err == nil {
		return nil
	}
	e := *wireError(err)
	e.Message = dberr.WithoutPosition(e.Message)
	return &e
}

// checkRows counts and evaluates all rows, and fails if one of them would be refused. With onlyKeys, the writer
// finds the other errors.
func (q *query) checkRows(x *eval.Run, w *sql.Write, input eval.Rows, onlyKeys bool) (count int) {
	// The last of ordered rows wins as a whole, and a schema change counts its own rows.
	lastWins := w.Ordered && q.params.Timestamp == exec.NoTimestamp
	harmless := w.Upserts() && (lastWins || q.params.Filling == exec.FillsAndCounts)
	if w.Repeated != nil && !harmless {
		for range operators.RowsOf(x, w.Repeated, nil) {
			eval.Fail(w.RepeatedError())
		}
	}
	if w.Mixed != nil && !lastWins && q.params.Filling != exec.FillsAndCounts {
		for range operators.RowsOf(x, w.Mixed, nil) {
			eval.Fail(w.MixedError())
		}
	}
	rows := &rowPicker{Write: w}
	for b := range input {
		count += b.N
		s := w.Blind
		if s == nil {
			s, b = w.Change, rows.pick(b).Batch
			checkSame(x, w, b)
		}
		checked, unset := withoutEffects(s.Values)
		x.Evaluate(checked, b, func(values []*eval.Vector) {
			for i := 0; i < b.N && s.Plan != nil; i++ {
				row := valuesAt(values, i)
				if w.Blind != nil {
					eval.Check(sql.CheckKey(w.Table, s.Columns, row))
				} else if w.Kind == "DELETE" && w.Statics != nil && row[len(w.Table.PartitionKey)] == nil {
					continue // static values without a row
				}
				if !onlyKeys {
					eval.Check(unplaced(q.writer.Check(exec.Bound{Plan: s.Plan, Values: row, Unset: unset})))
				}
			}
		})
	}
	return count
}

// withoutEffects leaves the values unset that have side effects. They are evaluated only when their row is written.
func withoutEffects(values []*eval.Expr) (rest []*eval.Expr, unset []bool) {
	if !eval.AnyEffects(values...) {
		return values, nil
	}
	rest, unset = slices.Clone(values), make([]bool, len(values))
	for i, e := range values {
		if eval.AnyEffects(e) {
			rest[i], unset[i] = eval.Constant(e.Type, nil), true
		}
	}
	return rest, unset
}

func checkSame(x *eval.Run, w *sql.Write, b *eval.Batch) {
	x.Evaluate(w.Same, b, func(same []*eval.Vector) {
		if slices.ContainsFunc(same, func(v *eval.Vector) bool { return slices.Contains(v.I, 0) }) {
			eval.Fail(sqlstate.WithHint(sqlstate.Errorf("0A000", "UPDATE cannot change a primary key column"),
				"Insert a row with the new key, and delete the old row."))
		}
	})
}

// insert writes rows without reading them.
func (q *query) insert(x *eval.Run, w *sql.Write, b *eval.Batch) *eval.Batch {
	written := b.Only(w.Input.Columns)
	x.Evaluate(w.Blind.Values, b, func(values []*eval.Vector) {
		x.Pace.Wait(func() {
			for i := range b.N {
				eval.Check(unplaced(q.writer.Write(exec.Bound{Plan: w.Blind.Plan, Values: valuesAt(values, i)})))
			}
		})
		putInserted(w, written, values)
		q.touched.addInserted(w, values)
	})
	return written
}

// putInserted gives RETURNING the values of a blind write.
func putInserted(w *sql.Write, b *eval.Batch, values []*eval.Vector) {
	for i := 0; i < len(values) && w.Returns; i++ {
		b.Put(w.Current[slices.Index(w.Table.Columns, w.Blind.Columns[i])].Index, values[i])
	}
}

// rowPicker picks the rows of a sql.Write's input that get a transaction.
type rowPicker struct {
	*sql.Write
	sweeping bool // see sql.Write.Sweep
	last     [][]byte
}

// pickedRows are rows with their keys. A key that is shorter than the primary key is that of static values without a row.
type pickedRows struct {
	*eval.Batch
	keys     [][][]byte
	sweeping bool
}

func (p *rowPicker) pick(b *eval.Batch) pickedRows {
	var columns []*eval.Vector
	for _, e := range p.Key.Values {
		columns = append(columns, b.Cols[e.Index])
	}
	partition, distinct := len(p.Table.PartitionKey), p.Distinct
	if p.sweeping {
		distinct = partition
	}
	out, rows := pickedRows{sweeping: p.sweeping}, []int32{}
	for i := range b.N {
		key := valuesAt(columns, i)
		if distinct > 0 && slices.EqualFunc(key[:distinct], p.last, bytes.Equal) {
			continue
		}
		p.last = key[:distinct]
		if p.Partition != nil && (p.sweeping || key[partition] == nil) {
			if key = key[:partition]; p.Statics == nil {
				continue
			}
		}
		out.keys, rows = append(out.keys, key), append(rows, int32(i))
	}
	out.Batch = b.Pick(rows)
	return out
}

// errChanged is the error of a row that has changed under a subquery, which cannot be evaluated again.
func errChanged(c *schema.Column) error {
	return wire.Errorf(wire.CodeInvalid, "could not serialize access due to a concurrent update of column %s, "+
		"which a subquery or CQL function of the statement reads", c.Name).WithState("40001")
}
