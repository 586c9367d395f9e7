package direct

import (
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// BlobFiles keeps the descriptors and the indexes of the blob files that were read last. A large store has more blob
// files than descriptors, so an index outlasts its file's descriptor. Safe for concurrent use.
type BlobFiles struct {
	open        func(number uint64) (vfs.File, error)
	descriptors lru[vfs.File]
	indexes     lru[blobIndex]
	memory      reservation // of indexes

	deletions, opens, reads atomic.Uint64
}

func (b *BlobFiles) init(from *pebble.Cache, indexBytes int64, descriptors func() int64) {
	b.memory.from = from
	b.descriptors.init(descriptors, func(e *entry[vfs.File]) { _ = e.value.Close() }) // it was only read
	b.indexes.init(func() int64 { return indexBytes }, func(*entry[blobIndex]) {})
}

// Opens returns how often a blob file was opened.
func (b *BlobFiles) Opens() uint64 { return b.opens.Load() }

// Reads returns the number of blocks that were read from blob files.
func (b *BlobFiles) Reads() uint64 { return b.reads.Load() }

// Deleted closes a file that was just deleted, so that its disk space returns.
func (b *BlobFiles) Deleted(number uint64) {
	b.deletions.Add(1)
	b.descriptors.remove(cacheKey{file: number})
	b.indexes.remove(cacheKey{file: number})
}

// Close closes all files. A later read opens its file again.
func (b *BlobFiles) Close() { b.descriptors.shrink(0) }

// descriptor returns an open file, which the caller has to release.
func (b *BlobFiles) descriptor(number uint64) (*entry[vfs.File], error) {
	key := cacheKey{file: number}
	if e := b.descriptors.get(key); e != nil {
		return e, nil
	}
	deletions := b.deletions.Load()
	f, err := b.open(number)
	if err != nil {
		return nil, err
	}
	b.opens.Add(1)
	e := &entry[vfs.File]{key: key, value: f, cost: 1}
	b.descriptors.add(e)
	if b.deletions.Load() != deletions { // Deleted may have missed this descriptor
		b.descriptors.remove(key)
	}
	return e, nil
}

// index returns the index of a file.
func (b *BlobFiles) index(number uint64) (*blobIndex, error) {
	key := cacheKey{file: number}
	e := b.indexes.get(key)
	if e == nil {
		f, err := b.descriptor(number)
		if err != nil {
			return nil, err
		}
		defer b.descriptors.release(f)
		e = &entry[blobIndex]{key: key}
		if err := e.value.read(f.value); err != nil {
			return nil, err
		}
		e.cost = e.value.bytes
		b.indexes.add(e)
		b.memory.cover(b.indexes.cost.Load())
	}
	b.indexes.release(e) // the memory of an index is not reused
	return &e.value, nil
}

// Size checks the footer and the index of a file, and returns the file's size.
func (b *BlobFiles) Size(number uint64) (int64, error) {
	x, err := b.index(number)
	if err != nil {
		return 0, err
	}
	return x.size, nil
}

// ReadAt reads the footer or one whole block of a file as it is stored. Without an error, its checksum is right.
func (b *BlobFiles) ReadAt(number uint64, p []byte, offset int64) error {
	x, err := b.index(number)
	if err != nil {
		return err
	}
	if offset == x.size-blobFooterBytes {
		copy(p, x.footer[:])
		return nil
	}
	f, err := b.descriptor(number)
	if err != nil {
		return err
	}
	defer b.descriptors.release(f)
	b.reads.Add(1)
	return ReadChecked(f.value, p, offset)
}

// readBlock returns a block of values, which is valid until the buffers are used again. ahead may be nil.
func (b *BlobFiles) readBlock(at cacheKey, into *blockBuffers, ahead *readAhead) ([]byte, error) {
	x, err := b.index(at.file)
	if err != nil {
		return nil, err
	}
	f, err := b.descriptor(at.file)
	if err != nil {
		return nil, err
	}
	defer b.descriptors.release(f)
	b.reads.Add(1)
	data, err := x.readBlock(f.value, int(at.block), into)
	if err == nil && ahead != nil {
		ahead.advance(f.value, int64(x.offsets.At(int(at.block)+1)), x.size)
	}
	return data, err
}

// The kernel is asked for minReadAhead bytes at first, and for twice as many each time, up to maxReadAhead.
const (
	minReadAhead = 32 << 10
	maxReadAhead = 256 << 10
)

// readAhead is the last part of a file that the kernel was asked to load. Each block inherits it from the block before.
type readAhead struct{ end, bytes int64 }

// advance asks for the next part once the reads have passed the middle of the last one.
func (r *readAhead) advance(f vfs.File, offset, fileSize int64) {
	if from := max(r.end, offset); offset >= r.end-r.bytes/2 && from < fileSize {
		r.bytes = min(max(minReadAhead, 2*r.bytes), maxReadAhead)
		r.end = from + r.bytes
		_ = f.Prefetch(from, r.bytes) // it is only a hint
	}
}
