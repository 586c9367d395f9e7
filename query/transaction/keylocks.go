package transaction

import (
	"context"
	"slices"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/locks"
	"github.com/nodedb/nodedb/query/constraints"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file has the locks that keep only the keys of a row: FOR KEY SHARE, and that of a child on its parent.

// maxKeySharedRows is how many rows of one partition the round of COMMIT validates for FOR KEY SHARE.
const maxKeySharedRows = 1024

// parentLock is a lock that waits for the check of a deferred foreign key.
type parentLock struct {
	locker  *locker
	link    *schema.Link
	request locks.Request
	number  int64 // of the next write
}

func (p parentLock) at() int64 { return p.number }

// LockParents implements exec.Buffered.
func (v *locker) LockParents(l *schema.Link, rows []constraints.RowKey) error {
	// FOR UPDATE in another datacenter must not miss a child that a deletion of the parent would change.
	r := locks.Request{Locks: locksOf(l.Parent, rows), Mode: locks.Reference, Everywhere: l.OnDelete >= schema.Cascade}
	b, ob := v.b, &v.b.obligations
	if v.Direct() || !ob.defersLink(l) {
		return v.lockInDecision(l.Parent, r)
	}
	next := b.lastWrite() + 1
	ob.mu.Lock()
	defer ob.mu.Unlock()
	ob.parents = append(ob.parents, parentLock{v, l, r, next})
	return b.Charge(entryBytes * len(rows))
}

// lockDeferred takes the deferred locks: all of them, or those that SetConstraints has made immediate.
func (ob *obligations) lockDeferred(ctx context.Context, all bool) error {
	ob.mu.Lock()
	parents := slices.Clone(ob.parents)
	ob.mu.Unlock()
	for _, p := range parents {
		if !all && ob.defersLink(p.link) {
			continue
		}
		if _, err := p.locker.acquire(ctx, p.link.Parent, p.request); err != nil {
			return err
		}
	}
	return nil
}

// LockKeys implements exec.Buffered.
func (v *locker) LockKeys(t *schema.Table, rows []constraints.RowKey) error {
	return v.lockInDecision(t, locks.Request{Locks: locksOf(t, rows), Mode: locks.KeyChange})
}

// lockInDecision locks rows while a write is being decided.
func (v *locker) lockInDecision(t *schema.Table, r locks.Request) error {
	lock := func(policy locks.Policy) error {
		r.Policy = policy
		_, err := v.acquire(v.waits, t, r)
		return err
	}
	if v.Direct() {
		return lockInRound(lock)
	}
	return lock(locks.Wait)
}

// lockInRound returns a lockedRow instead of waiting.
func lockInRound(lock func(locks.Policy) error) error {
	if sqlstate.Of(lock(locks.NoWait)) == sqlstate.LockNotAvailable {
		return lockedRow{lock}
	}
	return nil
}

// readKeyShared reads a row under FOR KEY SHARE. Its keys must stay as they are until COMMIT.
func (v *Overlay) readKeyShared(ctx context.Context, r *coordinator.ReadRequest, at *coordinator.SnapshotRead) ([]byte, error) {
	b, t := v.b, r.Table
	page, err := b.validator.fetch(ctx, r)
	if err != nil {
		return nil, err
	}
	read := &keyRead{window: windowOf(&r.Spec, r.Spec.Key, nil).clone(), bytes: len(page), columns: columnDigests{}, need: shared}
	all, err := b.validator.columnsOf(t, page, read.window)
	if err != nil {
		return nil, err
	}
	for _, c := range append(constraints.KeyColumns(t), row.Marker) {
		read.columns[c] = all[c]
	}
	old := *r
	old.Level = consistency.Quorum
	if !v.s.Repeatable {
		old.Snapshot = at
	}
	if err = v.atSnapshot(ctx, &old); err == nil && old.Snapshot != nil {
		if then, failed := b.olderVersion(ctx, &old, read, page); v.s.Repeatable || !IsConflict(failed) {
			page, err = then, failed
		}
	}
	if err == nil && read.columns[row.Marker] != 0 && v.validatesLocked(t) {
		err = v.rememberKeys(r, read)
	}
	if err != nil {
		return nil, err
	}
	return v.withOwn(ctx, r, page, v.snapshot, forgotten)
}

// olderVersion reads a row at a snapshot. It fails if the row has changed since under a lock that FOR KEY SHARE waits for.
func (b *Buffer) olderVersion(ctx context.Context, r *coordinator.ReadRequest, read *keyRead, newest []byte) ([]byte, error) {
	t := r.Table
	page, err := b.validator.fetch(ctx, r)
	if err != nil {
		return nil, err
	}
	var digests [2]digest
	for i, version := range [][]byte{page, newest} {
		c, err := b.validator.partitionContents(&r.Spec, version, t.NextColumn)
		if err != nil {
			return nil, err
		}
		digests[i] = c.ofWindow(read.window)
	}
	if then, now := digests[0], digests[1]; then[values] != now[values] && then[updateLocks] != now[updateLocks] {
		return nil, conflict("another transaction has changed a row of table %s", t.FullName())
	}
	return page, b.validator.checkColumns(t, read, page)
}

// rememberKeys has COMMIT validate a read under FOR KEY SHARE.
func (v *Overlay) rememberKeys(r *coordinator.ReadRequest, read *keyRead) error {
	if v.roundHasRoom(r) {
		if err := v.b.pinKeys(r, read); !isOverflow(err) {
			return err
		}
	}
	read.treeKey = treeKey{r.Spec.Token, slices.Clone(r.Spec.Key)}
	return v.b.logRead(beforeRound, r.Table, *read)
}

// pinKeys adds such a read to the round. It stays apart from other reads of the row, which may be newer.
func (b *Buffer) pinKeys(r *coordinator.ReadRequest, read *keyRead) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		return nil
	}
	name := append([]byte("keys of "), read.window.key()...)
	p, err := b.touch(r.Table, treeKeyOf(&r.Spec))
	if err != nil || p.reads.get(treeKey{key: name}) != nil {
		return err
	}
	if p.reads.len() >= maxKeySharedRows {
		return overflow("validate at most %d rows of a partition under FOR KEY SHARE", maxKeySharedRows)
	}
	b.keyShared = true
	return b.pinRead(p, &pinnedRead{keyRead: *read, name: name})
}

// keepOnlyKeys drops all checks but those of FOR KEY SHARE. A transaction that only reads is serializable at its snapshot.
func (o *outcome) keepOnlyKeys() {
	o.scans, o.guards = nil, nil
	for i := range o.checks {
		o.checks[i].reads = slices.DeleteFunc(o.checks[i].reads, func(r keyRead) bool { return r.columns == nil })
	}
	o.checks = slices.DeleteFunc(o.checks, func(k check) bool { return len(k.reads) == 0 })
}
