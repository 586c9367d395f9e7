package transaction

import (
	"context"
	"maps"
	"slices"

	"github.com/nodedb/nodedb/query/constraints"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file keeps what a transaction's writes owe to foreign keys, until the statement ends or until COMMIT.

// obligations are guarded by Buffer.mu.
type obligations struct {
	owed []constraints.Obligation // by the running statement
	// deferred are checked at COMMIT, also if SET CONSTRAINTS has checked them: a savepoint may undo what has met them.
	deferred []deferral
	parents  []parentLock
	modes    []mode
}

type deferral struct {
	constraints.Obligation
	number int64 // of the last write when it was deferred
}

// mode is what SET CONSTRAINTS has said.
type mode struct {
	keys     map[row.StorageID]bool // by schema.ForeignKey.References; nil: all
	deferred bool
	number   int64 // of the next write
}

// Owe implements exec.Buffered.
func (v *Overlay) Owe(list []constraints.Obligation) error {
	v.b.mu.Lock()
	defer v.b.mu.Unlock()
	v.b.owed = append(v.b.owed, list...)
	return v.b.Charge(bytesOf(list))
}

func bytesOf(list []constraints.Obligation) (n int) {
	for i := range list {
		n += list[i].Bytes()
	}
	return n
}

// defers reports whether an obligation waits for COMMIT.
func (b *Buffer) defers(o *constraints.Obligation) bool {
	b.mu.Lock()
	l := o.Deferrable(b.catalog())
	b.mu.Unlock()
	return l != nil && b.isDeferred(l)
}

// isDeferred reports whether the checks of a foreign key wait for COMMIT.
func (b *Buffer) isDeferred(l *schema.Link) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !l.Deferrable {
		return false
	}
	for _, m := range slices.Backward(b.modes) {
		if m.keys == nil || m.keys[l.References] {
			return m.deferred
		}
	}
	return l.Deferred
}

// Settle ends a statement: it runs the actions of foreign keys, and checks those that are not deferred. x has the
// transaction's schema.
func (v *Overlay) Settle(ctx context.Context, x *exec.Executor, params *exec.Params) error {
	b := v.b
	b.mu.Lock()
	owed := b.owed
	b.owed = nil
	b.mu.Unlock()
	if owed == nil {
		return nil
	}
	defer b.memory.Release(int64(bytesOf(owed)))
	deferred, err := x.Within(v).Constraints(ctx, params).Settle(ctx, owed, b.defers)
	if err != nil {
		return err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, o := range deferred {
		b.deferred = append(b.deferred, deferral{o, b.last})
	}
	return b.Charge(bytesOf(deferred))
}

// SetConstraints says whether some foreign keys, or for nil all, are deferred from now on. CheckDeferred must follow.
func (b *Buffer) SetConstraints(keys []*schema.ForeignKey, deferred bool) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	m := mode{deferred: deferred, number: b.last + 1}
	if keys != nil {
		m.keys = map[row.StorageID]bool{}
	}
	for _, f := range keys {
		m.keys[f.References] = true
	}
	b.modes = slices.DeleteFunc(b.modes, func(o mode) bool { return o.number == m.number && maps.Equal(o.keys, m.keys) })
	b.modes = append(b.modes, m)
	return b.Charge(entryBytes)
}

// CheckDeferred checks the deferred obligations: all of them, or those that SetConstraints has made immediate.
func (b *Buffer) CheckDeferred(ctx context.Context, x *exec.Executor, params *exec.Params, all bool) error {
	if err := b.lockDeferred(ctx, all); err != nil {
		return err
	}
	b.mu.Lock()
	var owed []constraints.Obligation
	for _, d := range b.deferred {
		owed = append(owed, d.Obligation)
	}
	block := b.block
	b.mu.Unlock()
	if owed == nil {
		return nil
	}
	v, err := b.Overlay(ctx, Statement{Level: params.Level, Block: block})
	if err == nil {
		_, err = x.Within(v).Constraints(ctx, params).Settle(ctx, owed, func(o *constraints.Obligation) bool { return !all && b.defers(o) })
	}
	return err
}

// dropObligations forgets what came after a savepoint. REQUIRES: mu is held.
func (b *Buffer) dropObligations(mark int64) {
	b.owed = nil
	b.deferred = slices.DeleteFunc(b.deferred, func(d deferral) bool { return d.number > mark })
	b.parents = slices.DeleteFunc(b.parents, func(p parentLock) bool { return p.number > mark })
	b.modes = slices.DeleteFunc(b.modes, func(m mode) bool { return m.number > mark })
}

// hasNewChild reports whether another session has added a foreign key that refers to a written table. REQUIRES: mu is held.
func (b *Buffer) hasNewChild(t *table) bool {
	return slices.ContainsFunc(b.x.Catalog().LinksTo(t.Table), func(l *schema.Link) bool {
		return !slices.ContainsFunc(t.referredBy, func(known *schema.Link) bool { return known.References == l.References })
	})
}

// hasPendingReferences reports whether writes to the hidden tables of a table's foreign keys wait for COMMIT. REQUIRES: mu
// is held.
func (b *Buffer) hasPendingReferences(t *table) bool {
	return slices.ContainsFunc(t.Constraints.ForeignKeys, func(f *schema.ForeignKey) bool {
		return b.tables[f.References] != nil && b.tables[f.References].pending()
	})
}
