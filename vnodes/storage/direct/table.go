package direct

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sort"
	"sync/atomic"
	"unsafe"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/sstable/block"
	"github.com/cockroachdb/pebble/v2/sstable/colblk"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/klauspost/compress/zstd"
)

const (
	// maxDirectBlock is the largest block of rows that is read directly, in bytes. It bounds the reused buffers.
	maxDirectBlock = 2 << 20
	// maxMetaBlock is the same for a block of the index, or a filter.
	maxMetaBlock = 16 << 20
	// maxTokenBlocks is how many blocks are searched for a key. The index knows only tokens, so rows of larger
	// partitions are left to Pebble.
	maxTokenBlocks = 2
	// minBufferBytes is the smallest buffer for blocks: twice the size at which the engine ends a block.
	minBufferBytes = 16 << 10
)

// Searches compare only the first fixedBytes of a key, as two integers. In the engine's keys these are the storage id
// and the token. With other keys the results are still right, because the integers have the order of the bytes.
const (
	storageBytes = 4
	fixedBytes   = storageBytes + 8
)

var errNotDirect = errors.New("only Pebble can read this")

// openTable is an SSTable that Pebble has open. Direct reads share the file, so they need no file descriptors, and
// what they know of it is dropped when Pebble closes it.
type openTable struct {
	vfs.File
	d      *Reader
	number uint64
	users  atomic.Int32 // Pebble, and the reads under way; the last one closes the file
	tried  atomic.Bool  // to load the index
	needs  atomic.Int64 // bytes of the index, if there was no room for it
	index  atomic.Pointer[blockIndex]
}

// blockIndex says where a key may be in an SSTable.
type blockIndex struct {
	blocks      []indexedBlock
	filter      []byte // nil on the last level, where most keys that are asked for exist
	first, end  []byte // all range deletions are within [first, end)
	checksum    block.ChecksumType
	size        int64  // bytes
	giveToCache func() // ends the reservation of size
}

// indexedBlock is a block of rows. No key in it has a later storage id and token, and no key after it an earlier one.
type indexedBlock struct {
	token   uint64
	storage uint32
	length  uint32
	offset  uint64
}

// storageAndToken returns the storage id and token of a key or separator. A short one is padded, which keeps the order.
func storageAndToken(key []byte) (storage uint32, token uint64) {
	var padded [fixedBytes]byte
	copy(padded[:], key)
	return binary.BigEndian.Uint32(padded[:]), binary.BigEndian.Uint64(padded[storageBytes:])
}

// Share returns the file that Pebble's cache of open SSTables is to use in place of f, the SSTable with that number.
// Direct reads use the file until Pebble closes it.
func (d *Reader) Share(number uint64, f vfs.File) vfs.File {
	t := &openTable{File: f, d: d, number: number}
	t.users.Store(1)
	d.open.LoadOrStore(number, t)
	return t
}

// Close implements vfs.File.
func (t *openTable) Close() error {
	t.d.open.CompareAndDelete(t.number, t)
	return t.leave()
}

// enter keeps the file open until leave. It reports false if the file is closed.
func (t *openTable) enter() bool {
	for {
		if n := t.users.Load(); n <= 0 || t.users.CompareAndSwap(n, n+1) {
			return n > 0
		}
	}
}

func (t *openTable) leave() error {
	if t.users.Add(-1) > 0 {
		return nil
	}
	if index := t.index.Swap(nil); index != nil {
		t.d.held.Add(-index.size)
		index.giveToCache()
	}
	return t.File.Close()
}

// search adds the file's entries for a key to a lookup. It reports false if Pebble has to read the key.
func (t *openTable) search(key []byte, bottom bool, l *lookup) bool {
	if !t.enter() {
		return false
	}
	defer func() { _ = t.leave() }() // the file was only read
	index := t.loadIndex(bottom)
	if index == nil || bytes.Compare(key, index.end) < 0 && bytes.Compare(key, index.first) >= 0 {
		return false
	}
	if index.filter != nil &&
		!t.d.filter.MayContain(pebble.TableFilter, index.filter, t.d.format.Comparer.Split.Prefix(key)) {
		return true
	}
	blocks := index.blocksFor(key)
	if len(blocks) > maxTokenBlocks {
		return false
	}
	for _, b := range blocks {
		data, err := l.readBlock(t.File, block.Handle{Offset: b.offset, Length: uint64(b.length)}, index.checksum, maxDirectBlock)
		if err != nil || l.collect(data, key) != nil {
			return false
		}
	}
	return true
}

// blocksFor returns the blocks that may have a key, but at most one more than maxTokenBlocks.
func (x *blockIndex) blocksFor(key []byte) []indexedBlock {
	storage, token := storageAndToken(key)
	blocks := x.blocks[sort.Search(len(x.blocks), func(i int) bool {
		b := &x.blocks[i]
		return b.storage > storage || b.storage == storage && b.token >= token
	}):]
	for i, b := range blocks {
		if b.token != token || b.storage != storage || i == maxTokenBlocks {
			return blocks[:i+1]
		}
	}
	return blocks
}

// loadIndex returns the index, or nil. The first read of a file loads it, into memory that is taken from the block cache.
func (t *openTable) loadIndex(bottom bool) *blockIndex {
	if index := t.index.Load(); index != nil {
		return index
	}
	if t.tried.Load() || t.d.held.Load()+t.needs.Load() > t.d.cacheBytes/indexShare || t.tried.Swap(true) {
		return nil
	}
	index, err := t.d.readIndex(t.File, bottom)
	if err != nil {
		return nil // Pebble reads the file, and reports what is wrong with it
	}
	index.size = int64(len(index.filter) + cap(index.blocks)*int(unsafe.Sizeof(indexedBlock{})))
	if t.d.held.Add(index.size) > t.d.cacheBytes/indexShare {
		t.d.held.Add(-index.size)
		t.needs.Store(index.size)
		t.tried.Store(false) // again when other files have made room
		return nil
	}
	index.giveToCache = t.d.cache.Reserve(int(index.size))
	t.index.Store(index)
	return index
}

// borrowedFile is a file that somebody else closes.
type borrowedFile struct{ vfs.File }

func (borrowedFile) Close() error { return nil }

func (d *Reader) readIndex(f vfs.File, bottom bool) (_ *blockIndex, err error) {
	readable, err := sstable.NewSimpleReadable(borrowedFile{f})
	if err != nil {
		return nil, err
	}
	r, err := sstable.NewReader(context.Background(), readable, d.format)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, r.Close()) }()
	layout, err := r.Layout()
	if err != nil {
		return nil, err
	}
	if !layout.Format.BlockColumnar() || r.Attributes.Intersects(sstable.AttributeValueBlocks|sstable.AttributeBlobValues) {
		return nil, errNotDirect
	}
	x := &blockIndex{blocks: make([]indexedBlock, 0, len(layout.Data)), checksum: r.BlockReader().ChecksumType()}
	var buffers blockBuffers
	for _, handle := range layout.Index {
		data, err := buffers.readBlock(f, handle, x.checksum, maxMetaBlock)
		if err == nil {
			err = x.addBlocks(d.format.Comparer, data)
		}
		if err != nil {
			return nil, err
		}
	}
	if handle, ok := layout.FilterByName("fullfilter." + d.filter.Name()); ok && !bottom {
		data, err := buffers.readBlock(f, handle, x.checksum, maxMetaBlock)
		if err != nil {
			return nil, err
		}
		x.filter = bytes.Clone(data)
	}
	return x, x.addDeletions(r)
}

// addBlocks adds the entries of one block of Pebble's index.
func (x *blockIndex) addBlocks(comparer *pebble.Comparer, data []byte) error {
	var it colblk.IndexIter
	if err := it.Init(comparer, data, block.NoTransforms); err != nil {
		return err
	}
	for ok := it.First(); ok; ok = it.Next() {
		handle, err := it.BlockHandleWithProperties()
		if err != nil {
			return err
		}
		b := indexedBlock{offset: handle.Offset, length: uint32(min(handle.Length, maxDirectBlock+1))}
		b.storage, b.token = storageAndToken(it.Separator())
		x.blocks = append(x.blocks, b)
	}
	return nil
}

// BlockStarts returns, for each data block of an SSTable, a key at which a seek reads the next block. r reads that file.
func BlockStarts(fs vfs.FS, path string, r *sstable.Reader) (starts [][]byte, err error) {
	layout, err := r.Layout()
	if err != nil || !layout.Format.BlockColumnar() {
		return nil, errors.Join(errNotDirect, err)
	}
	f, err := fs.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // it was only read
	var buffers blockBuffers
	for _, handle := range layout.Index {
		var it colblk.IndexIter
		data, err := buffers.readBlock(f, handle, r.BlockReader().ChecksumType(), maxMetaBlock)
		if err == nil {
			err = it.Init(r.Comparer, data, block.NoTransforms)
		}
		if err != nil {
			return nil, err
		}
		for ok := it.First(); ok; ok = it.Next() {
			starts = append(starts, append(bytes.Clone(it.Separator()), 0))
		}
	}
	return starts, nil
}

// addDeletions notes the span of the file's range deletions.
func (x *blockIndex) addDeletions(r *sstable.Reader) error {
	it, err := r.NewRawRangeDelIter(context.Background(), sstable.NoFragmentTransforms, sstable.NoReadEnv)
	if it == nil || err != nil {
		return err
	}
	defer it.Close()
	span, err := it.First()
	if span == nil || err != nil {
		return err
	}
	x.first = bytes.Clone(span.Start)
	if span, err = it.Last(); err != nil {
		return err
	}
	x.end = bytes.Clone(span.End)
	return nil
}

// blockBuffers reads one block after another into the same memory.
type blockBuffers struct {
	stored, plain []byte
	sums          block.Checksummer
	zstd          *zstd.Decoder // Pebble makes a new one for each block
}

// readBlock returns a block of at most so many bytes, checked and decompressed. It is valid until the next call.
func (b *blockBuffers) readBlock(f vfs.File, h block.Handle, checksum block.ChecksumType, most int) ([]byte, error) {
	if h.Length > uint64(most) {
		return nil, errNotDirect
	}
	b.stored = alignedBytes(b.stored, int(h.Length)+block.TrailerLen)
	if n, err := f.ReadAt(b.stored, int64(h.Offset)); n < len(b.stored) {
		return nil, errors.Join(errNotDirect, err)
	}
	// Pebble's ValidateChecksum would search for a flipped bit, which takes many seconds in a large block.
	b.sums.Type = checksum
	if b.sums.Checksum(b.stored[:h.Length], b.stored[h.Length]) != binary.LittleEndian.Uint32(b.stored[h.Length+1:]) {
		return nil, fmt.Errorf("%w: the block at offset %d has a wrong checksum", pebble.ErrCorruption, h.Offset)
	}
	data, codec := b.stored[:h.Length], block.CompressionIndicator(b.stored[h.Length])
	if codec == block.NoCompressionIndicator {
		return data, nil
	}
	size, err := block.DecompressedLen(codec, data)
	if err != nil || size > most {
		return nil, errors.Join(errNotDirect, err)
	}
	b.plain = alignedBytes(b.plain, size)
	if codec != block.ZstdCompressionIndicator {
		return b.plain, block.DecompressInto(codec, data, b.plain)
	}
	if b.zstd == nil {
		if b.zstd, err = zstd.NewReader(nil, zstd.WithDecoderConcurrency(1)); err != nil {
			return nil, err
		}
	}
	_, sizeBytes := binary.Uvarint(data)
	plain, err := b.zstd.DecodeAll(data[sizeBytes:], b.plain[:0])
	if err == nil && len(plain) != size {
		err = errNotDirect
	}
	return plain, err
}

// alignedBytes returns n bytes, in buf if they fit. Pebble's decoders need the alignment of Go's larger allocations.
func alignedBytes(buf []byte, n int) []byte {
	if n > cap(buf) {
		return make([]byte, n, max(n+n/8, minBufferBytes))
	}
	return buf[:n]
}

// lookup is the state of one direct read, and is reused.
type lookup struct {
	blockBuffers
	merger  *pebble.Merger
	schema  *colblk.KeySchema
	decoder colblk.DataBlockDecoder
	it      colblk.DataBlockIter

	merged   pebble.ValueMerger // of the entries so far; nil: none
	complete bool               // older entries don't count
}

func newLookup(o *sstable.ReaderOptions) *lookup {
	l := &lookup{merger: o.Merger}
	for _, l.schema = range o.KeySchemas { // there is one, and Pebble opens no file that has another
		l.it.InitOnce(l.schema, o.Comparer, nil)
	}
	return l
}

// collect adds a block's entries for a key.
func (l *lookup) collect(data, key []byte) error {
	l.decoder.Init(l.schema, data)
	err := l.it.Init(&l.decoder, block.NoTransforms)
	if err != nil {
		return err
	}
	for kv := l.it.SeekGE(key, 0); err == nil && !l.complete && kv != nil && bytes.Equal(kv.K.UserKey, key); kv = l.it.Next() {
		switch kv.Kind() {
		case pebble.InternalKeyKindMerge:
			err = l.add(key, kv.InPlaceValue())
		case pebble.InternalKeyKindSet, pebble.InternalKeyKindSetWithDelete:
			l.complete, err = true, l.add(key, kv.InPlaceValue())
		case pebble.InternalKeyKindDelete, pebble.InternalKeyKindDeleteSized:
			l.complete = true
		default:
			err = errNotDirect
		}
	}
	return err
}

func (l *lookup) add(key, value []byte) (err error) {
	if l.merged != nil {
		return l.merged.MergeOlder(value)
	}
	l.merged, err = l.merger.Merge(key, value)
	return err
}
