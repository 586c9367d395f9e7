package blobfiles

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/direct"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/lend"
	"github.com/nodedb/nodedb/vnodes/storage/space"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

const (
	// reclaimPause is the least time between a deletion and the pass that frees its space, so that one pass serves many.
	// A pass compacts whole tables, so after a long one the pause is reclaimSpacing times its duration, up to maxReclaimPause.
	reclaimPause    = time.Minute
	reclaimSpacing  = 20
	maxReclaimPause = time.Hour
	// toleratedGarbage is the share of a blob file that deleted rows may take before its other rows are relocated.
	toleratedGarbage = 0.5
	// reserveLogShare divides the reserve into the bytes that are relocated between two flushes on a full disk.
	// Pebble recycles up to six logs, which never shrink, so larger logs would keep the space that a round frees.
	reserveLogShare = 128
)

// flushedPageBytes bounds the keys and rows that one iterator reads from SSTables.
var flushedPageBytes = sizes.Vary("blobfiles.flushedPageBytes", 4<<20, 64)

// LeftGarbage implements BlobHooks.
func (bs *Blobs) LeftGarbage(id row.StorageID) {
	tables := bs.Tables.Load()
	if t := tables.Get(id); t != nil && tables.InBlobs[id] {
		largeOf(t).reclaimed.Store(false)
		background.Signal(bs.look)
	}
}

// reclaimBlobs frees the space of deleted rows in blob files. Pebble would not: it compacts a level by its size, and
// the tombstone of a large row is small.
func (bs *Blobs) reclaimBlobs(ctx context.Context, _ *background.Run) (failed error) {
	if err := background.Sleep(ctx, max(bs.pause, reclaimPause)); err != nil {
		return err
	}
	begun, tables := time.Now(), bs.Tables.Load()
	for _, id := range slices.Sorted(maps.Keys(tables.InBlobs)) {
		t := tables.Get(id)
		if t == nil || largeOf(t).reclaimed.Swap(true) {
			continue
		}
		if err := bs.UnlessEnding(bs.reclaim(ctx, t, toleratedGarbage)); err != nil {
			bs.Logger.Warn("storage: cannot free the space of deleted rows yet", "storage_id", id, "err", err)
			bs.LeftGarbage(id)
			failed = err
		}
	}
	bs.pause = min(reclaimSpacing*time.Since(begun), maxReclaimPause)
	return failed
}

// reclaim compacts a table, which copies only keys, and deletes the blob files that have no live row. It then empties
// those that have more garbage than the tolerated share.
func (bs *Blobs) reclaim(ctx context.Context, t *core.Table, tolerated float64) error {
	if !largeOf(t).separated.Load() { // rows that an older release stored would otherwise all be copied at once
		_, err := bs.relocate(ctx, t.ID, nil)
		if err == nil {
			largeOf(t).separated.Store(true)
		} else if !errors.Is(err, storeapi.ErrDiskFull) || !bs.compactsInReserve(t.ID) {
			return err
		}
	}
	if err := bs.compact(ctx, t.ID); err != nil {
		return err
	}
	return bs.emptySparse(ctx, t.ID, tolerated)
}

// emptySparse relocates the rows of the blob files that have more garbage than the tolerated share. It needs room for
// only one file, so ordinary tables use it on a disk that is too full for blobRewriter.
func (bs *Blobs) emptySparse(ctx context.Context, id row.StorageID, tolerated float64) error {
	sparse, err := bs.sparseBlobs(id, tolerated)
	if err != nil {
		return err
	}
	for {
		if bs.Space.Full.Load() && !bs.holdsChunks(id) && len(sparse) > 0 {
			err = bs.Compactor.InTurn(ctx, func() error { return bs.emptyInReserve(ctx, id, sparse) })
		} else {
			err = bs.emptySome(ctx, id, sparse)
		}
		if err != nil || len(sparse) == 0 {
			return err
		}
	}
}

// relocateSome relocates the rows of as many sparse blob files as fit in room, and removes those files from sparse.
func (bs *Blobs) relocateSome(ctx context.Context, id row.StorageID, sparse map[uint64]int64, room int64) (moved bool, err error) {
	some := takeBlobs(sparse, room)
	if len(some) == 0 && len(sparse) > 0 {
		return false, fmt.Errorf("%w: no room to rewrite %d blob files; free some space", storeapi.ErrDiskFull, len(sparse))
	}
	return bs.relocate(ctx, id, some)
}

// emptySome empties as many of the sparse blob files as fit beside the reserve, and removes them from sparse.
func (bs *Blobs) emptySome(ctx context.Context, id row.StorageID, sparse map[uint64]int64) error {
	if moved, err := bs.relocateSome(ctx, id, sparse, bs.relocationRoom(id)); err != nil || !moved {
		return err
	}
	return bs.compact(ctx, id)
}

// emptyInReserve is emptySome on a full disk. The rows may take half of what is free beyond the space that a compaction
// needs to begin, because that compaction may copy them again. REQUIRES: Compactor.Turn.
func (bs *Blobs) emptyInReserve(ctx context.Context, id row.StorageID, sparse map[uint64]int64) error {
	before := bs.Space.FreeNow()
	room := (int64(before) - int64(bs.Space.Floor/8*space.EighthsToCompact)) / 2
	if moved, err := bs.relocateSome(ctx, id, sparse, room); err != nil || !moved {
		return err
	}
	if err := bs.Flush(ctx); err != nil {
		return err
	}
	lower, upper := keys.TableSpan(id)
	if err := bs.Compactor.CompactPieces(ctx, lower, upper); err != nil {
		return err
	}
	return bs.Compactor.AwaitSpace(ctx, before)
}

func (bs *Blobs) holdsChunks(id row.StorageID) bool { return bs.Tables.Load().InBlobs[id] }

// admitRelocation lets an ordinary table use the reserve, as its sweeps and compactions do.
func (bs *Blobs) admitRelocation(id row.StorageID) error {
	if bs.holdsChunks(id) {
		return errors.Join(bs.Space.Admit(), bs.AdmitTable(id))
	}
	return bs.Space.AdmitFreeing(space.EighthsToCompact)
}

// compactsInReserve reports whether a table's SSTables are small enough to be compacted on a full disk.
func (bs *Blobs) compactsInReserve(id row.StorageID) bool {
	files, err := bs.SSTables()
	return err == nil && core.BytesOf(id, files) <= bs.Space.Free.Load()/2
}

// relocationRoom returns how many bytes of a table may be relocated before a compaction frees their old files: half of
// what its disks take until they refuse writes.
func (bs *Blobs) relocationRoom(id row.StorageID) int64 {
	guards := []*space.Guard{&bs.Space}
	if g := bs.Hooks.Tablespaces.GuardOf(id); g != nil {
		guards = append(guards, g)
	}
	room := int64(math.MaxInt64)
	for _, g := range guards {
		if usage, err := bs.FS.GetDiskUsage(g.Dir); err == nil {
			room = min(room, (int64(usage.AvailBytes)-int64(g.Floor))/2)
		}
	}
	return room
}

// takeBlobs removes from sparse the oldest blob files whose live bytes fit in room, and returns them.
func takeBlobs(sparse map[uint64]int64, room int64) map[uint64]bool {
	taken := map[uint64]bool{}
	for _, number := range slices.Sorted(maps.Keys(sparse)) {
		if sparse[number] <= room {
			room -= sparse[number]
			taken[number] = true
			delete(sparse, number)
		}
	}
	return taken
}

// sparseBlobs returns the live bytes of each blob file of a table that has more garbage than the tolerated share.
func (bs *Blobs) sparseBlobs(id row.StorageID, tolerated float64) (map[uint64]int64, error) {
	levels, err := bs.DB.SSTables(pebble.WithKeyRangeFilter(keys.TableSpan(id)))
	if err != nil {
		return nil, err
	}
	live := map[uint64]int64{}
	for _, f := range slices.Concat(levels...) {
		for _, r := range direct.References(&f.TableInfo) {
			live[r.File] += r.Bytes + 1 // Bytes is rounded down
		}
	}
	for number, used := range live {
		size, err := bs.rewriter.blobSize(number)
		if err != nil {
			return nil, err
		}
		if float64(size-used) <= tolerated*float64(size) {
			delete(live, number)
		}
	}
	return live, nil
}

// relocate writes rows again as they are, so that a flush puts them in new blob files: the rows of some blob files, and
// the chunks that SSTables hold themselves. It reports whether there were any.
func (bs *Blobs) relocate(ctx context.Context, id row.StorageID, from map[uint64]bool) (moved bool, err error) {
	var unflushed uint64
	err = bs.eachFlushedRow(ctx, id, func(r flushedRow) error {
		misplaced := r.blob == 0 && r.bytes >= MinBlobBytes && bs.holdsChunks(id)
		if !misplaced && !from[r.blob] {
			return nil
		}
		if bs.Space.Full.Load() && unflushed >= bs.Space.Floor/reserveLogShare {
			if err := bs.Flush(ctx); err != nil {
				return err
			}
			unflushed = 0
		}
		if err := bs.admitRelocation(id); err != nil {
			return err
		}
		bs.Pace.Await(r.bytes)
		sched.From(ctx).Disk(ctx, 2*r.bytes) // it is read, and written to the log
		task := sched.Begin(ctx)
		defer task.End()
		if err := bs.WriteAgain(r.key); err != nil {
			return err
		}
		moved = true
		unflushed += uint64(r.bytes)
		bs.Space.Wrote(r.bytes)
		bs.relocated.Add(uint64(r.bytes))
		return ctx.Err()
	})
	return moved, err
}

// flushedRow says where a row is stored.
type flushedRow struct {
	key   []byte
	bytes int
	blob  uint64 // 0: in an SSTable
}

// eachFlushedRow calls do for the rows in a table's files, for as long as the table exists. No iterator is open
// meanwhile, so do may wait.
func (bs *Blobs) eachFlushedRow(ctx context.Context, id row.StorageID, do func(flushedRow) error) error {
	for from, upper := keys.TableSpan(id); from != nil && ctx.Err() == nil && bs.Table(id) != nil; {
		it, err := lend.Iter(bs.DB.NewIter(&pebble.IterOptions{LowerBound: from, UpperBound: upper, OnlyReadGuaranteedDurable: true}))
		if err != nil {
			return err
		}
		var rows []flushedRow
		task := sched.Begin(ctx)
		more := it.First()
		for read := 0; more && read < flushedPageBytes; more = it.Next() {
			task.Checkpoint()
			v := it.LazyValue()
			r := flushedRow{key: bytes.Clone(it.Key()), bytes: v.Len()}
			if core.InBlobFile(v) {
				r.blob = uint64(v.Fetcher.BlobFileID)
			}
			rows = append(rows, r)
			read += len(r.key) + len(v.ValueOrHandle)
		}
		task.End()
		if from = nil; more {
			from = bytes.Clone(it.Key())
		}
		if err := it.Close(); err != nil {
			return bs.ReadError("list the rows of a table", err)
		}
		for _, r := range rows {
			if err := do(r); err != nil {
				return err
			}
		}
	}
	return ctx.Err()
}

const (
	// flushPoll is how often a compaction looks whether a flush has ended.
	flushPoll = 8 * time.Millisecond
	// maxCompactionWait bounds how long a compaction waits for a moment without a flush.
	maxCompactionWait = 10 * time.Second
)

// compact compacts a table with blob files. That may begin with a flush, so it first lets a running one end:
// the second flush would take a third memtable.
func (bs *Blobs) compact(ctx context.Context, id row.StorageID) error {
	for begun := time.Now(); bs.Flushing.Running.Load() && time.Since(begun) < maxCompactionWait; {
		if err := background.Sleep(ctx, flushPoll); err != nil {
			return err
		}
	}
	lower, upper := keys.TableSpan(id)
	if !bs.holdsChunks(id) {
		return bs.Compactor.Compact(ctx, lower, upper)
	}
	return bs.CompactSpan(ctx, lower, upper)
}
