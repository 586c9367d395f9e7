package storage

import (
	"cmp"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/direct"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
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
	part
	look chan struct{} // wakes reclaimBlobs, capacity 1

	selection blobSelection
	sets      blobSets
	rewriter  blobRewriter
	compactor *compactor
	plans     sync.Map // direct.Job -> *blobPlan
	failures  storefile.BlobFailures

	relocated atomic.Uint64 // bytes
	pause     time.Duration // before the next run of reclaimBlobs, which alone uses it

	braking storefile.IOLock // Writes take turns in awaitFlush, so that more writers do not weaken it.
}

func (bs *blobs) init(core *engineCore, o *Options, touch spanToucher, c *compactor) {
	bs.engineCore, bs.compactor, bs.look = core, c, make(chan struct{}, 1)
	bs.braking = make(storefile.IOLock, 1)
	bs.sets.init(core, &bs.selection)
	bs.selection.init(core, o.EagerBlobBytes, bs.sets.stale)
	bs.rewriter = blobRewriter{
		part: bs.part, owner: bs, touch: touch, depth: cmp.Or(o.blobDepth, maxBlobDepth), look: make(chan struct{}, 1),
		states: map[row.StorageID]*rewriteState{},
	}
}

func (bs *blobs) start(reader *direct.Reader) {
	bs.sets.start(reader)
	bs.jobs.Start(background.Job{Name: "blob_selection", Wake: bs.selection.look, Step: bs.selection.selectTables})
	bs.jobs.Start(background.Job{Name: "blob_rewrite", Wake: bs.rewriter.look, Step: bs.rewriter.rewriteDue})
	bs.jobs.Start(background.Job{Name: "blob_reclaim", Wake: bs.look, Step: bs.reclaimBlobs})
}

// enabled reports whether the store's format allows blob files.
func (bs *blobs) enabled() bool { return bs.format.Load() >= blobFormat }

// setTables notes which tables have blob files, and raises the store's format for the first of them. A dropped table
// stays noted, or a compaction before its deletion would copy all its rows into SSTables. REQUIRES: Engine.mu is held.
func (bs *blobs) setTables(old, next *tableSet, kinds map[row.StorageID]TableKind) error {
	next.inBlobs = cloneOrMake(old.inBlobs)
	for id, kind := range kinds {
		if kind == InBlobFiles {
			next.inBlobs[id] = true
		} else {
			delete(next.inBlobs, id)
		}
	}
	if len(next.inBlobs) == 0 {
		return nil
	}
	return bs.enableBlobFiles(blobFormat)
}

// enableBlobFiles raises the store's format, and then Pebble's.
func (e *engineCore) enableBlobFiles(format int) error {
	if err := e.raiseFormat(format); err != nil {
		return err
	}
	e.formatMu.Lock() // Pebble refuses a second caller
	defer e.formatMu.Unlock()
	if e.db.FormatMajorVersion() >= pebble.FormatValueSeparation {
		return nil
	}
	if err := e.db.RatchetFormatMajorVersion(pebble.FormatValueSeparation); err != nil {
		return fmt.Errorf("storage: enable blob files in %s: %w", e.dir, err)
	}
	return nil
}
