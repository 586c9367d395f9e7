package transaction

import (
	"bytes"
	"slices"
	"sync"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Plain tables commit by a logged batch, which validates nothing, or by a lightweight transaction, which has one
// partition. So a transaction whose writes depend on what it has read there must stay in one partition. This file
// refuses the first write that would not.

// maxQueriedBytes bounds the pages that a transaction keeps of one plain table. More count as a scan, and so do
// those that memory has no room for.
const maxQueriedBytes = MaxBytes

// queriedTable is what the client has read of a plain table.
type queriedTable struct {
	several bool // the reads are not all of one partition, and are not kept
	key     []byte
	pages   map[string]queriedPage // the first one of each window, because a later query may show other columns
	bytes   int
	pinned  bool // COMMIT validates all pages
}

func (t *queriedTable) giveUp() { *t = queriedTable{several: true} }

type queriedPage struct {
	request coordinator.ReadRequest
	page    []byte
}

// plainQueries has the reads of plain tables that matter only if the transaction goes on to write their table. No
// savepoint ends them, because the client has seen their rows. It is safe for concurrent use, and its mutex comes
// before the buffer's.
type plainQueries struct {
	b *Buffer

	mu     sync.Mutex
	tables map[row.StorageID]*queriedTable
}

// table REQUIRES: mu is held.
func (q *plainQueries) table(t *schema.Table) *queriedTable {
	if q.tables == nil {
		q.tables = map[row.StorageID]*queriedTable{}
	}
	if q.tables[t.Storage] == nil {
		q.tables[t.Storage] = &queriedTable{}
	}
	return q.tables[t.Storage]
}

// NoteScan records a read of a plain table that COMMIT cannot validate.
func (b *Buffer) NoteScan(t *schema.Table) {
	q := &b.queries
	q.mu.Lock()
	defer q.mu.Unlock()
	q.table(t).giveUp()
}

// Queried reports whether the client has read a plain table.
func (b *Buffer) Queried(t *schema.Table) bool {
	q := &b.queries
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.tables[t.Storage] != nil
}

// note records a stored page, of which it keeps a copy.
func (q *plainQueries) note(r *coordinator.ReadRequest, page []byte) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	known := q.table(r.Table)
	if known.several || r.Spec.Key == nil || known.key != nil && !bytes.Equal(known.key, r.Spec.Key) {
		known.giveUp()
		return nil
	}
	stop, err := stopOf(page)
	if err != nil {
		return err
	}
	name := string(windowOf(&r.Spec, r.Spec.Key, stop).key())
	if _, had := known.pages[name]; had {
		return nil
	}
	more := len(page) + entryBytes + 2*len(name)
	known.bytes += more
	if known.bytes > maxQueriedBytes || q.b.Charge(more) != nil {
		known.giveUp()
		return nil
	}
	if known.pages == nil {
		known.key, known.pages = slices.Clone(r.Spec.Key), map[string]queriedPage{}
	}
	known.pages[name], known.pinned = queriedPage{r.Clone(), slices.Clone(page)}, false
	return nil
}

// pin comes before a write to a table. It has COMMIT validate what the client has read of that table.
func (q *plainQueries) pin(t *schema.Table) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	known := q.tables[t.Storage]
	switch {
	case known == nil || known.pinned:
		return nil
	case known.several:
		return errReadAndWritten(t)
	}
	for _, read := range known.pages {
		if err := q.b.noteRead(&read.request, read.page, changed); err != nil {
			return err
		}
	}
	known.pinned = true
	return nil
}

// unpin follows a rollback to a savepoint, which may have ended the validation of the pages.
func (q *plainQueries) unpin() {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, known := range q.tables {
		known.pinned = false
	}
}

// watches reports whether the statement's reads of a table are recorded in plainQueries.
func (v *Overlay) watches(t *schema.Table) bool { return slices.Contains(v.s.Watches, t.Storage) }

// add buffers the writes of one request, all or none.
func (v *Overlay) add(writes []coordinator.Write) error {
	for i := range writes {
		if t := writes[i].Table; !t.Transactional() && (v.s.Block || v.s.Informed) && !v.s.AddsRows {
			if err := v.b.queries.pin(t); err != nil {
				return err
			}
		}
	}
	if err := v.b.add(writes, v.mayGrow()); err != nil {
		return err
	}
	return v.b.CheckAtomic()
}

// mayLockPlain reports whether a transaction that outgrows a logged batch can become large, which locks its plain tables.
// A block cannot: its client could keep CQL's writers out for as long as it likes.
func (v *Overlay) mayLockPlain() bool {
	if v.s.Block || len(v.s.Writes) == 0 || v.s.Writes[0].Transactional() {
		return false
	}
	return !slices.ContainsFunc(v.s.Writes, lacksLayers) && v.b.Written(lacksLayers) == nil
}

// lacksLayers reports whether a plain table has a kind of rows that layers cannot keep.
func lacksLayers(t *schema.Table) bool { return t.IsCounter() || t.Series != nil || t.IsLog() }

// CheckAtomic fails if the transaction writes plain tables, and COMMIT could not validate its reads in the same step.
// The caller must then roll the running statement back.
func (b *Buffer) CheckAtomic() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.log) == 0 || b.log[0].partition.table.Transactional() || len(b.reads.pinned) == 0 {
		return nil
	}
	for _, r := range b.reads.pinned {
		if r.partition.table.Transactional() {
			return errLockedAndPlain(b.log[0].partition.table.Table)
		}
	}
	read := b.reads.pinned[0].partition.table.Table
	if len(b.round.pinned) > 1 {
		return errReadAndWritten(read)
	}
	if d := b.Schema.draft.Load(); d != nil && d.Pending() { // the row that commits the draft is a further partition
		return unsupported("table %s is not transactional, so a transaction that reads and then writes it cannot also "+
			"change the schema. Use two transactions, or %s", read.FullName(), makeTransactional(read))
	}
	return nil
}

func errReadAndWritten(t *schema.Table) error {
	return unsupported("table %s is not transactional, so a transaction that reads and then writes it must stay in one "+
		"partition, or it could lose another client's update. COMMIT between the read and the write, send each statement "+
		"by itself with autocommit, or %s", t.FullName(), makeTransactional(t))
}

func errLockedAndPlain(t *schema.Table) error {
	return unsupported("a transaction that uses FOR UPDATE cannot write %s, which is not transactional. Use two "+
		"transactions, or %s", t.FullName(), makeTransactional(t))
}

// makeTransactional is the advice that ends the refusals of a plain table.
func makeTransactional(t *schema.Table) string {
	if t.Supports(schema.TraitTransactional) != nil {
		return "keep these rows in a transactional table"
	}
	return "first run ALTER TABLE " + t.QuotedName() + " WITH transactional_mode = 'mixed_reads'"
}
