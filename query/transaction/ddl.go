package transaction

import (
	"context"
	"maps"
	"slices"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file has the buffer follow the transaction's own schema changes.

// FollowSchema runs a schema change of the transaction's own, and accepts the versions of the tables that it returns,
// also with an error. Such a version includes other sessions' changes, so the buffered writes are checked against those.
func (b *Buffer) FollowSchema(change func() (altered []*schema.Table, err error)) error {
	shared, written := b.x.Catalog(), b.Tables() // the change writes further tables only once it has locked them
	if err := b.CheckSchema(); err != nil {
		return err
	}
	altered, err := change()
	b.mu.Lock()
	defer b.mu.Unlock()
	if overtaken := b.Schema.checkSharedSince(shared, written); overtaken != nil {
		return overtaken
	}
	for _, now := range altered {
		t := b.tables[now.Storage]
		if t == nil {
			continue
		}
		unbuilt := func(x *schema.Index) bool { return x.Unique.Stage != schema.UniqueReady }
		if t.pending() && slices.ContainsFunc(addedUnique(t.Table, now), unbuilt) { // the buffered rows have no claims in it
			return conflict("table %s was altered", t.FullName())
		}
		t.Table = now
		for i := range b.log {
			if b.log[i].partition.table == t {
				b.log[i].planned = now
			}
		}
	}
	return err
}

// ValidateDropped validates the reads of the tables that the draft has dropped, truncated or rebuilt since an earlier
// catalog. COMMIT forgets those reads, although what was decided from them may live on in a copy. The draft has locked the
// tables, so the result lasts.
func (b *Buffer) ValidateDropped(ctx context.Context, before *schema.Catalog) error {
	b.mu.Lock()
	dropped, o := map[row.StorageID]*schema.Table{}, &outcome{now: b.x.Cluster().Seconds()}
	for id, t := range b.tables {
		_, existed := before.TableByStorage(id)
		if !existed || !b.Schema.isDropped(id) || !t.Transactional() || publicTable(b.x.Catalog(), id) == nil {
			continue
		}
		dropped[id] = t.Table
		for p := range t.partitions.all {
			o.addChecks(p)
		}
	}
	scans := slices.DeleteFunc(b.reads.roundScans(), func(s scan) bool { return dropped[s.spec.Storage] == nil })
	b.mu.Unlock()
	logging := slices.DeleteFunc(b.sharing.logging(), func(t *table) bool { return dropped[t.Storage] == nil })
	if len(o.checks)+len(scans)+len(logging) == 0 {
		return nil
	}
	for _, t := range dropped {
		if err := b.x.Fence(ctx, t); err != nil { // DROP and TRUNCATE have not waited for the writes in flight
			return err
		}
	}
	err := b.validator.validate(ctx, consistency.Quorum, o.checks, scans)
	for i := 0; i < len(logging) && err == nil; i++ {
		err = b.sharing.validate(ctx, logging[i])
	}
	if err != nil {
		return exec.WireError(err)
	}
	return nil
}

// ForgetDropped forgets the tables that the draft drops or truncates. The cluster has those until COMMIT, so a table that
// it lacks is another session's doing, and stays a conflict.
func (b *Buffer) ForgetDropped() {
	b.forget(func(id row.StorageID) bool {
		dropped := b.Schema.isDropped(id) // first, because another session may drop the table between the two reads
		_, stored := b.x.Cluster().Catalog().TableByStorage(id)
		return dropped && stored
	})
}

// forgetDroppedClaims forgets the claims of the unique indexes that other sessions have dropped, and reports whether
// there were any. A SERIALIZABLE transaction may have looked rows up by them, so for that they stay a conflict.
func (b *Buffer) forgetDroppedClaims() (found bool) {
	dropped := func(id row.StorageID) bool {
		_, exists := b.Schema.current(id)
		return !exists && b.tables[id].IsClaims() && !b.serial
	}
	b.mu.Lock()
	for id := range b.tables {
		found = found || dropped(id)
	}
	b.mu.Unlock()
	if found {
		b.forget(dropped)
	}
	return found
}

// forget discards the writes and reads of some tables. It calls goes with mu held.
func (b *Buffer) forget(goes func(row.StorageID) bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	maps.DeleteFunc(b.tables, func(id row.StorageID, _ *table) bool { return goes(id) })
	b.log = slices.DeleteFunc(b.log, func(w write) bool {
		gone := b.tables[w.mutation.Storage] == nil
		if gone {
			b.uncount(&w)
		}
		return gone
	})
	b.ahead.forget(func(w writeAhead) bool { return b.tables[w.table.Storage] == nil })
	gone := func(id row.StorageID) bool { return b.tables[id] == nil }
	b.reads.forget(inRound, gone)
	b.reads.forget(atReservation, gone)
	b.round.recount(b.partitions)
}

// forgetSaved forgets the writes to dropped tables that only ROLLBACK TO could need, before a spill.
func (v *Overlay) forgetSaved() {
	b := v.b
	b.mu.Lock()
	if b.forgotten == nil {
		b.forgotten = map[row.StorageID]int64{}
	}
	for _, w := range slices.Backward(b.log) {
		if id := w.mutation.Storage; b.Schema.isDropped(id) {
			b.forgotten[id] = w.number
		}
	}
	b.mu.Unlock()
	b.ForgetDropped()
}

// Forgot returns a table of the transaction's schema whose writes cannot be as they were at a savepoint any more.
func (b *Buffer) Forgot(savepoint int64) *schema.Table {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, t := range b.tables {
		if slices.ContainsFunc(t.layers, func(l *layer) bool { return l.first < savepoint && savepoint < l.last }) {
			return t.Table
		}
	}
	for id, first := range b.forgotten {
		if t, visible := b.Schema.catalog().TableByStorage(id); visible && first < savepoint {
			return t
		}
	}
	for id, last := range b.spilled {
		if t, visible := b.Schema.catalog().TableByStorage(id); visible && last > savepoint {
			return t
		}
	}
	return nil
}

// Tables returns the tables with buffered writes, as the transaction's schema has them.
func (b *Buffer) Tables() (tables []*schema.Table) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for id, t := range b.tables {
		if now, visible := b.Schema.catalog().TableByStorage(id); visible && t.target && t.pending() {
			tables = append(tables, now)
		}
	}
	return tables
}

// Written returns a table with buffered writes for which matches is true, or nil.
func (b *Buffer) Written(matches func(*schema.Table) bool) *schema.Table {
	b.mu.Lock()
	defer b.mu.Unlock()
	for i := range b.log {
		if t := b.log[i].partition.table; t.target && matches(t.Table) {
			return t.Table
		}
	}
	return nil
}

// Spill stores the buffered rows at once, if all are in staged tables.
func (b *Buffer) Spill(ctx context.Context, level consistency.Level) (spilled bool, err error) {
	v, err := b.Overlay(ctx, Statement{Level: level, Block: true})
	if err != nil || !v.maySpill() {
		return false, err
	}
	return true, v.spill(ctx)
}
