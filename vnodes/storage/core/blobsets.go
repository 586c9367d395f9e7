package core

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/direct"
	"github.com/nodedb/nodedb/vnodes/storage/doubt"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/lend"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
	"github.com/nodedb/nodedb/vnodes/storage/stripes"
)

const (
	// collapsePause precedes each round of collapses, so that one round serves many writes.
	collapsePause = 2 * time.Millisecond
	// maxCollapseReaders bounds the goroutines of a round.
	maxCollapseReaders = 16
	// maxFlushWait bounds how long a write waits for a flush that is behind.
	maxFlushWait = 50 * time.Millisecond
)

// A round has one goroutine for each rowsPerReader rows, up to maxCollapseReaders, so that disk reads overlap.
var rowsPerReader = sizes.Vary("core.rowsPerReader", 64, 1)

// blobSets stores large rows as Sets, because Pebble moves no merge operand to a blob file. A write
// becomes a Set if its key holds nothing. Any other large write to a selected table is collapsed in the background.
// Neither changes a key's content, so both may be skipped.
type blobSets struct {
	*storeState
	MinBytes int              // of a large row
	braking  storefile.IOLock // Writes take turns in awaitFlush, so that more writers do not weaken it.
	claims   stripes.Claims

	filters  atomic.Pointer[keyFilters] // nil: none
	rewrites atomic.Uint64              // stripes.Locks.Rewrites, as a writer has last seen it
	stale    chan struct{}              // wakes loadFilters, capacity 1

	mu      sync.Mutex
	queue   []LargeWrite
	waiting atomic.Int64  // bytes of the writes in the queue and in the running round
	queued  chan struct{} // wakes collapseRound, capacity 1

	Fresh, Collapsed, Skipped atomic.Uint64 // writes
}

// keyFilters is valid while stripes.Locks.Rewrites, which each ingestion raises, stays the same.
type keyFilters struct {
	*direct.Filters
	rewrites uint64
}

func (s *blobSets) init(shared *storeState, eagerBytes int) {
	s.storeState, s.MinBytes, s.braking = shared, cmp.Or(eagerBytes, LargeRowBytes), make(storefile.IOLock, 1)
	s.stale, s.queued = make(chan struct{}, 1), make(chan struct{}, 1)
}

// Selects reports whether an ordinary table's large rows go to blob files.
func (s *blobSets) Selects(id row.StorageID) bool {
	_, found := slices.BinarySearch(s.Hooks.Blobs.Selected(), id)
	return found
}

// SelectionChanged has the filters of the selected tables loaded.
func (s *blobSets) SelectionChanged() { background.Signal(s.stale) }

// start starts the jobs. They don't wait for the scheduler: each write that they miss costs compactions much more.
func (s *blobSets) start() {
	s.Jobs.Start(background.Job{Name: "blob_filters", Control: true, Wake: s.stale, Step: s.loadFilters})
	s.Jobs.Start(background.Job{Name: "blob_collapse", Control: true, Wake: s.queued, Step: s.collapseRound})
}

// chargeSince accounts for work that didn't wait for the scheduler.
func chargeSince(ctx context.Context, begun time.Time) { sched.From(ctx).Charge(time.Since(begun), 0) }

// allow lets writes to a table become Sets. The first call waits for the writes that have not entered their keys.
func (s *blobSets) allow(t *Table) {
	if !t.setsRows.Load() {
		defer s.Stripes.LockAll()()
		t.setsRows.Store(true)
	}
}

// setsRows reports whether any mutation's table has setsRows. REQUIRES: a stripe is held.
func (s *TableSet) setsRows(ms []row.Mutation) bool {
	for i := range ms {
		if (i == 0 || ms[i].Storage != ms[i-1].Storage) && s.Get(ms[i].Storage).setsRows.Load() {
			return true
		}
	}
	return false
}

// lookUpChunks fills w.absent. It may read from disk, and holds no lock. The caller calls endReads, also after an error.
func (s *blobSets) lookUpChunks(w *write) error {
	if !w.chunks {
		return nil
	}
	w.absent = map[string]*stripes.Watch{}
	for ops := w.batch.Reader(); ; {
		kind, key, _, ok, err := ops.Next()
		if !ok {
			return err
		}
		if kind != pebble.InternalKeyKindMerge || !w.tables.InBlobs[keys.TableOf(key)] || w.absent[string(key)] != nil {
			continue
		}
		watch := s.Stripes.Watch(key)
		found, err := s.exists(w.tables.Get(keys.TableOf(key)), key)
		if err == nil && !found {
			w.absent[string(key)] = watch
		} else if watch.End(); err != nil {
			return s.ReadError("look for a row before it is written", err)
		}
	}
}

func (s *blobSets) exists(t *Table, key []byte) (found bool, err error) {
	err = s.readPublished(doubt.SlotOf(t.ID, t.TokenIn(key)), func() error {
		it, err := lend.Iter(s.DB.NewIter(nil))
		if err != nil {
			return err
		}
		found = it.SeekPrefixGE(key) && bytes.Equal(it.Key(), key)
		return it.Close()
	})
	return found, err
}

// setNewRows turns a batch's merge operands into Sets where their keys hold nothing. A Set on top of anything would
// erase it. It reads only memory. The caller calls leaveKeys once the batch is visible.
//
// REQUIRES: the batch's stripes and Store.Order are held until then.
func (s *blobSets) setNewRows(w *write) {
	var chunks []batchRow
	rows := make([]batchRow, 0, direct.MaxKeys)
	for ops := w.batch.Reader(); ; {
		op := ops                             // its first byte is its kind, and Sets and merges have the same encoding
		kind, key, value, ok, _ := ops.Next() // This process has encoded the batch.
		if !ok {
			break
		}
		if kind != pebble.InternalKeyKindMerge || !w.tables.Get(keys.TableOf(key)).setsRows.Load() {
			continue
		}
		r := batchRow{kind: &op[0], key: key, hash: xxhash.Sum64(key), bytes: len(value)}
		s.claims.Enter(r.hash)
		w.entered = append(w.entered, r.hash)
		if id := keys.TableOf(key); w.chunks && w.tables.InBlobs[id] {
			chunks = append(chunks, r)
		} else if len(value) >= s.MinBytes && s.Selects(id) && key[keys.Split(key)] == keys.MarkerRow {
			rows = append(rows, r)
		}
	}
	for _, r := range chunks {
		s.setChunk(w, r)
	}
	for some := range slices.Chunk(rows, direct.MaxKeys) {
		s.setAbsent(w, some)
	}
}

func (s *blobSets) leaveKeys(w *write) {
	for _, hash := range w.entered {
		s.claims.Leave(hash)
	}
	w.entered = w.entered[:0]
}

// batchRow is a large merge operand in a batch.
type batchRow struct {
	kind  *byte
	key   []byte
	hash  uint64
	bytes int
}

// setChunk turns a chunk into a Set if its key still holds nothing.
func (s *blobSets) setChunk(w *write, r batchRow) {
	watch := w.absent[string(r.key)]
	if watch != nil && watch.Valid() && len(watch.Take()) == 0 && s.claims.Claim(r.hash) {
		*r.kind = byte(pebble.InternalKeyKindSet)
		return
	}
	w.overwritten = append(w.overwritten, keys.TableOf(r.key))
	if watch != nil { // It may be that no write of this key has become a Set.
		w.operands = append(w.operands, LargeWrite{Key: bytes.Clone(r.key), Bytes: r.bytes})
	}
}

// setAbsent turns the rows that are certainly new into Sets, and has the others collapsed.
func (s *blobSets) setAbsent(w *write, rows []batchRow) {
	var absent uint64
	if filters := s.currentFilters(); filters != nil {
		keys := make([][]byte, 0, direct.MaxKeys)
		for _, r := range rows {
			keys = append(keys, r.key)
		}
		absent = filters.Absent(keys)
	}
	for i, r := range rows {
		if absent>>i&1 != 0 && s.claims.Claim(r.hash) {
			*r.kind = byte(pebble.InternalKeyKindSet)
			s.Fresh.Add(1)
		} else if !s.Stripes.Frequent(r.hash) {
			w.operands = append(w.operands, LargeWrite{Key: bytes.Clone(r.key), Bytes: r.bytes})
		}
	}
}

// currentFilters returns the filters, or asks for new ones and returns nil. REQUIRES: a stripe is held.
func (s *blobSets) currentFilters() *keyFilters {
	if f := s.filters.Load(); f != nil && f.rewrites == s.Stripes.Rewrites && f.Current() {
		return f
	}
	s.rewrites.Store(s.Stripes.Rewrites)
	background.Signal(s.stale)
	return nil
}

// loadFilters replaces the filters by those of the selected tables' current files.
func (s *blobSets) loadFilters(ctx context.Context, _ *background.Run) error {
	var old *direct.Filters
	if f := s.filters.Load(); f != nil {
		old = f.Filters
		old.Release()
	}
	ids, next := s.Hooks.Blobs.Selected(), &keyFilters{rewrites: s.rewrites.Load()}
	defer chargeSince(ctx, time.Now())
	source := direct.FilterSource{
		Wanted: func(first, last []byte) bool {
			i, _ := slices.BinarySearch(ids, keys.TableOfBound(first))
			return i < len(ids) && ids[i] <= keys.TableOfBound(last) && ctx.Err() == nil
		},
		Open: func(number uint64) (vfs.File, error) {
			return s.FS.FS.Open(s.FS.PathJoin(s.Dir, fmt.Sprintf("%06d.sst", number)))
		},
	}
	if len(ids) > 0 {
		next.Filters = s.Direct.LoadFilters(old, source)
	}
	if next.Filters == nil {
		next = nil
	}
	s.filters.Store(next)
	return nil
}

// enqueue has synced writes collapsed, unless more than a memtable of them is waiting.
func (s *blobSets) enqueue(writes ...LargeWrite) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, w := range writes {
		if s.waiting.Load() > s.MemTableSize {
			s.Skipped.Add(1)
			continue
		}
		s.waiting.Add(int64(len(w.Key) + w.Bytes))
		s.queue = append(s.queue, w)
	}
	background.Signal(s.queued)
}

// collapseRound collapses the rows that are waiting.
func (s *blobSets) collapseRound(ctx context.Context, _ *background.Run) error {
	if err := background.Sleep(ctx, collapsePause); err != nil {
		return err
	}
	s.mu.Lock()
	writes := s.queue
	s.queue = nil
	s.mu.Unlock()
	defer chargeSince(ctx, time.Now())
	var readers sync.WaitGroup
	failures := make([]error, min(1+len(writes)/rowsPerReader, maxCollapseReaders))
	for reader := range failures {
		readers.Go(func() {
			for i := reader; i < len(writes); i += len(failures) {
				w := writes[i]
				if err := s.collapseWrite(&w); err != nil {
					s.Skipped.Add(1)
					failures[reader] = err
				}
				s.waiting.Add(-int64(len(w.Key) + w.Bytes))
			}
		})
	}
	readers.Wait()
	return s.UnlessEnding(errors.Join(failures...))
}

// collapseWrite collapses a row if the write is most of it.
func (s *blobSets) collapseWrite(w *LargeWrite) error {
	if err := s.Enter(); err != nil {
		return err
	}
	defer s.Leave()
	t := s.Table(keys.TableOf(w.Key))
	if t == nil {
		return nil
	}
	if err := errors.Join(s.Space.Admit(), s.AdmitTable(t.ID)); err != nil {
		return err
	}
	k := hotKey{slot: doubt.SlotOf(t.ID, t.TokenIn(w.Key)), step: stripes.CollapseCold, key: w.Key}
	done, err := s.collapseIf(&k, func(size int) bool {
		if !w.Replaces(size) {
			return false
		}
		s.Space.Wrote(size)
		s.Pace.reserve(size, time.Now()) // clients wait instead
		return true
	})
	if done {
		s.Collapsed.Add(1)
	}
	return err
}

// awaitFlush delays a write to a table with blob files while the flush is behind. The new memtable then fills to five
// sixths at most before the flush of a full one ends. Large rows take almost no CPU time, so the log could otherwise
// run at the full rate of the disk, and fill more memtables.
func (s *blobSets) awaitFlush() {
	behind := func() bool { return s.Flushing.Running.Load() && s.flushLag() > s.MemTableSize/3 }
	if !behind() {
		return
	}
	s.Pace.slept.Add(1)
	defer s.Flushing.hurry()()
	s.braking.Lock()
	defer s.braking.Unlock()
	for begun := time.Now(); behind() && time.Since(begun) < maxFlushWait; {
		time.Sleep(time.Millisecond)
	}
}

// LargeRowBytes is the smallest row of an ordinary table that goes to a blob file.
var LargeRowBytes = sizes.Vary("core.LargeRowBytes", 512, 32)

// LargeWrite is a merge operand of a large row.
type LargeWrite struct {
	Key   []byte
	Bytes int
}

// Replaces reports whether the write is most of a row of that size, so that writing the row again costs about as much.
func (w *LargeWrite) Replaces(rowBytes int) bool { return rowBytes <= 2*w.Bytes }

// earnsCredit reports whether the read of a row of that size counts.
func earnsCredit(rowBytes int) bool {
	return rowBytes >= LargeRowBytes && rowBytes < CachedKeysBlocks*BlockBytes
}

// CachedKeysBlocks is the size of rows, in blocks, from which a table has so few keys that they stay cached.
const CachedKeysBlocks = 2
