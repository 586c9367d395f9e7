package storage

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/row"
)

// minBlobBytes is the smallest row that goes to a blob file. Tombstones are smaller.
const minBlobBytes = 256

// blobs is the part of the engine for blob files (FILES.md, "Blob files"). A flush writes large rows to them, and most
// compactions copy only keys and references. It serves tables of chunks, which have the kind InBlobFiles, and the
// ordinary tables that blobSelection selects.
//
// Invariants:
//  1. Such a table answers as any other. A write becomes a Set only where its key holds nothing (setNewRows).
//  2. A blob file has rows of one table, and never changes. Pebble's rewriting of blob files is off, so the id in a
//     reference is the number in the file's name.
//  3. The format file says blobFormat before Pebble's format is raised, and rowBlobFormat before a table is selected.
type blobs struct {
	*Store
	look chan struct{} // wakes reclaimBlobs, capacity 1

	selection blobSelection
	rewriter  blobRewriter
	plans     sync.Map // direct.Job -> *blobPlan

	relocated atomic.Uint64 // bytes
	pause     time.Duration // before the next run of reclaimBlobs, which alone uses it

}

func (bs *blobs) init(s *Store, o *Options) {
	bs.Store, bs.look = s, make(chan struct{}, 1)
	bs.selection = blobSelection{Store: s, eager: o.EagerBlobBytes > 0, look: make(chan struct{}, 1)}
	bs.selection.ids.Store(new([]row.StorageID))
	bs.rewriter = blobRewriter{
		Store: s, owner: bs, depth: cmp.Or(o.blobDepth, maxBlobDepth), look: make(chan struct{}, 1),
		states: map[row.StorageID]*rewriteState{},
	}
}

func (bs *blobs) start(o *Options) {
	o.Metrics.CounterFunc("nodedb_storage_blob_relocated_bytes_total",
		"Bytes of chunks rewritten into new blob files, so that older files can be deleted.",
		func() float64 { return float64(bs.relocated.Load()) })
	o.Metrics.CounterFunc("nodedb_storage_blob_rewritten_bytes_total",
		"Bytes of large rows compacted into new blob files, to free space or restore key order.",
		func() float64 { return float64(bs.rewriter.rewritten.Load()) })
	if o.Still || o.scrubbing {
		return
	}
	bs.jobs.Start(background.Job{Name: "blob_selection", Wake: bs.selection.look, Step: bs.selection.selectTables})
	bs.jobs.Start(background.Job{Name: "blob_rewrite", Wake: bs.rewriter.look, Step: bs.rewriter.rewriteDue})
	bs.jobs.Start(background.Job{Name: "blob_reclaim", Wake: bs.look, Step: bs.reclaimBlobs})
}

// follow is told of each change of the tables.
func (bs *blobs) follow(old, next *tableSet) {
	for id := range next.inBlobs {
		if !old.inBlobs[id] {
			largeOf(next.get(id)).separated.Store(false)
			bs.LeftGarbage(id)
		}
	}
	background.Signal(bs.rewriter.look)
}

// allow lets ordinary tables have blob files.
func (bs *blobs) allow() {
	s := &bs.selection
	if s.allowed.Load() || bs.enter() != nil {
		return
	}
	defer bs.leave()
	s.allowed.Store(!s.eager || bs.enableBlobFiles(rowBlobFormat) == nil)
}

// Selected implements BlobHooks.
func (bs *blobs) Selected() []row.StorageID { return bs.selection.selected() }

// Deleted implements BlobHooks.
func (bs *blobs) Deleted(number uint64) { bs.rewriter.sizes.Delete(number) }

// compactChunks frees the space of all deleted rows in a table of chunks.
func (bs *blobs) compactChunks(ctx context.Context, t *table) error {
	if err := bs.space.admit(); err != nil && !bs.compactsInReserve(t.id) {
		return err
	}
	return bs.reclaim(ctx, t, 0)
}
