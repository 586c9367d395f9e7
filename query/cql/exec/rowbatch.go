package exec

import (
	"bytes"
	"context"
	"errors"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/query/activity"
	"github.com/nodedb/nodedb/query/constraints"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file changes many rows of a SQL transaction at once. They share their locking, reading and checks of constraints.

// firstBatch is the least number of rows that are changed together. Later batches grow as the size of the rows allows.
var firstBatch = sizes.Vary("exec.firstBatch", 16, 2)

// changeCost is the estimated CPU time of one row of a batch.
const changeCost = 20 * time.Microsecond

// CanBatch reports whether ChangeFirst can change so many rows of a table.
func (w *RowWriter) CanBatch(t *schema.Table, rows int) bool {
	return rows >= firstBatch && len(t.Statics) == 0 && w.x.buffers() && w.x.Catalog().Current(t).Transactional()
}

// ChangeFirst has the effect of Change on the first n of some changes, in their order. Decide is called only once for
// each version of a row. REQUIRES: CanBatch. The rows differ, and none is moved, uncounted or unread.
func (w *RowWriter) ChangeFirst(changes []RowChange) (n int, err error) {
	n = min(len(changes), firstBatch)
	if w.nextBatch > 0 {
		n = min(len(changes), w.nextBatch)
	}
	if w.work.Add(w.ctx, time.Duration(n)*changeCost); w.ctx.Err() != nil {
		return 0, ClientError(context.Cause(w.ctx))
	}
	key := changes[0].Key.Plan
	c := &rowChange{table: key.Body.(*plan.Write).Table, evaluation: evaluation{sources: w.x.sources}}
	c.r = request{x: w.x, ctx: w.uncancelled, plan: key, params: &w.params, evaluation: &c.evaluation}
	defer c.r.closeMemory()
	rows, err := c.locateAll(changes[:n])
	if err == nil {
		err = w.commitBatch(c, rows)
	}
	if errors.Is(err, constraints.ErrOrderMatters) {
		err = nil
		for i := 0; i < n && err == nil; i++ {
			err = w.commitBatch(c, rows[i:i+1])
		}
	}
	if err != nil {
		return 0, w.rowsError(err)
	}
	size := 1
	for i := range rows {
		size += rows[i].bytes
	}
	w.nextBatch = max(1, min(4*max(n, w.nextBatch), requestRows, n*requestBytes/size))
	activity.ProgressOf(w.ctx).Add(n)
	return n, nil
}

// batchedRow is one change of a batch. It keeps its decision, so that a repeated batch does not call nextval again.
type batchedRow struct {
	RowChange
	read    txn.Read
	page    []byte // from which it was decided last
	decided bool
	answer  Bound
	bytes   int // of the page and the write
}

// Decide implements RowDecider.
func (b *batchedRow) Decide(current *plan.Row, exists bool) (_ Bound, err error) {
	if !b.decided {
		b.answer, err = b.RowChange.Decide(current, exists)
		b.decided = err == nil
	}
	return b.answer, err
}

func (c *rowChange) locateAll(changes []RowChange) (rows []batchedRow, err error) {
	rows = make([]batchedRow, len(changes))
	for i := range changes {
		c.RowChange, rows[i].RowChange = changes[i], changes[i]
		if rows[i].read, err = c.locate(); err != nil {
			return nil, err
		}
		c.r.closeMemory()
		spec := &rows[i].read.Spec
		spec.Key, spec.Now = bytes.Clone(spec.Key), rows[0].read.Spec.Now
	}
	return rows, c.r.checkRoundLevels()
}

// commitBatch buffers the changes of some rows, all or none.
func (w *RowWriter) commitBatch(c *rowChange, rows []batchedRow) error {
	t, written := &Txn{Reads: make([]txn.Read, len(rows)), byKey: true}, 0
	t.work.InOrder = len(rows) > 1
	for i := range rows {
		t.Reads[i] = rows[i].read
	}
	t.Decide = func(pages [][]byte, stamp int64) ([]coordinator.Write, error) {
		all := make([]coordinator.Write, 0, len(rows))
		for i := range rows {
			b := &rows[i]
			b.decided, b.page, b.bytes = b.decided && bytes.Equal(b.page, pages[i]), pages[i], len(pages[i])
			c.RowDecider, c.Sought, c.read = b, b.Sought, b.read.Spec
			c.partition, c.row = plan.Partition{Token: c.read.Token, Key: c.read.Key}, c.read.Slices[0].Start
			writes, err := c.decideInRound(pages[i:], stamp)
			if w.warn(c.r.warnings); err != nil {
				return nil, err
			}
			if len(writes) > 0 {
				all, b.bytes = append(all, writes[0]), b.bytes+writes[0].Mutation.Size()
			}
		}
		written = len(all)
		return all, nil
	}
	err := w.whileOverloaded(func() error { return c.r.commit(t) })
	if err == nil && written > 0 {
		w.changed.Store(true)
		w.written.Add(int64(written))
	}
	return err
}
