package transaction

import "context"

// Writes that cannot be kept in layers spill once they outgrow the buffer, such as those of tables that are not
// transactional.

// maySpill reports whether the statement may give up being atomic. In a block, that requires that the transaction has
// written only tables that it has created or truncated, where no row is lost. A large transaction never spills, because
// only the commit of its draft applies its layers.
func (v *Overlay) maySpill() bool {
	if v.s.Serializable || v.s.Locks || v.s.Repeated || v.s.Compound || v.b.OwesClaims() || v.b.Large() {
		return false
	}
	if !v.s.Block {
		return !v.s.checksDeferred // the rows may still violate a constraint
	}
	b := v.b
	b.mu.Lock()
	defer b.mu.Unlock()
	for id, t := range b.tables {
		if t.target && t.writes > 0 && !b.Schema.isFresh(id) && !b.Schema.isDropped(id) {
			return false
		}
	}
	for _, t := range v.s.Writes {
		if !b.Schema.isFresh(t.Storage) {
			return false
		}
	}
	return !b.validates
}

// spill commits what is buffered. The rest of the statement then writes directly.
func (v *Overlay) spill(ctx context.Context) error {
	b := v.b
	b.gate.Lock()
	defer b.gate.Unlock()
	if b.failedSpill != nil || v.Direct() {
		return b.failedSpill
	}
	v.forgetSaved()
	if b.failedSpill = b.Commit(ctx, v.s.Level); b.failedSpill != nil {
		return b.failedSpill
	}
	b.shown.end(false)
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, t := range b.tables {
		if t.writes > 0 {
			b.noteUnbuffered(t.Table)
		}
	}
	b.noteUnbuffered(v.s.Writes...)
	b.reset()
	b.spilled, b.unbuffered = true, true
	v.direct.Store(true)
	return nil
}
