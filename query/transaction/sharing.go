package transaction

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// A large transaction either owns a table that it writes, by a lock in the catalog, or shares it with other writers. In
// a shared table it locks rows and logs its reads, and COMMIT validates them while the layers reserve their rows.
// DESIGN.md has the protocol.

// MaxSharedRows is how many rows a large transaction writes before it locks its tables. Only tests change it.
var MaxSharedRows = MaxLockedRows

// sharing is the part of a Buffer that decides which tables it shares. The Buffer's mutex guards it.
type sharing struct {
	b *Buffer

	shared, owned []*schema.Table // together they are Buffer.large
	rows          int             // that it has flushed for shared tables
	postponed     int             // it does not try again to lock the shared tables before rows exceeds this
	ended         bool            // it locks all tables from now on
	overtaken     bool            // another writer has got past its row locks, so its next attempt locks the tables
}

// shares reports whether a large transaction has to validate its reads of a table, which may be a hidden one.
// REQUIRES: mu is held.
func (s *sharing) shares(t *table) bool {
	if len(s.shared) == 0 || t.owned {
		return false
	}
	t.owned = slices.ContainsFunc(s.owned, func(owner *schema.Table) bool {
		now, exists := s.b.Schema.current(owner.Storage)
		return owner.Storage == t.Storage || exists && slices.Contains(now.ConstraintStorages(), t.Storage)
	})
	return !t.owned
}

// owns reports whether the transaction is large, and nobody else can write a table that it writes.
func (s *sharing) owns(t *schema.Table) bool {
	s.b.mu.Lock()
	defer s.b.mu.Unlock()
	return s.b.large != nil && !s.shares(s.b.tableOf(t))
}

// outgrown reports whether sharing would cost too much, with some rows that are about to be written.
// REQUIRES: mu is held.
func (s *sharing) outgrown(coming int) bool {
	reads := &s.b.reads
	short := int64(reads.loggedBytes) > s.b.memory.Limit()/2 || reads.loggedBytes > minReadBytes && reads.pool.Crowded()
	return s.rows >= s.postponed && (short || s.rows+coming > MaxSharedRows)
}

// isDue reports whether the transaction should lock a table that it shares. REQUIRES: mu is held.
func (s *sharing) isDue() bool {
	return len(s.shared) > 0 && (s.outgrown(0) || slices.ContainsFunc(s.shared, s.b.Schema.IsPrivate))
}

// isExposed reports whether the transaction should lock a table because its reads are likely to change despite its row
// locks, which would fail COMMIT. REQUIRES: mu is held.
func (s *sharing) isExposed(t *schema.Table) bool {
	return s.rows >= s.postponed &&
		(s.b.tableOf(t).ranges || len(t.Statics) > 0 || t.Options.DefaultTTL > 0 || s.b.Schema.draft.Load().WasOvertaken(t))
}

// noteRange comes before the deletion of a range of rows. It has a large transaction lock the table first.
func (v *Overlay) noteRange(t *schema.Table) error {
	b := v.b
	b.mu.Lock()
	defer b.mu.Unlock()
	known := b.tableOf(t)
	if !known.target || len(t.Clustering) == 0 {
		return nil
	}
	if known.ranges = true; b.large != nil && b.sharing.isExposed(t) && v.mayGrow() {
		return overflow("delete a range of rows in a table that it has locked")
	}
	return nil
}

// enlist shares or locks the tables that a large transaction begins to write, and locks the shared ones if that is due.
// A SERIALIZABLE transaction shares none, because any other writer would change what it has scanned.
// REQUIRES: the gate is held exclusively.
func (v *Overlay) enlist(tables []*schema.Table, coming int) error {
	b, s := v.b, &v.b.sharing
	if tables != nil {
		b.Draft()
	}
	mustOwn := func(t *schema.Table) bool {
		return s.ended || b.serial || b.Locks == nil || t.MayGetPlainWrites() || b.Schema.IsPrivate(t)
	}
	b.mu.Lock()
	outgrown := s.outgrown(coming)
	var required, optional, wanted []*schema.Table
	for _, t := range slices.Concat(s.shared, tables) {
		if mustOwn(t) {
			required = append(required, t)
		} else if optional = append(optional, t); outgrown || s.isExposed(t) {
			wanted = append(wanted, t)
		}
	}
	err := s.share(b.unlisted(optional))
	b.mu.Unlock()
	if err == nil && required != nil {
		err = v.lockTables(required)
	}
	if err != nil || wanted == nil {
		return err
	}
	err = v.lockTables(wanted)
	b.mu.Lock()
	defer b.mu.Unlock()
	if s.ended = outgrown && err == nil; sqlstate.Of(err) == sqlstate.DeadlockDetected { // a writer waits for one of its rows
		s.postponed, err = 2*s.rows+MaxSharedRows, nil
	}
	return err
}

// share begins to share some tables. The pinned reads move to the logs, except for those of rows that a query has locked,
// which a round still validates and marks. REQUIRES: mu is held.
func (s *sharing) share(tables []*schema.Table) error {
	if tables == nil {
		return nil
	}
	b := s.b
	s.shared, b.large = append(s.shared, tables...), append(b.large, tables...)
	leaves := func(p *partition) bool { return p.table.Transactional() && s.shares(p.table) && len(p.locks) == 0 }
	err := b.reads.moveToLogs(func(r *pinnedRead) bool { return leaves(r.partition) && r.columns == nil })
	for p := range b.partitions {
		if leaves(p) && p.reads.len() == 0 {
			p.pinnedBy = 0
		}
	}
	b.round.recount(b.partitions)
	return err
}

// own records that the transaction has locked some tables, and validates their logged reads for the last time.
func (s *sharing) own(ctx context.Context, tables []*schema.Table) error {
	b := s.b
	for _, t := range s.logging() {
		if b.Schema.IsPrivate(t.Table) {
			if err := s.validate(ctx, t); err != nil {
				return err
			}
		}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	s.owned, b.large = append(s.owned, tables...), append(b.large, b.unlisted(tables)...)
	s.shared = slices.DeleteFunc(s.shared, func(t *schema.Table) bool {
		return slices.ContainsFunc(tables, func(locked *schema.Table) bool { return locked.Storage == t.Storage })
	})
	b.reads.forget(atReservation, func(id row.StorageID) bool {
		t := b.tables[id]
		return t != nil && !s.shares(t) && b.Schema.IsPrivate(t.Table)
	})
	return nil
}

// logging returns the tables that have logged reads, or are shared and have layers.
func (s *sharing) logging() (tables []*table) {
	s.b.mu.Lock()
	defer s.b.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(s.b.tables)) {
		if t := s.b.tables[id]; len(s.b.reads.get(atReservation, id).log) > 0 || len(t.layers) > 0 && s.shares(t) {
			tables = append(tables, t)
		}
	}
	return tables
}

// validate fails if a logged read of a table no longer holds. REQUIRES: no statement writes.
func (s *sharing) validate(ctx context.Context, t *table) error {
	if _, exists := s.b.x.Cluster().Catalog().TableByStorage(t.Storage); !exists {
		return conflict("table %s was dropped or truncated", t.FullName())
	}
	s.b.mu.Lock()
	reads := s.b.reads.get(atReservation, t.Storage).log
	s.b.mu.Unlock()
	err := s.b.validator.validateLog(ctx, t.Table, reads)
	if IsConflict(err) {
		s.overtaken = true
		s.b.Locks.Service().NoteConflict(t.Storage)
		s.b.Schema.draft.Load().NoteOvertaken(t.Storage)
	}
	return err
}

var rowsReserved, rowsValidated = fault.New("transaction/rows-reserved"), fault.New("transaction/rows-validated")

// reserve reserves the rows that the transaction has written to shared tables, and then validates its reads of them.
// REQUIRES: the buffer is empty.
func (s *sharing) reserve(ctx context.Context) error {
	list, tables := s.logging(), s.holdingSnapshots()
	if list == nil && tables == nil {
		return nil
	}
	var layers []schema.Layer
	for _, t := range list {
		tables = append(tables, t.Table)
		for _, l := range t.layers {
			layers = append(layers, schema.Layer{From: l.Storage, To: t.Storage})
		}
	}
	if err := s.b.Schema.draft.Load().Reserve(ctx, tables, layers); err != nil {
		return err
	}
	if err := cmp.Or(rowsReserved.Hit(), s.b.CheckSchema()); err != nil {
		return err
	}
	for _, t := range list {
		if err := s.validate(ctx, t); err != nil {
			return err
		}
	}
	return rowsValidated.Hit()
}

// holdingSnapshots returns the locked tables of a SERIALIZABLE transaction. Reserving them has the snapshots of other
// transactions wait until it ends. Otherwise one could have a write that is ordered after its validation, and lack its rows.
func (s *sharing) holdingSnapshots() (tables []*schema.Table) {
	b := s.b
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.serial {
		return nil
	}
	for _, t := range b.large {
		if b.x.Cluster().Catalog().LockOf(t.Storage) != "" && b.Schema.IsPrivate(t) && !b.Schema.isDropped(t.Storage) {
			tables = append(tables, t)
		}
	}
	return tables
}

// pastReservation returns a page that a write is decided from. If another transaction is committing those rows although
// this one has locked them, it waits and reads them again. A decision could otherwise rest on a half of that transaction,
// such as the new marker of a deleted parent and the parent's old row.
func (v *Overlay) pastReservation(ctx context.Context, r *coordinator.ReadRequest, page []byte) (_ []byte, err error) {
	for err == nil && r.Spec.Key != nil && v.Catalog().AnyReservation() {
		met := txn.CheckReserved(ctx, v.Catalog(), v.Cluster.Read, r.Table, &r.Spec)
		if met == nil {
			break
		}
		if !txn.AwaitReserved(v.waits, v.Catalog, met, time.Now().Add(cmp.Or(v.s.LockTimeout, txn.SQLPatience))) {
			return nil, cmp.Or(context.Cause(v.waits), met)
		}
		page, err = v.b.validator.fetch(ctx, r)
	}
	return page, err
}
