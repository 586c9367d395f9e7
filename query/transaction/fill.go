package transaction

import (
	"context"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/query/constraints"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// A statement that creates a table and fills it needs no buffer for those rows. Nobody else sees the staged table, and
// any rollback that undoes the rows also discards the table.

// MayFill implements exec.Buffered.
func (v *Overlay) MayFill(t *schema.Table) bool {
	b := v.b
	b.mu.Lock()
	serial := b.serial // COMMIT validates its reads only if it has buffered a write.
	b.mu.Unlock()
	return t.Transactional() && !v.Direct() && !serial && b.Schema.isStaged(t) && !b.PendingIn(t) &&
		constraints.AcceptsAnyRows(b.Schema.catalog(), t)
}

// Fill implements exec.Buffered.
func (v *Overlay) Fill(ctx context.Context, writes []coordinator.Write) (err error) {
	v.b.mu.Lock()
	v.b.unbuffered = true
	v.b.mu.Unlock()
	stamp := v.Timestamp()
	for i := range writes {
		if writes[i].Mutation, err = exec.Restamp(&writes[i].Mutation, stamp); err != nil {
			return err
		}
	}
	if err := v.filler.Write(ctx, v.b.Schema.draft.Load(), writes); err != nil {
		return rolledBack(err)
	}
	return nil
}

// EndFill implements exec.Buffered.
func (v *Overlay) EndFill(ctx context.Context) error {
	if err := v.filler.Finish(ctx, v.b.Schema.draft.Load()); err != nil {
		return rolledBack(err)
	}
	return nil
}
