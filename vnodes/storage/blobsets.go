package storage

import (
	"bytes"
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
	"github.com/nodedb/nodedb/vnodes/storage/direct"
)

const (
	// collapsePause precedes each round of collapses, so that one round serves many writes.
	collapsePause = 2 * time.Millisecond
	// maxCollapseTries is in how many rounds a row is tried while its partition is being written.
	maxCollapseTries = 8
	// maxCollapseReaders bounds the goroutines of a round.
	maxCollapseReaders = 16
)

// A round has one goroutine for each rowsPerReader rows, up to maxCollapseReaders, so that disk reads overlap.
var rowsPerReader = sizes.Vary("storage.rowsPerReader", 64, 1)

// blobSets is the part that stores large rows as Sets, because Pebble moves no merge operand to a blob file. A write
// becomes a Set if its key holds nothing. Any other large write to a selected table is collapsed in the background.
// Neither changes a key's content, so both may be skipped.
type blobSets struct {
	part
	selection *blobSelection
	direct    *direct.Reader

	filters  atomic.Pointer[keyFilters] // nil: none
	rewrites atomic.Uint64              // largeKeys.rewrites, as a writer has last seen it
	stale    chan struct{}              // wakes loadFilters, capacity 1

	mu      sync.Mutex
	queue   []largeWrite
	waiting atomic.Int64  // bytes of the writes in the queue and in the running round
	queued  chan struct{} // wakes collapseRound, capacity 1

	fresh, collapsed, skipped atomic.Uint64 // writes
}

// keyFilters is valid while largeKeys.rewrites, which each ingestion raises, stays the same.
type keyFilters struct {
	*direct.Filters
	rewrites uint64
}

func (s *blobSets) init(core *engineCore, selection *blobSelection) {
	s.engineCore, s.selection = core, selection
	s.stale, s.queued = make(chan struct{}, 1), make(chan struct{}, 1)
}

// start starts the jobs. They don't wait for the scheduler: each write that they miss costs compactions much more.
func (s *blobSets) start(reader *direct.Reader) {
	s.direct = reader
	s.jobs.Start(background.Job{Name: "blob_filters", Control: true, Wake: s.stale, Step: s.loadFilters})
	s.jobs.Start(background.Job{Name: "blob_collapse", Control: true, Wake: s.queued, Step: s.collapseRound})
}

// chargeSince accounts for work that didn't wait for the scheduler.
func chargeSince(ctx context.Context, begun time.Time) { sched.From(ctx).Charge(time.Since(begun), 0) }

// setNewRows turns a batch's merge operands into Sets where their keys hold nothing. A Set on top of anything would
// erase it. Chunks are looked up, and other rows are checked in memory only.
//
// REQUIRES: the batch's stripes are held exclusively until it is applied.
func (s *blobSets) setNewRows(w *write) (err error) {
	var it *pebble.Iterator
	if w.chunks {
		if it, err = s.db.NewIter(nil); err != nil {
			return err
		}
		defer func() {
			if failed := it.Close(); failed != nil {
				err = s.readError("look for a row before it is written", failed)
			}
		}()
	}
	rows := make([]batchRow, 0, direct.MaxKeys)
	if w.seen == nil {
		w.seen = map[uint64]bool{}
	}
	defer clear(w.seen)
	for ops := w.batch.Reader(); len(ops) > 0 && (it == nil || it.Error() == nil); {
		op := ops // its first byte is its kind, and Sets and merges have the same encoding
		kind, key, value, _, err := ops.Next()
		if err != nil {
			return err
		}
		if kind != pebble.InternalKeyKindMerge {
			continue
		}
		id, hash := tableOf(key), xxhash.Sum64(key)
		switch {
		case w.chunks && w.tables.inBlobs[id]:
			if w.seen[hash] || it.SeekPrefixGE(key) && bytes.Equal(it.Key(), key) {
				w.overwritten = append(w.overwritten, id)
			} else {
				op[0] = byte(pebble.InternalKeyKindSet)
			}
		case len(value) < s.selection.minBytes || !s.selection.has(id) || key[splitKey(key)] != markerRow:
		default:
			rows = append(rows, batchRow{kind: &op[0], key: key, bytes: len(value), repeated: w.seen[hash]})
		}
		w.seen[hash] = true
	}
	for some := range slices.Chunk(rows, direct.MaxKeys) {
		s.setAbsent(w, some)
	}
	return nil
}

// batchRow is a large merge operand in a batch.
type batchRow struct {
	kind     *byte
	key      []byte
	bytes    int
	repeated bool // the batch has an earlier operand for the key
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
		if !r.repeated && absent>>i&1 != 0 {
			*r.kind = byte(pebble.InternalKeyKindSet)
			s.fresh.Add(1)
		} else if !s.hot.frequent(xxhash.Sum64(r.key)) {
			w.operands = append(w.operands, largeWrite{key: bytes.Clone(r.key), bytes: r.bytes})
		}
	}
}

// currentFilters returns the filters, or asks for new ones and returns nil. REQUIRES: a stripe is held.
func (s *blobSets) currentFilters() *keyFilters {
	if f := s.filters.Load(); f != nil && f.rewrites == s.hot.large.rewrites && f.Current() {
		return f
	}
	s.rewrites.Store(s.hot.large.rewrites)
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
	ids, next := s.selection.selected(), &keyFilters{rewrites: s.rewrites.Load()}
	defer chargeSince(ctx, time.Now())
	source := direct.FilterSource{
		Wanted: func(first, last []byte) bool {
			i, _ := slices.BinarySearch(ids, tableOfBound(first))
			return i < len(ids) && ids[i] <= tableOfBound(last) && ctx.Err() == nil
		},
		Open: func(number uint64) (vfs.File, error) {
			return s.fs.FS.Open(s.fs.PathJoin(s.dir, fmt.Sprintf("%06d.sst", number)))
		},
	}
	if len(ids) > 0 {
		next.Filters = s.direct.LoadFilters(old, source)
	}
	if next.Filters == nil {
		next = nil
	}
	s.filters.Store(next)
	return nil
}

// enqueue has synced writes collapsed, unless more than a memtable of them is waiting.
func (s *blobSets) enqueue(writes ...largeWrite) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, w := range writes {
		if w.tries >= maxCollapseTries || s.waiting.Load() > s.memTable {
			s.skipped.Add(1)
			continue
		}
		s.waiting.Add(int64(len(w.key) + w.bytes))
		s.queue = append(s.queue, w)
	}
	background.Signal(s.queued)
}

// collapseRound collapses the rows that are waiting.
func (s *blobSets) collapseRound(ctx context.Context, _ *background.Run) error {
	if err := sleep(ctx, collapsePause); err != nil {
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
				switch err := s.collapseQuiet(&w); {
				case errors.Is(err, errBeingWritten):
					w.tries++
					s.enqueue(w)
				case err != nil:
					s.skipped.Add(1)
					failures[reader] = err
				}
				s.waiting.Add(-int64(len(w.key) + w.bytes))
			}
		})
	}
	readers.Wait()
	return s.unlessEnding(errors.Join(failures...))
}

var errBeingWritten = errors.New("the partition is being written")

// collapseQuiet collapses a row without holding its stripe during the read. It writes nothing if the partition's word in
// inDoubt shows any change from before the read until the stripe is held (invariant 7 of Engine).
func (s *blobSets) collapseQuiet(w *largeWrite) error {
	if err := s.enter(); err != nil {
		return err
	}
	defer s.leave()
	t := s.tables.Load().kinds.get(tableOf(w.key))
	if t == nil {
		return nil
	}
	if err := errors.Join(s.space.admit(), s.placement.admit(t.id)); err != nil {
		return err
	}
	slots := []uint16{doubtSlot(t.id, t.tokenIn(w.key))}
	word := &s.doubt.slots[slots[0]].word
	before := word.Load()
	if before&doubtMask != 0 {
		return errBeingWritten
	}
	value, closer, err := s.direct.Get(w.key)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil
	} else if err != nil {
		return s.readError(fmt.Sprintf("read the large row %v", keyFormatter(w.key)), err)
	}
	defer func() { _ = closer.Close() }() // it was only read
	if err := collapseRead.Hit(); err != nil || !w.replaces(len(value)) {
		return err
	}
	s.space.wrote(len(value))
	s.pace.reserve(len(value), time.Now()) // clients wait instead
	stripe := &s.hot.stripes[xxhash.Sum64(w.key)%stripeCount]
	stripe.Lock()
	defer stripe.Unlock()
	if word.Load() != before {
		return errBeingWritten
	}
	s.doubt.begin(slots, nil)
	defer s.doubt.end(slots)
	s.collapsed.Add(1)
	return s.verdict(s.db.Set(w.key, value, pebble.NoSync))
}
