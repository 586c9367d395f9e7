package exec

import (
	"context"
	"errors"
	"slices"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/locks"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/query/constraints"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// This file has what SQL's transactions and primary keys need of the executor.

// Buffered is the cluster as a statement of a SQL transaction sees it. Its writes wait for COMMIT, and its reads see them.
type Buffered interface {
	Cluster
	constraints.Transaction
	// Private reports whether a table has to be read through this cluster, and not on other nodes or from a cache.
	Private(t *schema.Table) bool
	// Unindexed reports whether it has written so much to a table that each read by an index takes a scan.
	Unindexed(t *schema.Table) bool
	// PreventsLostUpdates reports whether the transaction must not overwrite a change to a row that the statement selects by key.
	PreventsLostUpdates(t *schema.Table) bool
	// NoteSelectedRows comes before such rows are read in another way than by their keys. at is that read's snapshot, or nil.
	NoteSelectedRows(
		ctx context.Context, t *schema.Table, rows []constraints.RowKey, level consistency.Level, at *coordinator.SnapshotRead,
	) error
	// NoteSelectedTable is NoteSelectedRows for too many rows. All rows of the table then count as selected.
	NoteSelectedTable(ctx context.Context, t *schema.Table, at *txn.Snapshot) error
	// KeepsRows reports whether a read by key may return a row as it was when the transaction locked it.
	KeepsRows() bool
	// Peek reads a stored page only to have it cached. It takes no lock, and COMMIT does not validate it.
	Peek(ctx context.Context, read txn.Read) ([]byte, error)
	// Stride is storage.Indexes.Stride for the entries that the transaction's writes add to an index.
	Stride(t *schema.Table, lead storeapi.Lead, reverse bool, skip int) (first, next []byte)
	// TryRow locks the only row that the statement may write, unless that requires a wait. If it succeeds, the statement
	// need not look for the row first: its next Conditional or Transact leaves no lock or read behind unless it writes.
	TryRow(t *schema.Table, token vnodes.Token, key, clustering []byte) bool
	// BeginWrite announces the next write of a statement that has writes inside WITH.
	BeginWrite(plan.Intent)
	// Expect announces how many rows the statement will write at most.
	Expect(rows int) error
	// MayFill reports whether a table that the statement has created can take its rows through Fill.
	MayFill(t *schema.Table) bool
	// Fill stores rows of such a table, without locks or reads. It overwrites the elements of writes.
	Fill(ctx context.Context, writes []coordinator.Write) error
	// EndFill returns once reads find those rows.
	EndFill(ctx context.Context) error
	// MayAddNew reports whether the statement's further rows of a table, which must not exist, can go through AddNew.
	MayAddNew(t *schema.Table) bool
	// AddNew stores those of some rows that are certainly new, and returns the others. Each write has one row. It overwrites
	// the stored ones, with their bytes.
	AddNew(ctx context.Context, writes []coordinator.Write) (doubtful []coordinator.Write, err error)
	// Repeatable reports whether the transaction has one snapshot for all its statements. Reads then see it.
	Repeatable() bool
	// Snapshot returns that snapshot, or nil. The caller retains it if it may outlive the transaction.
	Snapshot(ctx context.Context) (*txn.Snapshot, error)
	// CheckColumn fails if that snapshot is too old for a column.
	CheckColumn(t *schema.Table, name string) error
	// Lock locks rows until the transaction ends. It returns the places of those that SkipLocked has left out.
	Lock(ctx context.Context, r *LockRequest) (skipped []int, err error)
	// Locked returns a cluster for reads by key of rows that Lock has locked. It returns their newest versions.
	// sought is as in RowChange. FOR KEY SHARE prefers the versions at the statement's snapshot, unless that is nil.
	Locked(mode locks.Mode, sought bool, at *coordinator.SnapshotRead) Cluster
}

// LockRequest names rows of one table.
type LockRequest struct {
	Table   *schema.Table
	Rows    []constraints.RowKey
	Mode    locks.Mode // unless Writing
	Writing bool       // the statement writes them, and has not selected them FOR UPDATE
	Policy  locks.Policy
	// KeysOnly says that the statement loads nothing but primary keys, so it has no values that a later UPDATE could save.
	KeysOnly bool
}

// NoSnapshot is the warning of a query that has read the present instead of its snapshot.
const NoSnapshot = "too few replicas answered for a snapshot, so the result may have parts of concurrent transactions"

// Around returns an executor like x on a cluster that wraps its own.
func (x *Executor) Around(c Cluster) *Executor {
	other := &Executor{common: x.common, cluster: c}
	other.guards.Store(x.guards.Load())
	return other
}

// Within returns an executor like x that runs on a transaction's buffer, or x itself for nil.
func (x *Executor) Within(b Buffered) *Executor {
	if b == nil {
		return x
	}
	return x.Around(b)
}

// buffers reports whether writes wait for a COMMIT.
func (x *Executor) buffers() bool {
	b, ok := x.cluster.(Buffered)
	return ok && !b.Direct()
}

// WireError gives an error of the coordinator its code.
func WireError(err error) *wire.Error {
	e, _ := errors.AsType[*wire.Error](ClientError(transactionError(err, splitAdvice)))
	return e
}

// Filling says whether an INSERT is the step of a schema change that fills the table which it has created.
type Filling uint8

const (
	// NotFilling is any other statement.
	NotFilling Filling = iota
	// FillsTable still has to look for duplicate keys.
	FillsTable
	// FillsAndCounts need not, because the schema change counts the table's rows afterwards.
	FillsAndCounts
)

// TryFill has Write store its rows in a table at once if it can, and reports that.
func (w *RowWriter) TryFill(t *schema.Table, how Filling) bool {
	b, ok := w.x.cluster.(Buffered)
	w.fills = ok && (how == FillsAndCounts || how == FillsTable && w.FreshKeys) && b.MayFill(t) &&
		fault.FilledTables.Take()
	return w.fills
}

// insertNew writes rows that must not exist, in a round for each partition. It counts them.
func (w *RowWriter) insertNew(r *request, writes []coordinator.Write) error {
	if len(writes) == 1 || w.x.buffers() {
		return w.insertRows(r, writes)
	}
	var partitions [][]coordinator.Write
	places := map[string]int{}
	for _, write := range writes {
		at, ok := places[string(write.Mutation.Key)]
		if !ok {
			at, partitions = len(partitions), append(partitions, nil)
			places[string(write.Mutation.Key)] = at
		}
		partitions[at] = append(partitions[at], write)
	}
	most := requestRows
	if further := constraints.PartitionsPerRow(w.x.Catalog(), writes[0].Table); further > 0 {
		most = max(1, (message.MaxParticipants-1)/further)
	}
	_, err := txn.InParallel(len(partitions), maxRounds, func(i int) error {
		for rows := range slices.Chunk(partitions[i], most) {
			if err := w.insertRows(r, rows); err != nil {
				return err
			}
		}
		return nil
	})
	return err
}

// insertRows writes rows that must not exist, in one transaction.
func (w *RowWriter) insertRows(r *request, writes []coordinator.Write) error {
	t, count, rows := writes[0].Table, int64(len(writes)), countRows(writes)
	writes, err := txn.MergeWrites(writes)
	if err != nil {
		return err
	}
	if countRows(writes) < rows {
		return constraints.DuplicateKey(t)
	}
	reads := make([]txn.Read, len(writes))
	for i := range writes {
		reads[i] = r.readOf(&writes[i])
	}
	decide := func(pages [][]byte, stamp int64) (stamped []coordinator.Write, err error) {
		stamped = slices.Clone(writes)
		for i := 0; i < len(writes) && err == nil; i++ {
			if err = checkNew(t, &writes[i].Mutation, pages[i], reads[i].Spec.Now); err == nil {
				stamped[i].Mutation, err = Restamp(&writes[i].Mutation, stamp)
			}
		}
		return stamped, err
	}
	err = w.whileOverloaded(func() error { return r.commit(&Txn{Reads: reads, Decide: decide, byKey: true}) })
	switch {
	case err == nil:
		w.written.Add(count)
	case txn.MayHaveWritten(err):
		w.unknown.Add(count)
	default:
		return err
	}
	w.changed.Store(true) // a second attempt would meet these rows
	return err
}

func countRows(writes []coordinator.Write) (n int) {
	for i := range writes {
		n += len(writes[i].Mutation.Rows)
	}
	return n
}

// checkNew fails if a page has one of a mutation's rows.
func checkNew(t *schema.Table, m *row.Mutation, page []byte, now int64) error {
	var reader row.PageReader
	reader.Reset(page)
	if event, err := reader.Next(); err != nil || event == row.PageEnd {
		return err
	}
	found := txn.Contents{Rows: map[string]row.View{}}
	if _, err := found.Add(t, page); err != nil {
		return err
	}
	for _, entry := range m.Rows {
		if v := found.Rows[string(entry.Clustering)]; len(v) > 0 && v.LiveAt(now) {
			return constraints.DuplicateKey(t)
		}
	}
	return nil
}

// lockDeleted locks the rows that a DELETE of partitions or ranges covers.
func (r *request) lockDeleted(w *plan.Write, writes []coordinator.Write) error {
	isRange := func(w coordinator.Write) bool { return w.Mutation.Header != nil && len(w.Table.Clustering) > 0 }
	b, ok := r.x.cluster.(Buffered)
	if !ok || b.Direct() || !b.LocksRows(w.Table) || w.Remove == plan.RemoveNothing || !slices.ContainsFunc(writes, isRange) {
		return nil
	}
	_, err := r.liveRows(w, writes, func(rows []constraints.RowKey) error {
		_, err := b.Lock(r.ctx, &LockRequest{Table: w.Table, Rows: rows, Writing: true})
		return err
	})
	return err
}
