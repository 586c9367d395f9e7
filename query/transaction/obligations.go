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

// This file keeps what a transaction's writes owe to foreign keys and deferrable unique indexes, until the statement ends
// or until COMMIT.

// obligations are the checks and locks that a transaction still owes to constraints.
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
	keys     map[row.StorageID]bool // by the constraint's hidden table; nil: all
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
	constraint, initially := o.Deferrable(b.Schema.catalog())
	return constraint != 0 && b.obligations.isDeferred(constraint, initially)
}

// defersLink reports whether the checks of a foreign key wait for COMMIT.
func (ob *obligations) defersLink(l *schema.Link) bool {
	return l.Deferrable && ob.isDeferred(l.References, l.Deferred)
}

// isDeferred reports whether the checks of a deferrable constraint wait for COMMIT.
func (ob *obligations) isDeferred(constraint row.StorageID, initially bool) bool {
	ob.mu.Lock()
	defer ob.mu.Unlock()
	for _, m := range slices.Backward(ob.modes) {
		if m.keys == nil || m.keys[constraint] {
			return m.deferred
		}
	}
	return initially
}

// open returns the obligations that have not been discharged for good.
func (ob *obligations) open() []constraints.Obligation {
	ob.mu.Lock()
	defer ob.mu.Unlock()
	list := slices.Clone(ob.owed)
	for _, d := range ob.deferred {
		list = append(list, d.Obligation)
	}
	return list
}

// OwesClaims reports whether CheckDeferred may write.
func (b *Buffer) OwesClaims() bool { return b.HasDeferred() && b.owingClaims() != nil }

// owingClaims returns the tables that may have duplicates in a deferrable unique index.
func (b *Buffer) owingClaims() (tables []*schema.Table) {
	catalog := b.Schema.catalog()
	for _, o := range b.obligations.open() {
		if t, _ := o.Unique(catalog); t != nil && !slices.Contains(tables, t) {
			tables = append(tables, t)
		}
	}
	return tables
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

// SetConstraints says whether the constraints with some hidden tables, or for nil all, are deferred from now on.
// CheckDeferred must follow.
func (b *Buffer) SetConstraints(keys []row.StorageID, deferred bool) error {
	ob, m := &b.obligations, mode{deferred: deferred, number: b.lastWrite() + 1}
	ob.mu.Lock()
	defer ob.mu.Unlock()
	if keys != nil {
		m.keys = map[row.StorageID]bool{}
	}
	for _, id := range keys {
		m.keys[id] = true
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
	return len(ob.owed)+len(ob.deferred)+len(ob.parents) > 0
}

// Occasion is why deferred constraints are checked.
type Occasion uint8

const (
	// MadeImmediate checks the constraints that SetConstraints has made immediate.
	MadeImmediate Occasion = iota
	// BeforeCommit checks all, and forgets them. Its reads and claims may make the transaction large.
	BeforeCommit
	// InCommit is BeforeCommit after the way to commit has been chosen, when the transaction cannot become large.
	InCommit
)

// CheckDeferred checks deferred obligations.
func (b *Buffer) CheckDeferred(ctx context.Context, x *exec.Executor, params *exec.Params, why Occasion) error {
	ob, all := &b.obligations, why != MadeImmediate
	if err := ob.lockDeferred(ctx, all); err != nil {
		return err
	}
	owed := ob.open()
	if len(owed) == 0 {
		return nil
	}
	v, err := b.Overlay(ctx, Statement{
		Writes: b.owingClaims(), Level: params.Level, KeepsSize: why == InCommit, checksDeferred: true,
	})
	if err == nil {
		_, err = x.Within(v).Constraints(ctx, params).Settle(ctx, owed, func(o *constraints.Obligation) bool { return !all && b.defers(o) })
	}
	if err == nil && all {
		ob.mu.Lock()
		defer ob.mu.Unlock()
		ob.owed, ob.deferred, ob.parents = nil, nil, nil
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
