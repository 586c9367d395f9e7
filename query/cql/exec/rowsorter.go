package exec

import (
	"bytes"
	"context"
	"slices"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/base/sorter"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file is the bulk path of a RowWriter: see coordinator/BULK.md. It is for new rows of a table that nobody else can
// write, so their order does not matter.

// Sorted rows are stored in parts of at most sortedRows rows, and little more than sortedBytes.
var (
	sortedRows  = sizes.Vary("exec.sortedRows", 4096, 2)
	sortedBytes = sizes.Vary("exec.sortedBytes", 1<<20, 64)
)

// rowSorter has the rows that wait to be stored in the order of their tokens.
type rowSorter struct {
	*sorter.Sorter
	table   *schema.Table
	account *budget.Account
	record  []byte
}

// beginSorting has the further rows of Write sorted, if the transaction can store them without its buffer. A
// rewrite is not sorted, because it usually keeps the keys, and so reads its rows in their order.
func (w *RowWriter) beginSorting(t *schema.Table) {
	b, ok := w.x.cluster.(Buffered)
	if ok && (w.fills && w.FreshKeys || !w.fills && w.Unique && b.MayAddNew(t)) {
		account := w.x.memory.Open()
		w.sorted = &rowSorter{Sorter: sorter.New(account, w.x.temporary), table: t, account: account}
	}
}

// sort takes the mutations of a row, and stores all rows if the sorter is full.
func (w *RowWriter) sort(writes []coordinator.Write) error {
	s := w.sorted
	for i := range writes {
		m := &writes[i].Mutation
		if s.record = m.Append(s.record[:0]); s.Add(uint64(m.Token-vnodes.MinToken), s.record) {
			if err := w.storeSorted(); err != nil {
				return err
			}
		}
	}
	return nil
}

// storeSorted empties the sorter. It records a failure, like a request.
func (w *RowWriter) storeSorted() error {
	w.sending.Wait()
	var records []byte
	rows := 0
	store := func() error {
		part, count := bytes.Clone(records), rows
		records, rows = records[:0], 0
		return w.storePart(part, count)
	}
	err := w.sorted.Drain(func(record []byte) error {
		if records, rows = append(records, record...), rows+1; rows < sortedRows && len(records) < sortedBytes {
			return nil
		}
		return store()
	})
	if err == nil && rows > 0 {
		err = store()
	}
	if err != nil {
		w.failure.CompareAndSwap(nil, new(w.rowsError(err)))
	}
	return w.err()
}

// storePart stores so many encoded mutations.
func (w *RowWriter) storePart(records []byte, count int) (err error) {
	var work sched.Estimate
	writes, entries, size := make([]coordinator.Write, count), make([]row.Entry, count), len(records)
	for i := range writes {
		work.Add(w.ctx, rowCost)
		writes[i] = coordinator.Write{Table: w.sorted.table, Mutation: row.Mutation{Rows: entries[i : i : i+1]}}
		if records, err = writes[i].Mutation.Decode(records); err != nil {
			return err
		}
	}
	if err := context.Cause(w.ctx); err != nil {
		return err
	}
	if err := w.checkPlanned(writes); err != nil {
		return err
	}
	w.deliver(rowRequest{writes: writes, rows: int64(count), bytes: size, sorted: true})
	return w.err()
}

// insertSorted is insertNew for sorted rows. Only those that may exist go through the transaction's buffer.
func (w *RowWriter) insertSorted(r *request, writes []coordinator.Write) error {
	doubtful, err := w.x.cluster.(Buffered).AddNew(r.ctx, writes)
	if err != nil {
		return err
	}
	if added := len(writes) - len(doubtful); added > 0 {
		w.written.Add(int64(added))
		w.changed.Store(true)
	}
	for part := range slices.Chunk(doubtful, requestRows) {
		if err := w.insertRows(r, part); err != nil {
			return err
		}
	}
	return nil
}

// endSorting releases the sorter. With store, it first stores the rows.
func (w *RowWriter) endSorting(store bool) {
	if w.sorted == nil {
		return
	}
	defer func() {
		w.sorted.Close()
		w.sorted.account.Close()
		w.sorted = nil
	}()
	if store && w.err() == nil {
		_ = w.storeSorted() // It has recorded its error.
	}
}
