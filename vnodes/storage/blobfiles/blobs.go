// Package blobfiles decides which large rows lie in blob files, and frees the space of deleted ones. Start reading at Blobs.
package blobfiles

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
)

// MinBlobBytes is the smallest row that goes to a blob file. Tombstones are smaller.
const MinBlobBytes = 256

// Blobs manages blob files (DESIGN.md). A flush writes large rows to them, and most
// compactions copy only keys and references. It serves tables of chunks, which have the kind InBlobFiles, and the
// ordinary tables that blobSelection selects.
//
// Invariants:
//  1. Such a table answers as any other. A write becomes a Set only where its key holds nothing (setNewRows).
//  2. A blob file has rows of one table, and never changes. Pebble's rewriting of blob files is off, so the id in a
//     reference is the number in the file's name.
//  3. The format file says BlobFormat before Pebble's format is raised, and RowBlobFormat before a table is selected.
type Blobs struct {
	*core.Store
	look chan struct{} // wakes reclaimBlobs, capacity 1

	selection blobSelection
	rewriter  blobRewriter
	plans     sync.Map // direct.Job -> *blobPlan

	relocated atomic.Uint64 // bytes
	pause     time.Duration // before the next run of reclaimBlobs, which alone uses it

}

func (bs *Blobs) Init(s *core.Store, o *core.Options) {
	bs.Store, bs.look = s, make(chan struct{}, 1)
	bs.selection = blobSelection{Store: s, eager: o.EagerBlobBytes > 0, look: make(chan struct{}, 1)}
	bs.selection.ids.Store(new([]row.StorageID))
	bs.rewriter = blobRewriter{
		Store: s, owner: bs, depth: cmp.Or(o.BlobDepth, maxBlobDepth), look: make(chan struct{}, 1),
		states: map[row.StorageID]*rewriteState{},
	}
}

func (bs *Blobs) Start(o *core.Options) {
	o.Metrics.CounterFunc("nodedb_storage_blob_relocated_bytes_total",
		"Bytes of chunks rewritten into new blob files, so that older files can be deleted.",
		func() float64 { return float64(bs.relocated.Load()) })
	o.Metrics.CounterFunc("nodedb_storage_blob_rewritten_bytes_total",
		"Bytes of large rows compacted into new blob files, to free space or restore key order.",
		func() float64 { return float64(bs.rewriter.rewritten.Load()) })
	if o.Still || o.Scrubbing {
		return
	}
	bs.Jobs.Start(background.Job{Name: "blob_selection", Wake: bs.selection.look, Step: bs.selection.selectTables})
	bs.Jobs.Start(background.Job{Name: "blob_rewrite", Wake: bs.rewriter.look, Step: bs.rewriter.rewriteDue})
	bs.Jobs.Start(background.Job{Name: "blob_reclaim", Wake: bs.look, Step: bs.reclaimBlobs})
}

// Follow is told of each change of the tables.
func (bs *Blobs) Follow(old, next *core.TableSet) {
	for id := range next.InBlobs {
		if !old.InBlobs[id] {
			largeOf(next.Get(id)).separated.Store(false)
			bs.LeftGarbage(id)
		}
	}
	background.Signal(bs.rewriter.look)
}

// Allow lets ordinary tables have blob files.
func (bs *Blobs) Allow() {
	s := &bs.selection
	if s.allowed.Load() || bs.Enter() != nil {
		return
	}
	defer bs.Leave()
	s.allowed.Store(!s.eager || bs.EnableBlobFiles(storefile.RowBlobFormat) == nil)
}

// Selected implements BlobHooks.
func (bs *Blobs) Selected() []row.StorageID { return bs.selection.selected() }

// Deleted implements BlobHooks.
func (bs *Blobs) Deleted(number uint64) { bs.rewriter.sizes.Delete(number) }

// CompactChunks frees the space of all deleted rows in a table of chunks.
func (bs *Blobs) CompactChunks(ctx context.Context, t *core.Table) error {
	if err := bs.Space.Admit(); err != nil && !bs.compactsInReserve(t.ID) {
		return err
	}
	return bs.reclaim(ctx, t, 0)
}
