package distributed

import (
	"context"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file lets a statement run while a large transaction's rows are being published. See "Reads during publication" in
// query/transaction/DESIGN.md.

// maxMergedScan is the size of a table from which a scan on one node takes longer than waiting for publication.
const maxMergedScan = 500_000

// takeSnapshot gives the query a snapshot of its own. Unless it waits for publication, the query may become private.
func (q *query) takeSnapshot(ctx context.Context, tables []*schema.Table, waits bool) error {
	w := q.whole
	taken, err := w.TakeSnapshot(ctx, txn.SnapshotRequest{Tables: tables, Incomplete: !waits})
	if err != nil {
		return err
	}
	read := &coordinator.SnapshotRead{Snapshot: &taken.Snapshot, Fallback: q.fallback()}
	if !waits && taken.View.Catalog.AnyPublishing() {
		release, err := q.unpublished.Complete(ctx, q.Runner.exec, read, tables)
		if err != nil { // The layers are gone, or do not fit into memory.
			release()
			taken.Release()
			return q.takeSnapshot(ctx, tables, true)
		}
		w.releaseRows, q.private = release, q.private || read.Unpublished != nil
	}
	q.taken, w.snapshot = taken, read
	return nil
}

// awaitPublished ends a query that merges unpublished rows, if it can still start again. Its next attempt waits for them.
// w may be nil.
func (w *wholeReads) awaitPublished() {
	if w.mergesUnpublished() && !w.irrevocable.Load() {
		eval.Fail(w.giveUp())
	}
}

func (w *wholeReads) mergesUnpublished() bool {
	return w != nil && w.snapshot != nil && w.snapshot.Unpublished != nil
}

// preferPublished is awaitPublished for a query that is about to scan a table on this node alone, if the table is large.
func (q *query) preferPublished(t *schema.Table) {
	if q.whole.mergesUnpublished() && q.ScanCost(t)*rowsPerEntry > maxMergedScan {
		q.whole.awaitPublished()
	}
}
