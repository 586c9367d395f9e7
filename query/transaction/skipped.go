package transaction

import (
	"sync"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/locks"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// skipping is the state of an INSERT … ON CONFLICT DO NOTHING. It waits for the writers of its rows like any other. But
// the transaction neither validates nor keeps locked what was read only to skip a row.
type skipping struct {
	mark int64 // of the locks before the statement

	mu   sync.Mutex
	kept []locks.Lock // of the rows from which writes were decided
}

// pendingRead is a page that is remembered only if a write is decided from it.
type pendingRead struct {
	*coordinator.ReadRequest
	page []byte
	how  need
}

// TryRow implements exec.Buffered.
func (v *Overlay) TryRow(t *schema.Table, token vnodes.Token, key, clustering []byte) bool {
	b, s := v.b, &v.s
	if s.Repeatable || s.Serializable || s.Locks || v.finder != nil || v.Direct() || !v.LocksRows(t) ||
		b.Schema.draft.Load() != nil || b.families.hasLockedParents(t) {
		return false
	}
	v.triedAt = b.Locks.Mark()
	v.expectOne()
	one := []locks.Lock{locks.Row(t, token, key, clustering)}
	r := locks.Request{Locks: one, Mode: v.writeMode(t), Policy: locks.NoWait, Everywhere: v.locksEverywhere(t)}
	if _, err := b.Locks.Acquire(v.waits, r); err != nil {
		v.direct.Store(false)
		return false
	}
	v.tried.Store(true)
	return true
}

// storedRows is Overlay.stored for a decision. The reads of foreign keys are remembered in any case. It reads
// the page if that is nil.
func (d *decision) storedRows(r *coordinator.ReadRequest, how need, page []byte) (_ []byte, err error) {
	if page == nil {
		if page, err = d.fetch(d.ctx, r, how); err != nil {
			return nil, err
		}
	}
	if how != forgotten {
		if page, err = d.pastReservation(d.ctx, r, page); err != nil {
			return nil, err
		}
	}
	if postponed := d.skipping != nil && how == changed || d.tentative && how >= changed; !postponed {
		return page, d.rememberRows(r, page, how)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.pending = append(d.pending, pendingRead{r, page, how})
	return page, nil
}

// rememberRows is Overlay.remember for a decision.
func (d *decision) rememberRows(r *coordinator.ReadRequest, page []byte, how need) error {
	if how >= changed {
		if err := d.noteWritten(r, page); err != nil {
			return err
		}
	}
	return d.remember(r, page, how)
}

// keep remembers the reads of a decision that has writes.
func (d *decision) keep() error {
	if d.skipping != nil && d.pending == nil && d.b.sharing.owns(d.s.Target) {
		return nil
	}
	if d.skipping != nil {
		d.skipping.mu.Lock()
		defer d.skipping.mu.Unlock()
		for i := range d.reads {
			d.skipping.kept = appendLocks(d.skipping.kept, &d.reads[i])
		}
	}
	for _, p := range d.pending {
		if err := d.rememberRows(p.ReadRequest, p.page, p.how); err != nil {
			return err
		}
	}
	return nil
}

// UnlockSkipped ends a statement: it releases the rows that ON CONFLICT DO NOTHING has left as they are.
func (v *locker) UnlockSkipped() {
	if v.skipping == nil || v.b.sharing.owns(v.s.Target) {
		return
	}
	v.b.Locks.ReleaseRows(v.waits, v.skipping.mark, locks.NoKeyUpdate, v.skipping.kept)
}
