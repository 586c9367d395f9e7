// Package transaction keeps the state of a SQL transaction between its statements: the writes that wait for COMMIT,
// digests of what was read, and its snapshot.
// Statements run on an Overlay, which looks like the cluster with the transaction's writes applied. DESIGN.md has the rules.
//
// It may import query/transaction/draft, query/cql, query/wire, query/postgres and lower layers. Start reading at Buffer, then
// readset.go, overlay.go, write.go and commit.go.
package transaction

import (
	"encoding/binary"
	"errors"
	"hash/maphash"
	"slices"
	"sort"
	"sync"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/locks"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/transaction/draft"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/limits"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// A write beyond MaxRoundPartitions or MaxRoundRows makes a transaction large: see layers.go. A statement that cannot make
// its transaction large may go on to the limits of a round.
var (
	MaxRoundPartitions = sizes.Vary("transaction.MaxRoundPartitions", roundPartitionLimit, 2)
	MaxRoundRows       = sizes.Vary("transaction.MaxRoundRows", roundRowLimit, 4)
)

// Limits of a transaction.
const (
	// roundPartitionLimit and roundRowLimit bound what it writes to its statements' tables in one Paxos round.
	roundPartitionLimit, roundRowLimit = 4096, 32768
	// MaxBatchPartitions bounds the partitions that it writes in other tables.
	MaxBatchPartitions = limits.Items
	// MaxBytes bounds the writes of that round, and also the rows that it has to validate.
	MaxBytes = message.MaxTransactionBytes
	// MaxScannedRows bounds the rows of the scans that COMMIT repeats one by one.
	MaxScannedRows = 10_000
)

// entryBytes is the memory of a partition, row or read beside its keys and values.
const entryBytes = 256

// Buffer is one transaction. Its overlays are safe for concurrent use. Its own methods belong to the connection, which
// calls them while no statement of the transaction writes.
//
// Invariants:
//  1. Writes are numbered in their order. A savepoint, and the snapshot of a statement, is such a number.
//  2. All buffered writes are to transactional tables, or none is.
//  3. A write that was decided from a row has pinned its read of that row.
type Buffer struct {
	Host
	x       *exec.Executor
	retried bool // an earlier attempt has had a conflict

	// These parts need no lock of the Buffer, and take none.
	Schema      Schema
	snapshot    snapshot
	validator   validator
	obligations obligations
	families    families
	ahead       writesAhead
	queries     plainQueries

	// gate is held shared by each write, and exclusively by those that look beyond their row, and to empty the buffer.
	gate        gate
	failedSpill error // guarded by gate. It is final, because its outcome may be unknown
	failedFlush error // likewise

	mu     sync.Mutex
	closed bool
	writeSet
	reads   readSet
	round   round
	sharing sharing

	keptBytes  int                     // see keptRow
	forgotten  map[row.StorageID]int64 // the number of each table's first write that forgetSaved has discarded
	spilled    map[row.StorageID]int64 // the number of each table's last write that a spill has stored
	serial     bool                    // a statement was SERIALIZABLE
	validates  bool                    // COMMIT validates even if nothing is written
	unordered  bool                    // a writing statement may have missed a row, so COMMIT validates likewise: see order.go
	keyShared  bool                    // COMMIT validates the keys of rows under FOR KEY SHARE, even if nothing is written
	forUpdate  bool                    // a row was selected FOR UPDATE
	unbuffered bool                    // a statement has written past the buffer

	large []*schema.Table // those that it writes, if it is large
}

// writeSet is the buffered writes, and the tables and partitions that they and the pinned reads are in. It does no I/O.
// The Buffer's mutex guards all but memory.
type writeSet struct {
	memory *budget.Account // of the whole transaction
	tables map[row.StorageID]*table
	log    []write
	last   int64   // the number of the last write
	bytes  int     // of log
	rows   int     // likewise
	marks  []int64 // of the savepoints and cursors that are in use, ascending
}

// Host is the session that runs a transaction.
type Host struct {
	Locks *locks.Owner // nil: the transaction takes no locks
	// Draft begins the transaction's draft unless it has one, and passes it to Schema.UseDraft.
	Draft func() *draft.Draft
}

// table is what the transaction has done with one table.
type table struct {
	*schema.Table
	partitions tree[partition]
	indexes    map[row.StorageID]*ownIndex
	writes     int            // in writeSet.log
	target     bool           // a statement may write its rows: it is not the hidden table of a constraint
	referredBy []*schema.Link // that others had added when it was first written
	layered                   // of a large transaction
}

// pending reports whether writes to the table wait for COMMIT.
func (t *table) pending() bool { return t.writes > 0 || len(t.layers) > 0 }

// isPinned is false for a table that only plain queries have read.
func (t *table) isPinned() bool {
	for p := range t.partitions.all {
		if p.pinnedBy != 0 || len(p.locks) > 0 {
			return true
		}
	}
	return t.target
}

type partition struct {
	table *table
	treeKey
	headers history
	rows    tree[ownRow]     // by clustering key
	reads   tree[pinnedRead] // by name
	locks   map[rowLock]bool
	// pinnedBy is the number of the next write when the partition was pinned; 0: it is not.
	pinnedBy   int64
	isTarget   bool     // it counts in round.targets while it is pinned
	run        *run     // the last one of a flush that has it
	includedIn *outcome // the last outcome that has its writes
}

// numbered is an element of a list that is in the order of the writes.
type numbered interface{ at() int64 }

func (w write) at() int64      { return w.number }
func (p *partition) at() int64 { return p.pinnedBy }
func (r keyRead) at() int64    { return r.number }
func (s scan) at() int64       { return s.number }
func (f fence) at() int64      { return f.number }

// firstAfter returns where the elements after a savepoint begin.
func firstAfter[T numbered](list []T, mark int64) int {
	return sort.Search(len(list), func(i int) bool { return list[i].at() > mark })
}

// cutAfter removes the elements after a savepoint.
func cutAfter[T numbered](list []T, mark int64) []T {
	return slices.Delete(list, firstAfter(list, mark), len(list))
}

type write struct {
	number    int64
	partition *partition
	mutation  row.Mutation
	planned   *schema.Table // the version that it was built for
}

// stampOf orders the buffered writes among themselves. Deletions are one below.
func stampOf(number int64) int64 { return 2 * number }

// New returns an empty transaction, which the caller must close.
func New(x *exec.Executor, memory *budget.Pool, host Host) *Buffer {
	b := &Buffer{
		Host: host, snapshot: snapshot{turn: newGate()},
		x: x, gate: newGate(), Schema: Schema{x: x},
		writeSet: writeSet{memory: memory.Open(), tables: map[row.StorageID]*table{}},
	}
	b.sharing.b, b.queries.b = b, b
	b.reads.memory, b.reads.pool = b.memory, memory
	b.validator = validator{cluster: x.Cluster(), seed: maphash.MakeSeed(), began: x.Cluster().Seconds(), snapshot: &b.snapshot}
	return b
}

// Again returns an empty transaction for the next attempt.
func (b *Buffer) Again(memory *budget.Pool) *Buffer {
	next := New(b.x, memory, b.Host)
	next.Schema.UseDraft(b.Schema.draft.Load())
	next.retried = true
	next.sharing.ended = b.sharing.ended || b.sharing.overtaken
	return next
}

// Close ends the transaction. A cursor that outlives it still sees its writes.
func (b *Buffer) Close() {
	b.snapshot.release()
	b.mu.Lock()
	b.closed = true
	b.memory.Close()
	b.mu.Unlock()
	b.forgetSelected()
}

func (b *Buffer) isClosed() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.closed
}

// lastWrite returns the number of the last write.
func (b *Buffer) lastWrite() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.last
}

// Pending reports whether writes wait for COMMIT.
func (b *Buffer) Pending() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.log)+len(b.large) > 0
}

// PendingIn reports whether writes to a table wait for COMMIT.
func (b *Buffer) PendingIn(t *schema.Table) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.tables[t.Storage] != nil && b.tables[t.Storage].pending()
}

// Unbuffered reports whether a statement may have written past the buffer, and so must not run again.
func (b *Buffer) Unbuffered() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.unbuffered
}

// Mark returns a savepoint. The caller passes it to Unmark once nothing needs the writes as they are now.
func (b *Buffer) Mark() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.last++ // reads before and after the savepoint differ in pinnedBy
	b.marks = append(b.marks, b.last)
	return b.last
}

// Unmark ends the use of a savepoint.
func (b *Buffer) Unmark(mark int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if i, found := slices.BinarySearch(b.marks, mark); found {
		b.marks = slices.Delete(b.marks, i, i+1)
	}
}

// RollBackTo discards the writes after a savepoint. What was read since stays, because the client has seen it, but
// only SERIALIZABLE still has to validate it.
func (b *Buffer) RollBackTo(mark int64) {
	b.queries.unpin()
	b.mu.Lock()
	defer b.mu.Unlock()
	b.dropWritesAfter(mark)
	b.dropLayers(mark)
	b.ahead.forget(func(w writeAhead) bool { return w.number > mark })
	b.obligations.rollBackTo(mark)
	b.families.rollBackTo(mark)
	b.reads.rollBackTo(mark, b.serial)
	b.round.rollBackTo(mark, b.serial)
}

// partitions visits all partitions. REQUIRES: mu is held.
func (ws *writeSet) partitions(yield func(*partition) bool) {
	for _, t := range ws.tables {
		for p := range t.partitions.all {
			if !yield(p) {
				return
			}
		}
	}
}

func (ws *writeSet) dropWritesAfter(mark int64) {
	for _, w := range slices.Backward(ws.log[firstAfter(ws.log, mark):]) {
		p := w.partition
		if w.mutation.Header != nil {
			p.headers = p.headers[:len(p.headers)-1]
		}
		for _, e := range w.mutation.Rows {
			r := p.row(e.Clustering)
			if r.writes = r.writes[:len(r.writes)-1]; len(r.writes) == 0 {
				r.writes = nil // an index may still have the row
				p.rows.remove(treeKey{key: e.Clustering})
			}
		}
		ws.uncount(&w)
	}
	ws.log = cutAfter(ws.log, mark)
}

// uncount frees the room of a write that leaves the log. REQUIRES: mu is held.
func (ws *writeSet) uncount(w *write) {
	w.partition.table.writes--
	ws.bytes, ws.rows = ws.bytes-committedSize(&w.mutation), ws.rows-len(w.mutation.Rows)
	ws.memory.Release(cost(&w.mutation))
}

func treeKeyOf(spec *storeapi.ReadSpec) treeKey { return treeKey{spec.Token, spec.Key} }

// find returns nil for a partition that the transaction has not touched. REQUIRES: mu is held.
func (ws *writeSet) find(id row.StorageID, at treeKey) *partition {
	if t := ws.tables[id]; t != nil {
		return t.partitions.get(at)
	}
	return nil
}

func (ws *writeSet) tableOf(t *schema.Table) *table {
	if ws.tables[t.Storage] == nil {
		ws.tables[t.Storage] = &table{Table: t}
	}
	return ws.tables[t.Storage]
}

// touch returns a partition, and adds it if it is new. REQUIRES: mu is held.
func (ws *writeSet) touch(t *schema.Table, at treeKey) (*partition, error) {
	if p := ws.find(t.Storage, at); p != nil {
		return p, nil
	}
	if err := charge(ws.memory, entryBytes+2*len(at.key)); err != nil {
		return nil, err
	}
	p := &partition{table: ws.tableOf(t), treeKey: treeKey{at.token, slices.Clone(at.key)}}
	p.table.partitions.put(p.treeKey, p)
	return p, nil
}

// withRoom gives a new list a capacity that suffices for a small transaction.
func withRoom[T any](list []T, room int) []T {
	if list == nil {
		return make([]T, 0, room)
	}
	return list
}

// Charge reserves memory until the transaction ends.
func (b *Buffer) Charge(bytes int) error { return charge(b.memory, bytes) }

func charge(a *budget.Account, bytes int) error { return plan.MemoryError(a.Charge(int64(bytes))) }

// cost covers a mutation, and the copies that COMMIT makes of it.
func cost(m *row.Mutation) int64 { return int64(3*m.Size() + entryBytes*(1+len(m.Rows))) }

// committedSize allows for the timestamps of COMMIT, which are longer than those of stampOf.
func committedSize(m *row.Mutation) int { return m.Size() + binary.MaxVarintLen64*(1+len(m.Rows)) }

// add buffers the writes of one request, all or none. mayGrow says that an overflow makes the transaction large.
func (b *Buffer) add(writes []coordinator.Write, mayGrow bool) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	before := b.last
	for i := range writes {
		if err := b.addOne(&writes[i]); err != nil {
			b.dropWritesAfter(before)
			return err
		}
	}
	if mayGrow && b.large == nil && (b.round.targets > MaxRoundPartitions || b.rows > MaxRoundRows) {
		b.dropWritesAfter(before)
		return overflow("write at most %d partitions and %d rows", MaxRoundPartitions, MaxRoundRows)
	}
	return nil
}

func (b *Buffer) addOne(w *coordinator.Write) error {
	m, err := exec.Restamp(&w.Mutation, stampOf(b.last+1))
	if err != nil {
		return err
	}
	size := committedSize(&m)
	p, err := b.touch(w.Table, treeKey{m.Token, m.Key})
	if err == nil && b.large == nil {
		err = b.fit(p, size, len(m.Rows))
	}
	if err == nil {
		err = b.Charge(int(cost(&m)))
	}
	if err != nil {
		return err
	}
	b.last++
	if m.Key = p.key; m.Header != nil {
		p.headers = p.headers.with(b.last, m.Header, row.MergeHeaders)
	}
	for i, e := range m.Rows {
		r := p.row(e.Clustering)
		if r == nil {
			r = &ownRow{partition: p, clustering: append([]byte{}, e.Clustering...)}
			p.rows.put(treeKey{key: r.clustering}, r)
		}
		m.Rows[i].Clustering, r.writes = r.clustering, r.writes.with(b.last, e.Fragment, row.Merge)
	}
	p.table.writes++
	b.rows += len(m.Rows)
	b.log, b.bytes = append(withRoom(b.log, 2), write{b.last, p, m, w.Table}), b.bytes+size
	return nil
}

// fit pins a partition, and fails unless COMMIT has room for one more write to it. REQUIRES: mu is held.
func (b *Buffer) fit(p *partition, size, rows int) error {
	most, byPaxos := MaxBytes, p.table.Transactional()
	if !byPaxos {
		most = min(most, int(b.x.Guardrails().BatchSizeFail))
	}
	if b.bytes+size > most {
		return overflow("write at most %d bytes", most)
	}
	if byPaxos && b.rows+rows > roundRowLimit {
		return overflow("write at most %d rows", roundRowLimit)
	}
	err := b.round.pin(p, b.last+1, b.bytes)
	if err == nil && byPaxos && !b.round.fits(b.bytes+size, 0, 0) {
		return tooManyBytes()
	}
	return err
}

// CheckSchema fails if another session has changed a table that the transaction depends on.
func (b *Buffer) CheckSchema() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.checkSchema()
}

func (b *Buffer) checkSchema() error {
	for id, t := range b.tables {
		now, exists := b.Schema.current(id)
		switch {
		case !exists && t.IsClaims() && !b.serial: // see forgetDroppedClaims
		case !exists && (t.pending() || (b.validates || b.keyShared) && (b.serial || t.isPinned()) || b.serial && len(b.log) > 0):
			return conflict("table %s was dropped or truncated", t.FullName())
		case exists && t.pending() && t.target && (!b.Schema.writtenAlike(t.Table, now) || b.Schema.hasNewChild(t)),
			exists && len(t.layers) > 0 && !b.Schema.isCopying(now) && view.CheckPlanned(t.Table, now, nil) != nil:
			return conflict("table %s was altered", t.FullName())
		}
	}
	for i := range b.log {
		w := &b.log[i]
		now, exists := b.Schema.current(w.mutation.Storage)
		if exists && !b.Schema.isCopying(now) && view.CheckPlanned(w.planned, now, &w.mutation) != nil {
			return conflict("table %s was altered", w.partition.table.FullName())
		}
	}
	return nil
}

const (
	serializationFailure = "40001"
	unknownOutcome       = "40003"
	wayOut               = "commit in smaller transactions, or load the rows by a COPY or an INSERT that is sent by " +
		"itself, with autocommit, which has no such limit"
)

func conflict(format string, args ...any) error {
	return wire.Errorf(wire.CodeInvalid, "could not serialize access: "+format+" while the transaction ran. "+
		"Nothing was written; run the transaction again", args...).WithState(serializationFailure)
}

// IsConflict reports whether an error says that the transaction has written nothing, and may succeed if it runs again.
func IsConflict(err error) bool { return sqlstate.Of(err) == serializationFailure }

// overflowError is that of a limit which layers or a spill lift.
type overflowError struct{ error }

func (e overflowError) Unwrap() error { return e.error }

func overflow(limit string, args ...any) error {
	e := wire.Errorf(wire.CodeInvalid, "a transaction may "+limit+": "+wayOut, args...)
	return overflowError{e.WithState(sqlstate.ProgramLimitExceeded)}
}

func isOverflow(err error) bool { return err != nil && errors.As(err, new(overflowError)) }

// leftBehind is the error of a bug that would lose a buffered write.
func leftBehind(t *table) error {
	return wire.Errorf(wire.CodeInvalid, "internal error: a write to table %s would be lost, so the transaction cannot "+
		"commit. Nothing was written; please report this bug", t.FullName()).WithState(sqlstate.InternalError)
}

func unsupported(format string, args ...any) error {
	return wire.Errorf(wire.CodeInvalid, format, args...).WithState(sqlstate.FeatureNotSupported)
}
