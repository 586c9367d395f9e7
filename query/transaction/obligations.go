package transaction

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/nodedb/nodedb/query/constraints"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file keeps what a transaction's writes owe to foreign keys, until the statement ends or until COMMIT.

// obligations are the checks and locks that a transaction still owes to foreign keys.
type obligations struct {
	mu   sync.Mutex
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

func (d deferral) at() int64 { return d.number }

// mode is what SET CONSTRAINTS has said.
type mode struct {
	keys     map[row.StorageID]bool // by schema.ForeignKey.References; nil: all
	deferred bool
	number   int64 // of the next write
}

// Owe implements exec.Buffered.
func (v *Overlay) Owe(list []constraints.Obligation) error {
	ob := &v.b.obligations
	ob.mu.Lock()
	defer ob.mu.Unlock()
	ob.owed = append(ob.owed, list...)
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
	l := o.Deferrable(b.Schema.catalog())
	return l != nil && b.obligations.isDeferred(l)
}

// isDeferred reports whether the checks of a foreign key wait for COMMIT.
func (ob *obligations) isDeferred(l *schema.Link) bool {
	ob.mu.Lock()
	defer ob.mu.Unlock()
	if !l.Deferrable {
		return false
	}
	for _, m := range slices.Backward(ob.modes) {
		if m.keys == nil || m.keys[l.References] {
			return m.deferred
		}
	}
	return l.Deferred
}

// Settle ends a statement: it runs the actions of foreign keys, and checks those that are not deferred. x has the
// transaction's schema.
func (v *Overlay) Settle(ctx context.Context, x *exec.Executor, params *exec.Params) error {
	b, ob := v.b, &v.b.obligations
	ob.mu.Lock()
	owed := ob.owed
	ob.owed = nil
	ob.mu.Unlock()
	if owed == nil {
		return nil
	}
	defer b.memory.Release(int64(bytesOf(owed)))
	deferred, err := x.Within(v).Constraints(ctx, params).Settle(ctx, owed, b.defers)
	if err != nil {
		return err
	}
	last := b.lastWrite()
	ob.mu.Lock()
	defer ob.mu.Unlock()
	for _, o := range deferred {
		ob.deferred = append(ob.deferred, deferral{o, last})
	}
	return b.Charge(bytesOf(deferred))
}

// SetConstraints says whether some foreign keys, or for nil all, are deferred from now on. CheckDeferred must follow.
func (b *Buffer) SetConstraints(keys []*schema.ForeignKey, deferred bool) error {
	ob, m := &b.obligations, mode{deferred: deferred, number: b.lastWrite() + 1}
	ob.mu.Lock()
	defer ob.mu.Unlock()
	if keys != nil {
		m.keys = map[row.StorageID]bool{}
	}
	for _, f := range keys {
		m.keys[f.References] = true
	}
	ob.modes = slices.DeleteFunc(ob.modes, func(o mode) bool { return o.number == m.number && maps.Equal(o.keys, m.keys) })
	ob.modes = append(ob.modes, m)
	return b.Charge(entryBytes)
}

// HasDeferred is false if CheckDeferred has nothing to do.
func (b *Buffer) HasDeferred() bool {
	ob := &b.obligations
	ob.mu.Lock()
	defer ob.mu.Unlock()
	return len(ob.deferred)+len(ob.parents) > 0
}

// CheckDeferred checks the deferred obligations: all of them, or those that SetConstraints has made immediate.
func (b *Buffer) CheckDeferred(ctx context.Context, x *exec.Executor, params *exec.Params, all bool) error {
	ob := &b.obligations
	if err := ob.lockDeferred(ctx, all); err != nil {
		return err
	}
	ob.mu.Lock()
	var owed []constraints.Obligation
	for _, d := range ob.deferred {
		owed = append(owed, d.Obligation)
	}
	ob.mu.Unlock()
	if owed == nil {
		return nil
	}
	b.mu.Lock()
	block := b.block
	b.mu.Unlock()
	v, err := b.Overlay(ctx, Statement{Level: params.Level, Block: block})
	if err == nil {
		_, err = x.Within(v).Constraints(ctx, params).Settle(ctx, owed, func(o *constraints.Obligation) bool { return !all && b.defers(o) })
	}
	return err
}

// rollBackTo forgets what came after a savepoint.
func (ob *obligations) rollBackTo(mark int64) {
	ob.mu.Lock()
	defer ob.mu.Unlock()
	ob.owed = nil
	ob.deferred = cutAfter(ob.deferred, mark)
	ob.parents = cutAfter(ob.parents, mark)
	ob.modes = slices.DeleteFunc(ob.modes, func(m mode) bool { return m.number > mark })
}

// hasPendingReferences reports whether writes to the hidden tables of a table's foreign keys wait for COMMIT. REQUIRES: mu
// is held.
func (b *Buffer) hasPendingReferences(t *table) bool {
	return slices.ContainsFunc(t.Constraints.ForeignKeys, func(f *schema.ForeignKey) bool {
		return b.tables[f.References] != nil && b.tables[f.References].pending()
	})
}
