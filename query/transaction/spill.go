package transaction

import (
	"context"

	"github.com/nodedb/nodedb/vnodes/row"
)

// Writes that cannot be kept in layers, such as those of plain tables in a transaction block, spill once they outgrow the buffer: they are stored
// before COMMIT. Only staged tables take such rows, because nobody else sees them, and ROLLBACK discards them whole.

// maySpill reports whether the buffered rows and the statement's are all in staged tables. A large transaction never
// spills, because only the commit of its draft applies its layers.
func (v *Overlay) maySpill() bool {
	if v.s.Serializable || v.s.Locks || v.s.Repeated || v.s.Compound || v.b.OwesClaims() || v.b.Large() {
		return false
	}
	if v.s.checksDeferred { // the rows may still violate a constraint
		return false
	}
	b := v.b
	b.mu.Lock()
	defer b.mu.Unlock()
	for id, t := range b.tables {
		if t.target && t.writes > 0 && !b.Schema.isStaged(t.Table) && !b.Schema.isDropped(id) {
			return false
		}
	}
	for _, t := range v.s.Writes {
		if !b.Schema.isStaged(t) {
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
	v.noteSpilled() // first, because a commit that fails may have stored rows too
	if err := b.Commit(ctx, v.s.Level); err != nil {
		b.failedSpill = rolledBack(err)
		return b.failedSpill
	}
	b.forgetSelected()
	b.mu.Lock()
	defer b.mu.Unlock()
	clear(b.tables)
	b.ahead.forget(func(writeAhead) bool { return true })
	b.reads.forget(inRound, everyTable)
	b.log, b.round, b.unordered = nil, round{}, false
	b.bytes, b.rows, b.keptBytes, b.reads.bounded = 0, 0, 0, 0
	b.memory.Release(b.memory.Held())
	v.direct.Store(true)
	return nil
}

// noteSpilled records that no rollback to a savepoint can remove the buffered writes, or the statement's further ones.
func (v *Overlay) noteSpilled() {
	b := v.b
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.spilled == nil {
		b.spilled = map[row.StorageID]int64{}
	}
	for _, w := range b.log {
		b.spilled[w.mutation.Storage] = w.number
	}
	b.last++
	for _, t := range v.s.Writes {
		b.spilled[t.Storage] = b.last
	}
	b.unbuffered = true
}
