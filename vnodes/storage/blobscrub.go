package storage

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/sstable/blob"
)

// allBlobs returns the numbers of the blob files that some SSTables refer to, ascending.
func allBlobs(files []pebble.SSTableInfo) (numbers []uint64) {
	for i := range files {
		numbers = append(numbers, blobsOf(&files[i])...)
	}
	slices.Sort(numbers)
	return slices.Compact(numbers)
}

// referrers returns the SSTables that refer to a blob file.
func (e *Engine) referrers(number uint64) ([]pebble.SSTableInfo, error) {
	files, err := e.files()
	return slices.DeleteFunc(files, func(f pebble.SSTableInfo) bool { return !slices.Contains(blobsOf(&f), number) }), err
}

// checkBlobsExist refuses a store that lacks a blob file, as Pebble does for SSTables.
// REQUIRES: SetTables was not called yet, so no blob file is being made.
func (e *Engine) checkBlobsExist(o *Options) error {
	if o.scrubbing || !e.blobs.enabled.Load() {
		return nil
	}
	names, err := e.fs.List(e.dir)
	if err != nil {
		return err
	}
	slices.Sort(names)
	files, err := e.files()
	for _, number := range allBlobs(files) {
		if _, found := slices.BinarySearch(names, blobName(number)); !found {
			return e.openError(fmt.Errorf("%w: %s is missing", pebble.ErrCorruption, blobName(number)))
		}
	}
	return err
}

// scrubBlob checks a blob file, and returns its size. The damage is nil if the file is whole, or no longer in use.
func (e *Engine) scrubBlob(ctx context.Context, r *blobReader, number uint64) (_ *Damage, size int, _ error) {
	d := &Damage{File: e.placement.realPath(e.blobPath(number)), blob: number}
	whole := map[blob.BlockID]bool{}
	if d.Why = r.open(e.fs.FS, e.blobPath(number)); d.Why == nil {
		for i := range r.blocks {
			_, err := r.block(i)
			whole[blob.BlockID(i)], d.Why = err == nil, cmp.Or(d.Why, err)
		}
		size, _ = r.size, r.file.Close() // it was only read
	}
	if d.Why == nil {
		return nil, size, nil
	}
	files, err := e.referrers(number)
	if len(files) == 0 {
		return nil, size, err
	}
	for i := range files {
		e.eachReference(ctx, &files[i], number, func(key []byte, in blob.BlockID) {
			if whole[in] {
				d.intact = append(d.intact, bytes.Clone(key))
			} else if span := e.spansOf(key, key)[0]; !slices.Contains(d.Spans, span) {
				d.Spans = append(d.Spans, span)
			}
		})
	}
	return d, size, nil
}

// eachReference calls do for the keys of an SSTable whose rows are in a blob file. It skips what it can't read of the
// SSTable, which scrubFile reports.
func (e *Engine) eachReference(ctx context.Context, f *pebble.SSTableInfo, number uint64, do func(key []byte, in blob.BlockID)) {
	r, err := e.openFile(ctx, e.pathOf(f))
	if err != nil {
		return
	}
	defer func() { _ = r.Close() }() // it was only read
	it, err := r.NewIter(sstable.NoTransforms, nil, nil, sstable.TableBlobContext{References: referencesOf(f.GetBlobReferenceFiles())})
	if err != nil {
		return
	}
	defer func() { _ = it.Close() }()
	visit := func(key []byte, v pebble.LazyValue) {
		inBounds := bytes.Compare(key, f.Smallest.UserKey) >= 0 && bytes.Compare(key, f.Largest.UserKey) <= 0 // of a virtual SSTable
		if inBounds && inBlobFile(v) && uint64(v.Fetcher.BlobFileID) == number {
			do(key, blob.DecodeHandleSuffix(v.ValueOrHandle).BlockID)
		}
	}
	for kv := it.First(); kv != nil; kv = it.Next() {
		visit(kv.K.UserKey, kv.V.LazyValue())
	}
	if it.Error() == nil {
		return
	}
	for kv := it.Last(); kv != nil; kv = it.Prev() {
		visit(kv.K.UserKey, kv.V.LazyValue())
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

// abandonBlob saves the intact rows of a damaged blob file, and compacts the SSTables that refer to it. Pebble then
// deletes it. REQUIRES: the damaged rows are cut out.
func (e *Engine) abandonBlob(ctx context.Context, d *Damage) error {
	for _, key := range d.intact {
		if err := e.writeAgain(key); err != nil {
			return err
		}
	}
	files, err := e.referrers(d.blob)
	for i := 0; err == nil && i < len(files); i++ {
		err = e.renew(ctx, &files[i])
	}
	if left, _ := e.referrers(d.blob); err == nil && len(left) > 0 {
		err = errors.New(d.File + " is still in use; run the repair again")
	}
	return err
}
