package storage

import (
	"bytes"
	"context"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/sstable/blob"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/storage/direct"
)

// This file reads SSTables that may be damaged.

// eachReadable visits the entries of all sound blocks of an SSTable's file, in key order.
func (e *engineCore) eachReadable(ctx context.Context, f *pebble.SSTableInfo, visit func(pebble.InternalKey, pebble.LazyValue)) {
	r, err := e.openFile(ctx, new(sched.Task), e.pathOf(f)) // the caller may hold the stripes
	if err != nil {
		return
	}
	defer func() { _ = r.Close() }() // it was only read
	it, err := r.NewIter(sstable.NoTransforms, nil, nil, sstable.TableBlobContext{References: referencesOf(f.GetBlobReferenceFiles())})
	if err != nil {
		return
	}
	defer func() { _ = it.Close() }() // it reports the damage again
	var visited []byte
	readToEnd := func(start []byte) bool {
		for kv := it.SeekGE(start, 0); kv != nil; kv = it.Next() {
			visited = append(visited[:0], kv.K.UserKey...)
			visit(kv.K, kv.V.LazyValue())
		}
		return it.Error() == nil
	}
	if readToEnd([]byte{0}) {
		return
	}
	starts, err := direct.BlockStarts(e.fs.FS, e.pathOf(f), r)
	if err != nil { // a part of the index is damaged
		_, tail := unreadable(ctx, r, []byte{}, []byte{})
		starts = [][]byte{tail}
	}
	for _, start := range starts {
		if bytes.Compare(start, visited) > 0 && readToEnd(start) {
			return
		}
	}
}

// references implements sstable.BlobReferences. It is generic because Pebble doesn't export the type of its ids.
type references[ID comparable] []ID

func referencesOf[ID comparable](ids []ID) references[ID] { return ids }

func (r references[ID]) BlobFileIDByID(i blob.ReferenceID) ID { return r[i] }

func (r references[ID]) IDByBlobFileID(id ID) (blob.ReferenceID, bool) {
	i := slices.Index(r, id)
	return blob.ReferenceID(i), i >= 0
}

// largeBlock is the size from which on a blockChecker verifies a read.
const largeBlock = 64 << 10

// blockChecker verifies large blocks before Pebble does. After a wrong checksum, Pebble 2.1.7 computes it 300,000 more
// times in search of a flipped bit, which takes minutes for a megabyte. REQUIRES: each large read is of one whole block.
type blockChecker struct{ vfs.File }

// ReadAt implements vfs.File.
func (f blockChecker) ReadAt(p []byte, offset int64) (int, error) {
	if len(p) < largeBlock {
		return f.File.ReadAt(p, offset)
	}
	if err := direct.ReadChecked(f.File, p, offset); err != nil {
		return 0, err
	}
	return len(p), nil
}
