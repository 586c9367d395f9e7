package direct

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sort"
	"sync/atomic"
	"time"
	"unsafe"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/sstable/blob"
	"github.com/cockroachdb/pebble/v2/sstable/block"
	"github.com/cockroachdb/pebble/v2/sstable/colblk"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/klauspost/compress/zstd"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

const (
	// maxMetaBlock is the same for a block of the index, or a filter.
	maxMetaBlock = 16 << 20
	// maxTokenBlocks is how many blocks are searched for a key. The index knows only tokens, so rows of larger
	// partitions are left to Pebble.
	maxTokenBlocks = 2
	// maxReferenceBytes is the mean size of entries up to which a block counts as one of keys and references.
	maxReferenceBytes = 128
	// minBufferBytes is the smallest buffer for blocks: twice the size at which the engine ends a block.
	minBufferBytes = 16 << 10
)

// maxDirectBlock is the largest block of rows that is read directly, in bytes. It bounds the reused buffers.
var maxDirectBlock = sizes.Vary("direct.maxDirectBlock", 2<<20, 512)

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
	filter      []byte   // nil on the last level, where most keys that are asked for exist
	first, end  []byte   // all range deletions are within [first, end)
	blobs       []uint64 // the numbers of the blob files that it refers to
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
	d.openTables.Add(1)
	d.Blobs.descriptors.shrink(d.blobDescriptors())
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
		if len(index.blobs) > 0 {
			for _, b := range index.blocks {
				t.d.blocks.forget(cacheKey{t.number, b.offset})
			}
		}
	}
	t.d.openTables.Add(-1)
	return t.File.Close()
}

// search adds the file's entries for a key to a lookup. It reports false if Pebble has to read the key.
func (t *openTable) search(key []byte, f *listedFile, l *lookup) bool {
	if !t.enter() {
		return false
	}
	defer func() { _ = t.leave() }() // the file was only read
	index := t.loadIndex(f)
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
		if t.searchBlock(index, b, key, l) != nil {
			return false
		}
	}
	return true
}

// searchBlock adds a block's entries for a key to a lookup. A block that has mostly references is cached, because it
// serves hundreds of rows.
func (t *openTable) searchBlock(index *blockIndex, b indexedBlock, key []byte, l *lookup) error {
	cache, at := &t.d.blocks, cacheKey{t.number, b.offset}
	var cached *entry[cachedBlock]
	if len(index.blobs) > 0 {
		cached = cache.get(at)
	}
	if cached == nil {
		data, err := l.readBlock(t.File, block.Handle{Offset: b.offset, Length: uint64(b.length)}, index.checksum, maxDirectBlock)
		if err != nil {
			return err
		}
		l.decoder.Init(l.schema, data)
		most := min(maxCachedBlock, maxReferenceBytes*l.decoder.BlockDecoder().Rows())
		if len(index.blobs) == 0 || len(data) > most || !cache.admits(at) {
			return l.collect(&l.decoder, key, index.blobs)
		}
		cached = cache.newEntry(at, data)
		cached.value.keys.Init(l.schema, cached.value.data)
		cache.add(cached)
	}
	defer cache.release(cached)
	return l.collect(&cached.value.keys, key, index.blobs)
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
func (t *openTable) loadIndex(f *listedFile) *blockIndex {
	if index := t.index.Load(); index != nil {
		return index
	}
	if t.tried.Load() || t.d.held.Load()+t.needs.Load() > t.d.cacheBytes/indexShare || t.tried.Swap(true) {
		return nil
	}
	index, err := t.d.readIndex(t.File, f.bottom)
	if err != nil {
		return nil // Pebble reads the file, and reports what is wrong with it
	}
	for _, id := range f.info.GetBlobReferenceFiles() {
		index.blobs = append(index.blobs, uint64(id))
	}
	index.size = int64(len(index.filter) + 8*cap(index.blobs) + cap(index.blocks)*int(unsafe.Sizeof(indexedBlock{})))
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
	if !layout.Format.BlockColumnar() || r.Attributes.Intersects(sstable.AttributeValueBlocks) {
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
		b := indexedBlock{offset: handle.Offset, length: uint32(min(handle.Length, uint64(maxDirectBlock)+1))}
		b.storage, b.token = storageAndToken(it.Separator())
		x.blocks = append(x.blocks, b)
	}
	return nil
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
	cost          *ReadCost     // nil: reads are not timed
}

// readBlock returns a block of at most so many bytes, checked and decompressed. It is valid until the next call.
func (b *blockBuffers) readBlock(f vfs.File, h block.Handle, checksum block.ChecksumType, most int) ([]byte, error) {
	if h.Length > uint64(most) {
		return nil, errNotDirect
	}
	b.stored = alignedBytes(b.stored, int(h.Length)+block.TrailerLen)
	b.sums.Type = checksum
	var began time.Time
	if b.cost != nil {
		began = time.Now()
	}
	if err := readChecked(f, b.stored, int64(h.Offset), &b.sums); err != nil {
		return nil, err
	}
	if b.cost != nil {
		b.cost.add(len(b.stored), began)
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

// ReadChecked reads one whole block as it is stored, and verifies its CRC.
func ReadChecked(f vfs.File, p []byte, offset int64) error {
	return readChecked(f, p, offset, &block.Checksummer{Type: block.ChecksumTypeCRC32c})
}

func readChecked(f vfs.File, p []byte, offset int64, sums *block.Checksummer) error {
	if n, err := f.ReadAt(p, offset); n < len(p) {
		return cmp.Or(err, io.EOF)
	}
	// Pebble's ValidateChecksum would search for a flipped bit, which takes many seconds in a large block.
	if end := len(p) - block.TrailerLen; sums.Checksum(p[:end], p[end]) != binary.LittleEndian.Uint32(p[end+1:]) {
		return fmt.Errorf("%w: the block at offset %d has a wrong checksum", pebble.ErrCorruption, offset)
	}
	return nil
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

	blobs     *BlobFiles
	values    blockBuffers // for the block of a blob file
	reference []byte       // of the iterator's entry; nil: its value is in the SSTable

	merged   pebble.ValueMerger // of the entries so far; nil: none
	complete bool               // older entries don't count
}

func newLookup(o *sstable.ReaderOptions, blobs *BlobFiles) *lookup {
	l := &lookup{merger: o.Merger, blobs: blobs}
	for _, l.schema = range o.KeySchemas { // there is one, and Pebble opens no file that has another
		l.it.InitOnce(l.schema, o.Comparer, newReferenceSink(l, sstable.DebugHandlesBlobContext.BlobHandleFn))
	}
	return l
}

// referenceSink receives the references that a lookup's iterator meets. V is Pebble's InternalValue, which is not exported.
type referenceSink[V any] struct{ l *lookup }

// newReferenceSink uses its second argument only to infer V.
func newReferenceSink[V any](l *lookup, _ func(blob.InlineHandlePreface, []byte) V) referenceSink[V] {
	return referenceSink[V]{l}
}

// GetInternalValueForPrefixAndValueHandle implements block.GetInternalValueForPrefixAndValueHandler.
func (s referenceSink[V]) GetInternalValueForPrefixAndValueHandle(handle []byte) (empty V) {
	s.l.reference = handle[1:] // after a byte for its kind: files with value blocks are left to Pebble
	return empty
}

// collect adds a block's entries for a key. blobs are the files that its SSTable refers to.
func (l *lookup) collect(keys *colblk.DataBlockDecoder, key []byte, blobs []uint64) error {
	l.reference = nil
	err := l.it.Init(keys, block.NoTransforms)
	if err != nil {
		return err
	}
	for kv := l.it.SeekGE(key, 0); err == nil && !l.complete && kv != nil && bytes.Equal(kv.K.UserKey, key); kv = l.it.Next() {
		if l.reference != nil { // only a Set can have one
			l.complete = true
			return l.addReferenced(key, blobs)
		}
		err = l.take(key, kv.Kind(), kv.InPlaceValue())
	}
	return err
}

// take adds the next older entry.
func (l *lookup) take(key []byte, kind pebble.InternalKeyKind, value []byte) error {
	l.complete = kind != pebble.InternalKeyKindMerge
	switch kind {
	case pebble.InternalKeyKindMerge, pebble.InternalKeyKindSet, pebble.InternalKeyKindSetWithDelete:
		return l.add(key, value)
	case pebble.InternalKeyKindDelete, pebble.InternalKeyKindDeleteSized:
		return nil
	}
	return errNotDirect
}

// addReferenced adds a value from a blob file. Its block is not cached: the row cache keeps the rows that are read often.
func (l *lookup) addReferenced(key []byte, blobs []uint64) error {
	preface, rest := blob.DecodeInlineHandlePreface(l.reference)
	if int(preface.ReferenceID) >= len(blobs) || int(preface.ValueLen) > maxDirectBlock {
		return errNotDirect
	}
	handle := blob.DecodeHandleSuffix(rest)
	data, err := l.blobs.readBlock(cacheKey{blobs[preface.ReferenceID], uint64(handle.BlockID)}, &l.values, nil)
	if err != nil {
		return err
	}
	values := decodeValues(data)
	value, err := valueIn(&values, handle, int(preface.ValueLen))
	if err != nil {
		return err
	}
	return l.add(key, value)
}

func (l *lookup) add(key, value []byte) (err error) {
	if l.merged != nil {
		return l.merged.MergeOlder(value)
	}
	l.merged, err = l.merger.Merge(key, value)
	return err
}
