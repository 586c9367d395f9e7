package coordinator

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/view"
)

// Indexes is the part of requests that concerns global indexes and materialized views. Package index implements it.
type Indexes interface {
	// WriteEntries writes the entries that r.Writes require under a view, at r's consistency level. After a success,
	// the caller calls end once the write of the rows has ended.
	WriteEntries(ctx context.Context, v *view.View, r WriteRequest, until time.Time, done func(end func(), err error))
	// ReadGlobal reads a page by a global index, and ReadView a page of a materialized view. Neither blocks.
	ReadGlobal(ctx context.Context, r *ReadRequest, until time.Time, done func([]byte, error))
	ReadView(ctx context.Context, r *ReadRequest, until time.Time, done func([]byte, error))
	// SettleView merges the differing pages that replicas returned for a part of a materialized view. It blocks.
	SettleView(ctx context.Context, r *ReadRequest, until time.Time, pages [][]byte) ([]byte, error)
}

// ErrRingChanged says that the ring is no longer the one that ReadRequest.Ring names.
var ErrRingChanged = errors.New("the ring has changed")

// settleView answers for a part of a materialized view whose replicas differ. REQUIRES: phase is repairing.
func (op *readOp) settleView() {
	op.deadlines().remove(&op.deadline) // the reads by key have the same deadline, and report who is missing
	_, pages := op.answers()
	page, err := op.c.Indexes.SettleView(op.ctx, op.r, op.until, pages)
	op.mu.Lock()
	op.finish(page, err)
}

// errEntriesFirst says that a write has to wait for its entries. Nothing of the attempt was sent.
var errEntriesFirst = errors.New("the entries of global indexes have not been written")

func (op *writeOp) checkEntries() error {
	if NeedsEntries(op.view, op.r.Writes) && op.r.entered != op.view.SchemaEpoch() {
		return errEntriesFirst
	}
	return nil
}

// NeedsEntries reports whether any of the writes goes to a table with a global index.
func NeedsEntries(v *view.View, writes []Write) bool {
	return v.HasGlobalIndexes() &&
		slices.ContainsFunc(writes, func(w Write) bool { return v.HasGlobalIndex(w.Mutation.Storage) })
}

// afterEntries writes the entries of an attempt that ended with errEntriesFirst, and then calls retry with the request
// and the callback for the next attempt. If the entries cannot be written, it calls fail instead.
func (op *writeOp) afterEntries(done func(error), retry func(*WriteRequest, func(error)), fail func(error)) {
	r := *op.r
	rows := WriteRequest{Level: r.Level, Kind: r.Kind, Trace: r.Trace, Writes: r.Writes}
	if r.logged() {
		rows.Kind = WriteBatchLog // a timeout of type BATCH would promise that the batch is applied
	}
	op.c.Indexes.WriteEntries(op.ctx, op.view, rows, op.until, func(end func(), err error) {
		if err != nil {
			fail(err)
			return
		}
		r.entered = op.view.SchemaEpoch()
		retry(&r, func(err error) {
			end()
			done(err)
		})
	})
}

// lostIndex reports whether a replica refused an entry because its index was dropped, which fails no write.
func (op *writeOp) lostIndex(n *nodeWrite, err error) bool {
	return op.r.Entries && len(n.targets) == 1 && message.IsDropped(err)
}

// restartEntered reports whether an attempt that could not be planned waits for its entries. If so, it begins again
// after them.
func (op *writeOp) restartEntered(err error, before *writeOp, done func(error)) bool {
	if !errors.Is(err, errEntriesFirst) {
		return false
	}
	retry := func(r *WriteRequest, done func(error)) { op.c.startWrite(op.ctx, r, op.begun, op.until, before, done) }
	op.afterEntries(done, retry, func(err error) {
		if before != nil { // a replica may have the write
			before.hintAll()
			err = &Timeout{Write: true, Kind: op.r.Kind, Level: op.r.Level, BlockFor: 1}
		}
		op.answerClient(done, err)
	})
	return true
}
