package core

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/buffers"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/limits"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/series"
	"github.com/nodedb/nodedb/vnodes/storage/doubt"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/stripes"
	"github.com/nodedb/nodedb/vnodes/storage/vectors"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// Fault points. beforeCommit is hit between a write's admission and its commit: an error refuses the write. beforeAck is hit between a write's sync and its
// acknowledgement: with an error the caller hears of a failure, though the write is durable.
var (
	beforeCommit = fault.New("storage/before-commit")
	beforeAck    = fault.New("storage/before-ack")
	// beforeVisible is hit while a write has its stripes and claims.
	beforeVisible = fault.New("storage/before-visible")
)

const (
	// maxInFlight bounds the writes that are visible and wait for their sync. Apply waits when there are so many:
	// back-pressure.
	maxInFlight = 1024
	// maxApplyBytes bounds one call of Apply: a batch beyond half a memtable is a flush of its own.
	maxApplyBytes = limits.Apply
)

// maxPooledOps bounds the scratch a write keeps for the next one.
var maxPooledOps = sizes.Vary("core.maxPooledOps", 1024, 2)

// keepBatchBuffer has Pebble reuse the buffer of a batch of a little over 1 MiB, which is what a full burst of writes or
// one large row makes.
var keepBatchBuffer = pebble.WithMaxRetainedSizeBytes(2 << 20)

// pendingSync is a write that is visible, not yet durable; or who waits for those before it.
type pendingSync struct {
	write *write // nil: none
	done  func(error)
}

// write is the scratch of one Apply.
type write struct {
	batch   *pebble.Batch // nil: nothing for the disk
	tables  *TableSet
	stripes stripes.Set
	turn    rowTurn  // that it holds (indexrows.go)
	slots   []uint16 // of the partitions that hold a doubt until the sync (doubt/indoubt.go)
	ended   []uint16 // those of them whose rows the row cache can't follow
	rows    []rowRef // that it can (rowfollow.go)
	follow  follower
	prefix  []byte
	hot     []hotKey
	vectors vectors.Writes
	heads   headWrites
	headers []*Table // those whose first header this batch may carry
	memory  bool     // some mutation is for a memory table
	indexed bool     // some is for a table with indexes
	system  bool     // system entries are among it

	least storeapi.WriteClass // see apply

	chunks      bool                      // some mutation is for a table of chunks
	overwritten []row.StorageID           // those of such tables in which it meets an existing row
	operands    []LargeWrite              // the large rows that are collapsed after the sync
	absent      map[string]*stripes.Watch // the chunks whose keys held nothing when they were looked up
	entered     []uint64                  // its keys in stripes.Claims
}

var writes = sync.Pool{New: func() any { return new(write) }}

func (w *write) release() {
	if max(cap(w.hot), cap(w.slots), cap(w.rows)) <= maxPooledOps {
		*w = write{
			slots: w.slots[:0], ended: w.ended[:0], rows: w.rows[:0], prefix: buffers.Reuse(w.prefix), hot: w.hot[:0],
			headers: w.headers[:0], follow: w.follow, heads: w.heads.emptied(), entered: w.entered,
		}
		writes.Put(w)
	}
}

// Apply writes mutations blindly as one atomic batch and calls done once, when they are visible and as durable as the
// mode promises. It may call done before it returns or from another goroutine; done must not block, nor call Apply, ApplySystem, Read or
// Close: they may wait for the sync waiter, which calls it. The mutations must stay as they are until done.
//
// Errors: ErrClosed, ErrFailStop, ErrCorrupt, ErrDiskFull, ErrDropped, ErrTooLarge. In all of them but ErrFailStop and
// ErrCorrupt nothing was written. Apply waits while maxInFlight writes wait for their sync, and for its turn where
// compactions are behind (pace.go).
func (e *Store) Apply(ms []row.Mutation, done func(error)) {
	e.ApplyWith(ms, nil, done)
}

// ApplyWith is Apply that writes system entries with the mutations: all are there, or nothing is.
func (e *Store) ApplyWith(ms []row.Mutation, pairs []storeapi.Pair, done func(error)) {
	e.apply(storeapi.Growing, ms, nil, pairs, done)
}

// apply is ApplyWith that also takes batches of series tables. Their headers are among the mutations.
// The write has at least the class least.
func (e *Store) apply(least storeapi.WriteClass, ms []row.Mutation, points []series.Batch, pairs []storeapi.Pair, done func(error)) {
	if err := e.Enter(); err != nil {
		done(err)
		return
	}
	w := writes.Get().(*write)
	w.least = least
	err := e.prepare(w, ms, points...)
	if err == nil && len(pairs) > 0 {
		err = e.encodeSystem(w, pairs, storeapi.Decided) // the entries are admitted with their mutations
	}
	if err != nil {
		e.Counts.refused.Add(1)
		w.drop()
		e.Leave()
		done(err)
		return
	}
	e.Pace.Await(w.size())
	if w.chunks {
		e.BlobSets.awaitFlush()
	}
	e.commit(w, ms, done)
}

// size is the bytes of the batch.
func (w *write) size() int {
	if w.batch == nil {
		return 0
	}
	return w.batch.Len() + w.heads.bytes
}

// drop gives up a write that was not committed.
func (w *write) drop() {
	if w.batch != nil {
		_ = w.batch.Close() // of a batch that was never applied: cannot fail
	}
	w.release()
}

// prepare checks the mutations and encodes those for the disk into one batch. It holds no lock and applies nothing,
// so a panic in it only refuses the write.
func (e *Store) prepare(w *write, ms []row.Mutation, points ...series.Batch) (failed error) {
	defer budget.Recover(&failed, "encoding a write")
	if err := e.Reserve().admitWrite(w.least, ms, len(points) > 0); err != nil {
		return err
	}
	w.tables = e.Tables.Load()
	memory, t := 0, (*Table)(nil)
	for i := range ms {
		if t == nil || t.ID != ms[i].Storage {
			var err error
			if t, err = w.tables.Find(ms[i].Storage); err != nil {
				return err
			}
			if t.Memory == nil {
				w.slots = append(w.slots, doubt.TableSlot(t.ID))
			}
		}
		if err := ms[i].CheckSize(); err != nil {
			return fmt.Errorf("%w: %w", storeapi.ErrTooLarge, err)
		}
		if err := e.Statistics.beforeWrite(t, &ms[i]); err != nil {
			return err
		}
		t.SeeRows(&ms[i])
		if t.Memory != nil {
			w.memory = true
			memory += ms[i].Size()
		} else if err := e.encode(w, t, &ms[i]); err != nil {
			return err
		}
		if w.size()+memory > maxApplyBytes {
			return fmt.Errorf("%w: batch of more than %d bytes; send smaller ones", storeapi.ErrTooLarge, maxApplyBytes)
		}
	}
	if w.indexed {
		w.addEntries(w.tables, ms)
	}
	if err := e.Series.prepareHeads(w, points); err != nil {
		return err
	}
	e.Space.Wrote(w.size())
	return nil
}

// encode adds a mutation's merge operands to the batch.
func (e *Store) encode(w *write, t *Table, m *row.Mutation) error {
	if w.batch == nil {
		w.batch = e.DB.NewBatch(keepBatchBuffer)
	}
	w.logRowSize(t, m.Token)
	w.prefix = t.appendHeaderPrefix(w.prefix[:0], m.Token, m.Key)
	partition := doubt.PartitionHash(m.Storage, m.Token)
	w.slots = append(w.slots, doubt.SlotOfHash(partition))
	if t.Indexes.Load() != nil {
		w.indexed = true
	}
	if len(w.tables.InBlobs) > 0 && w.tables.InBlobs[t.ID] {
		w.chunks = true
		e.BlobSets.allow(t)
	}
	if len(m.Header) > 0 {
		w.ended = append(w.ended, doubt.SlotOfHash(partition))
		e.merge(w, keys.MarkerHeader, nil, m.Header)
		if !t.HeadersLogged.Load() {
			t.HasHeaders.Store(true) // before the header is visible: readers look in the opposite order
			_ = w.batch.Set(keys.AppendSystem(nil, keys.SpaceEngine, HeadersName(t.ID)), nil, nil)
			w.headers = append(w.headers, t)
		}
	}
	if t.Series != nil {
		return w.addHeadRows(t, m)
	}
	for i := range m.Rows {
		if len(m.Rows[i].Fragment) > 0 {
			w.rows = append(w.rows, rowRef{rowHash(partition, m.Key, m.Rows[i].Clustering), w.batch.Count()})
			e.merge(w, keys.MarkerRow, m.Rows[i].Clustering, m.Rows[i].Fragment)
		}
		if len(m.Rows[i].Fragment) >= e.BlobSets.MinBytes {
			e.Hooks.Blobs.NoteWrite(t, w.prefix, &m.Rows[i])
			if e.BlobSets.Selects(t.ID) {
				e.BlobSets.allow(t)
			}
		}
	}
	return nil
}

// merge adds one operand, encoded straight into the batch.
func (e *Store) merge(w *write, marker byte, clustering, fragment []byte) {
	op := w.batch.MergeDeferred(len(w.prefix)+1+len(clustering), len(fragment))
	n := copy(op.Key, w.prefix)
	op.Key[n] = marker
	copy(op.Key[n+1:], clustering)
	copy(op.Value, fragment)
	_ = op.Finish() // fails only for indexed batches
	hash := xxhash.Sum64(op.Key)
	w.stripes.Add(hash)
	if step := e.Stripes.Due(hash, marker, fragment); step != stripes.LeaveKey {
		w.hot = append(w.hot, hotKey{hash: hash, slot: w.slots[len(w.slots)-1], step: step, key: append([]byte(nil), op.Key...)})
	}
}

// commit makes the write visible, in its order with whoever rewrites the same keys, and sees to done.
func (e *Store) commit(w *write, ms []row.Mutation, done func(error)) {
	err := cmp.Or(beforeCommit.Hit(), e.BlobSets.lookUpChunks(w), e.readRows(w, ms))
	e.Doubt.Begin(w.slots, w.ended)
	e.Stripes.LockShared(&w.stripes)
	e.Order.RLock()
	if err == nil {
		err = e.admitAgain(w, ms)
	}
	if err == nil {
		err = e.Seals.unseal(w.tables, ms)
	}
	if err == nil && w.batch != nil { // after admitAgain, which may have the commit begin again
		err = e.makeVisible(w, ms)
	}
	e.HeaderCache.follow(w, ms, err != nil)
	e.Stripes.UnlockShared(&w.stripes)
	if w.endReads(&e.turns); err != nil {
		e.Order.RUnlock()
		e.failCommit(w, ms, err, done)
		return
	}
	if w.memory {
		w.tables.applyMemory(ms)
	}
	w.tables.noteWritten(ms)
	e.Seals.noteChanges(w.tables, ms)
	w.heads.noteChanges(&e.Seals)
	e.afterVisible(w)
	if w.batch != nil {
		e.syncer.syncing <- pendingSync{w, done} // w, done, and leave are the sync waiter's now
		e.Order.RUnlock()
		return
	}
	e.Order.RUnlock()
	e.rows.follow(w, 0)
	e.Doubt.End(w.slots)
	w.drop()
	err = e.Verdict(nil)
	e.Leave()
	done(err)
}

// makeVisible applies a write's batch, and shows it to those who rewrite its keys. REQUIRES: its stripes and order.
func (e *Store) makeVisible(w *write, ms []row.Mutation) (err error) {
	if w.tables.setsRows(ms) {
		e.BlobSets.setNewRows(w)
		defer e.BlobSets.leaveKeys(w)
	}
	// Pebble empties a batch of over half a memtable when it applies it, so nothing may read w.batch afterwards.
	ops := w.batch.Reader()
	if e.Sweeps.Load() > 0 {
		w.tables.followRuns(w.batch, ms)
	}
	if w.indexed {
		e.Hooks.Indexes.NoteWrite(w.tables, w.batch, ms)
	}
	changes := e.Dead.BeginBatch(w.batch)
	_ = beforeVisible.Hit() // It only delays.
	if len(w.heads.list) > 0 {
		err = e.Series.applyWithHeads(w)
	} else {
		err = e.applyBatch(w)
	}
	changes.End()
	if err == nil {
		e.Stripes.CopyToWatches(ops)
	}
	return err
}

// WriteReads reports whether applying the mutations may read from disk, as for chunks and sorted indexes. The caller
// should then use a goroutine that no other write waits for.
func (e *storeState) WriteReads(ms []row.Mutation) bool {
	tables := e.Tables.Load()
	if len(tables.InBlobs) == 0 && len(tables.Indexes) == 0 {
		return false
	}
	for i := range ms {
		if id := ms[i].Storage; tables.InBlobs[id] || tables.Get(id) != nil && tables.ReadingRows(id) != nil {
			return true
		}
	}
	return false
}

// endReads ends the turn and the watches that have kept a write's reads valid.
func (w *write) endReads(turns *rowTurns) {
	turns.end(&w.turn)
	for _, watch := range w.absent {
		watch.End()
	}
	w.absent = nil
}

// failCommit ends a commit that has failed, or begins it again.
func (e *Store) failCommit(w *write, ms []row.Mutation, err error, done func(error)) {
	e.Doubt.EndEntries(w.slots) // lest Pebble failed when it was visible
	if e.Doubt.End(w.slots); errors.Is(err, errIndexedMeanwhile) {
		e.commit(w, ms, done)
		return
	}
	w.drop()
	e.Leave()
	done(e.Verdict(err))
}

// afterVisible does what may wait until the write is visible.
func (e *Store) afterVisible(w *write) {
	e.Counts.writes.Add(1)
	e.Vectors.Follow(&w.vectors)
	for _, id := range w.overwritten {
		e.Hooks.Blobs.LeftGarbage(id)
	}
	if w.batch != nil {
		e.syncer.unsynced.Store(true)
	}
	// Only now: a write that relies on the flag comes later in the log, so that no crash keeps it and loses the flag.
	for _, t := range w.headers {
		t.HeadersLogged.Store(true)
	}
	for i := range w.hot {
		e.collapser.enqueue(&w.hot[i])
	}
	clear(w.hot)
}

// admitAgain repeats the check of the tables once the stripes are held: from here on a drop waits for this write and
// deletes it too. An index that came since gets its entries here.
func (e *Store) admitAgain(w *write, ms []row.Mutation) error {
	now := e.Tables.Load()
	if now == w.tables {
		return nil
	}
	w.tables = now
	if err := now.admit(ms); err != nil {
		return err
	}
	if w.batch != nil && len(now.Indexes) > 0 { // one may be new, and its build may have passed this write's rows already
		w.addEntries(now, ms)
		if slices.ContainsFunc(ms, func(m row.Mutation) bool { return now.ReadingRows(m.Storage) != nil }) {
			w.indexed = true
			return errIndexedMeanwhile
		}
	}
	return nil
}

// applyBatch makes a batch visible. Its sync is under way then: in SyncPeriodic that hands it to the operating system (guardfs.go).
func (e *storeState) applyBatch(w *write) error {
	if w.system {
		e.Doubt.BeginSystem()
		defer e.Doubt.EndSystem()
	}
	return e.DB.ApplyNoSyncWait(w.batch, pebble.Sync)
}

// Verdict is what done is told about a write that Pebble answered with err.
func (e *storeState) Verdict(err error) error {
	if f := e.Failed.Load(); f != nil {
		return *f
	}
	if err != nil {
		return fmt.Errorf("storage: write: %w", err)
	}
	return nil
}

func syncFailed(dir string, err error) error {
	return fmt.Errorf("%w: sync the log in %s: %w", ErrFailStop, dir, err)
}

// followRuns shows a batch to the runs of its tables.
func (s *TableSet) followRuns(b *pebble.Batch, ms []row.Mutation) {
	var shown []*stripes.RunWatch
	for i := range ms {
		if r := s.Get(ms[i].Storage).Run.Load(); r != nil && !slices.Contains(shown, r) {
			r.Follow(b)
			shown = append(shown, r)
		}
	}
}
