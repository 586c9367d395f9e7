package transaction

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/locks"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/query/constraints"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// A row is locked before it is read for a write, FOR UPDATE or FOR SHARE. The lock only makes others wait, and a failure
// can lose it. So COMMIT validates the row, and writes a tombstone of a reserved column into it, which fails the commit of
// another holder. No query sees such a tombstone.

// MaxLockedRows is how many rows a statement locks one by one. Beyond them it locks their table. Only tests change it.
var MaxLockedRows = 1 << 17

const (
	// The round of COMMIT validates a locked row only while the transaction has fewer than maxFencedPartitions, which
	// leaves room for its writes. maxLockBytes bounds what the tombstones write. Further rows are checked beforeRound.
	maxFencedPartitions = roundPartitionLimit / 4
	maxLockBytes        = 1 << 20
	// lockBytes is what a tombstone writes beside its clustering key.
	lockBytes = 32
)

// locker is the part of an Overlay that takes row locks. It reads no rows.
type locker struct {
	running
	skipping *skipping    // nil unless it may forget the rows that it skips
	triedAt  int64        // the mark of the locks before TryRow
	tried    atomic.Bool  // the next decision is that of TryRow
	keysOnly atomic.Bool  // see exec.LockRequest
	moved    atomic.Bool  // see MissedMovedRow
	locked   atomic.Int64 // rows that Lock was asked for
}

// rowLock is a lock of a row in some partition.
type rowLock struct {
	clustering string
	mode       locks.Mode
}

// fence records an entry of partition.locks.
type fence struct {
	rowLock
	partition *partition
	number    int64 // of the next write
}

// LockError gives an error of package locks its SQLSTATE. what names the lock. err may be nil.
func LockError(err error, what string) error {
	switch {
	case errors.Is(err, locks.ErrTaken):
		return wire.Errorf(wire.CodeInvalid, "could not obtain lock on %s", what).WithState(sqlstate.LockNotAvailable)
	case errors.Is(err, locks.ErrTimeout):
		return wire.Errorf(wire.CodeInvalid, "%v: it has waited for %s", err, what).WithState(sqlstate.LockNotAvailable)
	case errors.Is(err, locks.ErrDeadlock):
		return wire.Errorf(wire.CodeInvalid, "%v while waiting for %s. Nothing was written; run the transaction again",
			err, what).WithState(sqlstate.DeadlockDetected)
	case errors.Is(err, locks.ErrNoQuorum):
		return wire.Errorf(wire.CodeInvalid, "could not obtain lock on %s: %v", what, err).WithState(sqlstate.LockNotAvailable)
	case errors.Is(err, locks.ErrTooMany):
		return wire.Errorf(wire.CodeInvalid, "%v. Release some first", err).WithState("53200")
	case errors.Is(err, locks.ErrLost):
		return wire.Errorf(wire.CodeInvalid, "%v. Another session may have it now", err).WithState(sqlstate.NotInPrerequisiteState)
	}
	return err
}

// locksEverywhere reports whether the statement waits for sessions of other datacenters too. That costs a trip there.
func (v *locker) locksEverywhere(t *schema.Table) bool {
	b := v.b
	return b.Locks != nil && t.Transactional() && (v.s.Locks || b.retried || b.Locks.Service().Shared(t.Storage))
}

// LocksRows implements exec.Buffered.
func (v *locker) LocksRows(t *schema.Table) bool {
	return v.b.Locks != nil && t.Transactional() && !v.b.Schema.IsPrivate(t)
}

func locksOf(t *schema.Table, rows []constraints.RowKey) (list []locks.Lock) {
	for _, at := range rows {
		list = append(list, locks.Row(t, t.Token(at.Key), at.Key, at.Clustering))
	}
	return list
}

// writeMode returns the mode in which the statement locks the rows that it writes in a table.
func (v *locker) writeMode(t *schema.Table) locks.Mode {
	switch deletes := v.s.Deletes && t.Storage == v.s.Target.Storage; {
	case v.Direct() && deletes:
		return locks.KeyChange
	case v.Direct():
		return locks.Atomic
	case deletes:
		return locks.Update
	}
	return locks.NoKeyUpdate
}

// acquire locks rows of a table, unless the transaction has all of the table to itself.
func (v *locker) acquire(ctx context.Context, t *schema.Table, r locks.Request) (skipped []int, err error) {
	b := v.b
	if len(r.Locks) == 0 || !v.LocksRows(t) {
		return nil, nil
	}
	r.Timeout, r.Everywhere = v.s.LockTimeout, r.Everywhere || v.locksEverywhere(t)
	if skipped, err = b.Locks.Acquire(ctx, r); err != nil {
		return nil, LockError(err, `row in relation "`+t.Name+`"`)
	}
	return skipped, nil
}

// appendLocks appends the locks of a read's rows. A range of rows counts as its first key.
func appendLocks(list []locks.Lock, r *txn.Read) []locks.Lock {
	rows := r.Spec.Slices
	if len(rows) == 0 {
		return append(list, locks.Row(r.Table, r.Spec.Token, r.Spec.Key, nil))
	}
	if r.Use == txn.ForShare {
		rows = rows[:1]
	}
	for _, s := range rows {
		list = append(list, locks.Row(r.Table, r.Spec.Token, r.Spec.Key, s.Start))
	}
	return list
}

// lockReads locks the rows of some reads as their Use says.
func (v *locker) lockReads(reads []txn.Read, policy locks.Policy) error {
	for len(reads) > 0 {
		t, use, r := reads[0].Table, reads[0].Use, locks.Request{Mode: v.writeMode(reads[0].Table), Policy: policy}
		r.Locks = make([]locks.Lock, 0, 2) // on the stack
		for ; len(reads) > 0 && reads[0].Table.Storage == t.Storage && reads[0].Use == use; reads = reads[1:] {
			r.Locks = appendLocks(r.Locks, &reads[0])
		}
		if use == txn.ForShare {
			r.Mode = locks.Share
		}
		if use >= txn.Unlocked {
			continue
		}
		if _, err := v.acquire(v.waits, t, r); err != nil {
			return err
		}
	}
	return nil
}

// Lock implements exec.Buffered.
func (v *locker) Lock(ctx context.Context, r *exec.LockRequest) (skipped []int, err error) {
	t := r.Table
	if r.KeysOnly {
		v.keysOnly.Store(true)
	}
	if v.s.Locks && !r.Writing {
		err = checkTransactional(t)
	}
	if err != nil || v.Direct() || len(r.Rows) == 0 {
		return nil, err
	}
	if _, err := v.Snapshot(ctx); err != nil { // it must not include what the wait lets in
		return nil, err
	}
	mode := r.Mode
	if r.Writing {
		ctx, mode = v.waits, v.writeMode(t)
	}
	if r.Writing && v.b.Large() { // Its logged reads account for the locks, and bound them.
		return v.acquire(ctx, t, locks.Request{Locks: locksOf(t, r.Rows), Mode: mode, Policy: r.Policy})
	}
	if v.locked.Add(int64(len(r.Rows))) > int64(MaxLockedRows) && r.Policy == locks.Wait && v.b.Locks != nil {
		whole := locks.Request{Locks: []locks.Lock{locks.Table(t)}, Mode: locks.Exclusive, Timeout: v.s.LockTimeout}
		if _, err := v.b.Locks.Acquire(ctx, whole); err != nil || r.Writing || !v.validatesLocked(t) {
			return nil, LockError(err, `relation "`+t.Name+`"`)
		}
		return nil, v.b.expectLocked(ctx, t, len(r.Rows))
	}
	if err := v.b.Charge(entryBytes * len(r.Rows)); err != nil {
		return nil, err
	}
	return v.acquire(ctx, t, locks.Request{Locks: locksOf(t, r.Rows), Mode: mode, Policy: r.Policy})
}

// Locked implements exec.Buffered.
func (v *Overlay) Locked(mode locks.Mode, sought bool, at *coordinator.SnapshotRead) exec.Cluster {
	v.b.mu.Lock()
	defer v.b.mu.Unlock()
	v.b.forUpdate = v.b.forUpdate || mode == locks.Update && v.b.Locks != nil
	return lockedRows{v, mode, sought, at}
}

// MissedMovedRow reports whether a query has failed because a row that it locked has got another primary key, and can
// find that row by running again.
func (v *locker) MissedMovedRow() bool {
	return v.moved.Load() && v.s.Writes == nil && !v.s.Repeatable
}

// lockedRows reads rows that a query has locked.
type lockedRows struct {
	*Overlay
	mode   locks.Mode
	sought bool
	at     *coordinator.SnapshotRead
}

// Read implements exec.Cluster.
func (l lockedRows) Read(ctx context.Context, r *coordinator.ReadRequest, done func([]byte, error)) {
	page, err := l.read(ctx, r)
	if err == nil && l.sought {
		if err = constraints.CheckUnmoved(r.Table, page, l.Seconds()); IsConflict(err) {
			l.moved.Store(true)
		}
	}
	done(page, err)
}

func (l lockedRows) read(ctx context.Context, asked *coordinator.ReadRequest) ([]byte, error) {
	r, how := &coordinator.ReadRequest{Level: l.levelOfRows(asked.Table), Table: asked.Table, Spec: asked.Spec}, changed
	if l.widen(r); l.mode == locks.KeyShare {
		return l.readKeyShared(ctx, r, l.at)
	}
	if l.mode == locks.Share {
		how = shared
	}
	pins := l.validatesLocked(r.Table) && l.roundHasRoom(r)
	fetchAs := how
	if !pins {
		fetchAs = forgotten
	}
	page, err := l.fetch(ctx, r, fetchAs)
	if err == nil {
		page, err = l.pastReservation(ctx, r, page)
	}
	if err == nil {
		err = l.b.noteNewest(r, page, nil)
	}
	if err == nil && pins { // also in a large transaction
		err = l.b.noteRead(r, page, how)
	}
	if isOverflow(err) {
		pins, err = false, nil
	}
	if err == nil && !pins && l.validatesLocked(r.Table) {
		err = l.b.logPage(beforeRound, r, page, how)
	}
	if err == nil {
		err = l.checkUnchanged(ctx, r, page)
	}
	if err == nil && l.mode == locks.Update {
		err = l.watchChildren(r.Table, page)
	}
	if err == nil && pins {
		err = l.b.addLocks(r, page, l.mode)
	}
	if err != nil {
		return nil, err
	}
	return l.withOwn(ctx, r, page, l.snapshot, forgotten)
}

// validatesLocked reports whether COMMIT has to validate the rows that the statement locks in a table. Nobody else can
// commit to a table that is read-only or private.
func (v *locker) validatesLocked(t *schema.Table) bool {
	return (!v.s.Alone || v.s.Writes != nil) && !t.ReadOnly && !v.b.Schema.IsPrivate(t)
}

// roundHasRoom reports whether the round of COMMIT can validate a further locked row.
func (v *Overlay) roundHasRoom(r *coordinator.ReadRequest) bool {
	v.b.mu.Lock()
	defer v.b.mu.Unlock()
	p, most := v.b.find(r.Table.Storage, treeKeyOf(&r.Spec)), min(maxFencedPartitions, maxParticipants/2)
	return v.b.round.lockBytes < maxLockBytes && (p != nil && p.pinnedBy != 0 || len(v.b.round.pinned) < most)
}

// addLocks has COMMIT leave a tombstone in the live rows of a page.
func (b *Buffer) addLocks(r *coordinator.ReadRequest, page []byte, mode locks.Mode) error {
	c, err := b.validator.partitionContents(&r.Spec, page, r.Table.NextColumn)
	b.mu.Lock()
	defer b.mu.Unlock()
	t, p := r.Table, b.find(r.Table.Storage, treeKeyOf(&r.Spec))
	if err != nil || p == nil || b.closed {
		return err
	}
	if b.validates = true; t.Log != nil && t.Options.Extra[schema.OptionDynamoDB] != "" { // its stream would report a change
		return nil
	}
	for _, found := range c.rows {
		l := rowLock{string(found.clustering), mode}
		if found.digest[values] == 0 || p.locks[l] {
			continue
		}
		if p.locks == nil {
			p.locks = map[rowLock]bool{}
		}
		p.locks[l], b.round.lockBytes = true, b.round.lockBytes+lockBytes+len(l.clustering)
		b.round.fenced = append(b.round.fenced, fence{l, p, b.last + 1})
	}
	return nil
}

// lockWrite returns the tombstones of a partition's locks. A row that the transaction writes needs one only after FOR
// UPDATE, to tell FOR KEY SHARE that its older version no longer counts. REQUIRES: mu is held.
func (b *Buffer) lockWrite(p *partition) (w coordinator.Write, needed bool) {
	if len(p.locks) == 0 && !b.forUpdate {
		return w, false
	}
	columns := map[string]row.ColumnID{}
	for l := range p.locks {
		switch {
		case p.row([]byte(l.clustering)) != nil:
		case l.mode != locks.Share:
			columns[l.clustering] = schema.UpdateLockColumn
		case columns[l.clustering] == 0:
			columns[l.clustering] = schema.ShareLockColumn
		}
	}
	for r := range p.rows.all {
		if !b.forUpdate || !b.Locks.Holds(locks.Row(p.table.Table, p.token, p.key, r.clustering), locks.Update) {
			continue
		}
		if last := row.View(r.writes[len(r.writes)-1].bytes).Index(); last.Len() > 0 { // otherwise the row is deleted
			columns[string(r.clustering)] = schema.UpdateLockColumn
		}
	}
	m := row.Mutation{Storage: p.table.Storage, Token: p.token, Key: p.key}
	for _, clustering := range slices.Sorted(maps.Keys(columns)) {
		var cells row.Builder
		cells.Add(row.Cell{Column: columns[clustering], Kind: row.Tombstone, Timestamp: stampOf(1)})
		m.Rows = append(m.Rows, row.Entry{Clustering: append([]byte{}, clustering...), Fragment: cells.Append(nil)})
	}
	return coordinator.Write{Table: p.table.Table, Mutation: m}, m.Rows != nil
}
