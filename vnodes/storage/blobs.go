package storage

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/row"
)

// minBlobBytes is the smallest row that goes to a blob file. Tombstones are smaller.
const minBlobBytes = 256

// blobs is the part of the engine for tables of the kind InBlobFiles (FILES.md, "Blob files"). A flush writes their
// rows to blob files, and compactions copy only keys and references.
//
// Invariants:
//  1. Such a table answers as any other. A write becomes a Set only where its key holds nothing (setNewRows).
//  2. A blob file has rows of one table, and never changes. Pebble's rewriting of blob files is off, so the id in a
//     reference is the number in the file's name.
//  3. The format file says blobFormat before Pebble's format is raised.
type blobs struct {
	part
	look chan struct{} // wakes reclaimBlobs, capacity 1

	failures blobFailures

	reads, relocated atomic.Uint64 // rows; bytes
	pause            time.Duration // before the next run of reclaimBlobs, which alone uses it
}

func (bs *blobs) init(core *engineCore) { bs.engineCore, bs.look = core, make(chan struct{}, 1) }

func (bs *blobs) start() {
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
	if len(next.inBlobs) == 0 || bs.db.FormatMajorVersion() >= pebble.FormatValueSeparation {
		return nil
	}
	if err := bs.raiseFormat(blobFormat); err != nil {
		return err
	}
	if err := bs.db.RatchetFormatMajorVersion(pebble.FormatValueSeparation); err != nil {
		return fmt.Errorf("storage: enable blob files in %s: %w", bs.dir, err)
	}
	return nil
}

// blobPolicy is Pebble's policy for the spans that blobSpan allows blob files.
func (bs *blobs) blobPolicy() pebble.ValueSeparationPolicy {
	policy := pebble.ValueSeparationPolicy{
		Enabled:               bs.enabled(),
		MinimumSize:           minBlobBytes,
		MaxBlobReferenceDepth: math.MaxInt32, // a row is one read wherever it is, so locality is worth no rewrite
		TargetGarbageRatio:    1,             // invariant 2
	}
	if bs.tables.Load().inBlobs == nil {
		policy.MinimumSize = math.MaxInt
	}
	return policy
}

// blobSpan says whether the files that begin at a key may refer to blob files. They have to end by end (nil: nowhere), and
// it returns the end that also keeps them in one table. Until the first ChangeTables, every table keeps the references
// that it has, and blobPolicy adds none.
func (bs *blobs) blobSpan(s *tableSet, start, end []byte) (pebble.ValueStoragePolicy, []byte) {
	id := tableOfBound(start)
	if !bs.enabled() || s.inBlobs != nil && !s.inBlobs[id] {
		return pebble.ValueStorageLowReadLatency, end
	}
	if _, upper := tableSpan(id); end == nil || bytes.Compare(upper, end) < 0 {
		end = upper
	}
	return pebble.ValueStorageDefault, end
}

// setNewRows turns a batch's merge operands into Sets, in tables with blob files and for keys that hold nothing. Pebble
// moves only Sets to blob files. A Set on top of anything would erase it, so those operands stay what they are.
//
// REQUIRES: the batch's stripes are held exclusively.
func (bs *blobs) setNewRows(w *write) error {
	it, err := bs.db.NewIter(nil)
	if err != nil {
		return err
	}
	seen := map[string]bool{}
	for ops := w.batch.Reader(); len(ops) > 0 && it.Error() == nil; {
		op := ops // its first byte is its kind, and Sets and merges have the same encoding
		kind, key, _, _, err := ops.Next()
		if err != nil {
			return errors.Join(err, it.Close())
		}
		if kind != pebble.InternalKeyKindMerge || !w.tables.inBlobs[tableOf(key)] {
			continue
		}
		if seen[string(key)] || it.SeekPrefixGE(key) && bytes.Equal(it.Key(), key) {
			w.overwritten = append(w.overwritten, tableOf(key))
		} else {
			op[0] = byte(pebble.InternalKeyKindSet)
		}
		seen[string(key)] = true
	}
	if err := it.Close(); err != nil {
		return bs.readError("look for a row before it is written", err)
	}
	return nil
}
