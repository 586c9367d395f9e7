package transaction

import (
	"sync"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/locks"
	"github.com/nodedb/nodedb/coordinator/txn"
)

// skipping is the state of an INSERT … ON CONFLICT DO NOTHING. It waits for the writers of its rows like any other. But
// the transaction neither validates nor keeps locked what was read only to skip a row.
type skipping struct {
	mark int64 // of the locks before the statement

	mu    sync.Mutex
	reads []txn.Read // from which writes were decided
}

// pendingRead is a page that is remembered only if a write is decided from it.
type pendingRead struct {
	txn.Read
	page []byte
}

// storedRows is Overlay.stored for a decision. The reads of foreign keys are remembered in any case.
func (d *decision) storedRows(r *coordinator.ReadRequest, how need) ([]byte, error) {
	if d.skipping == nil || how != changed {
		return d.stored(d.ctx, r, how)
	}
	page, err := d.b.validator.fetch(d.ctx, r)
	d.skipping.mu.Lock()
	defer d.skipping.mu.Unlock()
	d.pending = append(d.pending, pendingRead{txn.Read{Table: r.Table, Spec: r.Spec}, page})
	return page, err
}

// keep remembers the reads of a decision that has writes.
func (d *decision) keep() error {
	if d.skipping == nil || d.b.Large() {
		return nil
	}
	d.skipping.mu.Lock()
	defer d.skipping.mu.Unlock()
	d.skipping.reads = append(d.skipping.reads, d.reads...)
	for _, p := range d.pending {
		if err := d.b.noteRead(p.Table, &p.Spec, p.page, changed); err != nil {
			return err
		}
	}
	return nil
}

// UnlockSkipped ends a statement: it releases the rows that ON CONFLICT DO NOTHING has left as they are.
func (v *Overlay) UnlockSkipped() {
	if v.skipping == nil || v.b.Large() {
		return
	}
	var kept []locks.Lock
	for i := range v.skipping.reads {
		kept = appendLocks(kept, &v.skipping.reads[i])
	}
	v.b.Locks.ReleaseRows(v.waits, v.skipping.mark, locks.NoKeyUpdate, kept)
}
