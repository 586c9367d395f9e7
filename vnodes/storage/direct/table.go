package direct

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/sstable/blob"
	"github.com/cockroachdb/pebble/v2/sstable/block"
	"github.com/cockroachdb/pebble/v2/sstable/colblk"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/klauspost/compress/zstd"

	"github.com/nodedb/nodedb/vnodes/base/buffers"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

const (
	// maxMetaBlock is the same for a block of the index, or a filter.
	maxMetaBlock = 16 << 20
	// maxReferenceBytes is the mean size of entries up to which a block counts as one of keys and references.
	maxReferenceBytes = 128
	// minBufferBytes is the smallest buffer for blocks: twice the size at which the engine ends a block.
	minBufferBytes = 16 << 10
)

// maxDirectBlock is the largest block of rows that is read directly, in bytes. It bounds the reused buffers.
var maxDirectBlock = sizes.Vary("direct.maxDirectBlock", 2<<20, 512)

// The engine's keys begin with a storage id and a token.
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
	blocks      blockList
	filter      []byte   // nil: the file may have any key
	first, end  []byte   // all range deletions are within [first, end)
	blobs       []uint64 // the numbers of the blob files that it refers to
	checksum    block.ChecksumType
	size        int64  // bytes
	giveToCache func() // ends the reservation of size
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
		t.d.filters.Add(-int64(len(index.filter)))
		index.giveToCache()
		if len(index.blobs) > 0 {
			for b := range index.blocks.all {
				t.d.blocks.forget(cacheKey{t.number, b.Offset})
			}
		}
	}
	t.d.openTables.Add(-1)
	return t.File.Close()
}

// search adds the file's entries for some keys of one partition, which ascend. It reports false if Pebble has to read them.
func (t *openTable) search(keys []sought, f *listedFile, l *lookup) bool {
	if !t.enter() {
		return false
	}
	defer func() { _ = t.leave() }() // the file was only read
	index := t.loadIndex(f)
	low, high := keys[0].key, keys[len(keys)-1].key
	if index == nil || bytes.Compare(low, index.end) < 0 && bytes.Compare(high, index.first) >= 0 {
		return false
	}
	if index.filter != nil &&
		!t.d.filter.MayContain(pebble.TableFilter, index.filter, t.d.format.Comparer.Split.Prefix(low)) {
		return true
	}
	var first, last indexedBlock
	for i := range keys {
		s := &keys[i]
		if !s.findBlocks(&index.blocks, &l.bound) {
			return false
		}
		for _, b := range s.blocks {
			if first.Length == 0 || b.Offset < first.Offset {
				first = b
			}
			if b.Offset >= last.Offset {
				last = b
			}
		}
	}
	file := l.window.over(t.File, first, last)
	l.decoded = indexedBlock{}
	for i := range keys {
		l.sought = &keys[i]
		for _, b := range l.blocks {
			if !l.complete && t.searchBlock(file, index, b, l) != nil {
				return false
			}
		}
	}
	return true
}

// findBlocks lists the blocks of a file that have to be searched. It reports false if they are too many or too large.
func (s *sought) findBlocks(list *blockList, scratch *[]byte) bool {
	if s.blocks = s.blocks[:0]; s.complete {
		return true
	}
	if s.blocks = list.find(s.blocks, s.key, scratch); len(s.blocks) > maxKeyBlocks {
		return false
	}
	if !s.header {
		return true
	}
	s.blocks = slices.DeleteFunc(s.blocks, func(b indexedBlock) bool { return !b.headers })
	return !slices.ContainsFunc(s.blocks, func(b indexedBlock) bool { return b.Length > maxWindow })
}

// searchBlock adds a block's entries for a key to a lookup. A block that has mostly references is cached, because it
// serves hundreds of rows.
func (t *openTable) searchBlock(file vfs.File, index *blockIndex, b indexedBlock, l *lookup) error {
	key := l.key
	if b == l.decoded {
		return l.collect(&l.decoder, key, index.blobs)
	}
	cache, at := &t.d.blocks, cacheKey{t.number, b.Offset}
	var cached *entry[cachedBlock]
	if len(index.blobs) > 0 {
		cached = cache.get(at)
	}
	if cached == nil {
		data, err := l.readBlock(file, b.Handle, index.checksum, maxDirectBlock)
		if err != nil {
			return err
		}
		l.decoder.Init(l.schema, data)
		l.decoded = b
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

// loadIndex returns the index, or nil. The first read of a file loads it, into memory that is taken from the block cache.
func (t *openTable) loadIndex(f *listedFile) *blockIndex {
	if index := t.index.Load(); index != nil {
		return index
	}
	room := t.d.indexRoom
	if f.below == 0 {
		room -= room / upperShare
	}
	if t.tried.Load() || t.d.held.Load()+t.needs.Load() > room || t.tried.Swap(true) {
		return nil
	}
	index, err := t.d.readIndex(t.File, f.below == 0)
	if err != nil {
		return nil // Pebble reads the file, and reports what is wrong with it
	}
	for _, id := range f.info.GetBlobReferenceFiles() {
		index.blobs = append(index.blobs, uint64(id))
	}
	// The level above the last has most of the filters. Going without one costs a read, as loading it each time would.
	if f.below == 1 && t.d.filters.Load()+int64(len(index.filter)) > t.d.filterRoom.Load() {
		index.filter = nil
	}
	index.size = int64(len(index.filter) + 8*cap(index.blobs) + index.blocks.memory())
	if t.d.held.Add(index.size) > room {
		t.d.held.Add(-index.size)
		t.needs.Store(index.size)
		t.tried.Store(false) // again when other files have made room
		return nil
	}
	t.d.filters.Add(int64(len(index.filter)))
	index.giveToCache = t.d.cache.Reserve(int(index.size))
	t.index.Store(index)
	return index
}

// borrowedFile is a file that somebody else closes.
type borrowedFile struct{ vfs.File }

func (borrowedFile) Close() error { return nil }

func (d *Reader) readIndex(f vfs.File, bottom bool) (_ *blockIndex, err error) {
	if f, err = withTail(f); err != nil {
		return nil, err
	}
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
	blocks := make([]separatedBlock, 0, len(layout.Data))
	x := &blockIndex{checksum: r.BlockReader().ChecksumType()}
	var buffers blockBuffers
	for _, handle := range layout.Index {
		data, err := buffers.readBlock(f, handle, x.checksum, maxMetaBlock)
		if err == nil {
			blocks, err = appendBlocks(blocks, r, data)
		}
		if err != nil {
			return nil, err
		}
	}
	if x.blocks, err = newBlockList(blocks); err != nil {
		return nil, err
	}
	// On the last level a filter saves a read only for the few rows that are newer or absent, so only a small one is kept.
	handle, ok := layout.FilterByName("fullfilter." + d.filter.Name())
	if ok && (!bottom || int(handle.Length) <= x.blocks.memory()/2) {
		data, err := buffers.readBlock(f, handle, x.checksum, maxMetaBlock)
		if err != nil {
			return nil, err
		}
		x.filter = bytes.Clone(data)
	}
	return x, x.addDeletions(r)
}

// appendBlocks appends the entries of one block of a file's index.
func appendBlocks(blocks []separatedBlock, r *sstable.Reader, data []byte) ([]separatedBlock, error) {
	var it colblk.IndexIter
	if err := it.Init(r.Comparer, data, block.NoTransforms); err != nil {
		return nil, err
	}
	marks := r.UserProperties[headersProperty]
	for ok := it.First(); ok; ok = it.Next() {
		handle, err := it.BlockHandleWithProperties()
		if err != nil {
			return nil, err
		}
		b := indexedBlock{handle.Handle, mayHaveHeaders(marks, handle.Props)}
		blocks = append(blocks, separatedBlock{b, bytes.Clone(it.Separator())})
	}
	return blocks, nil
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

// spoil says that nobody looks at the last block any more.
func (b *blockBuffers) spoil() {
	buffers.Spoil(slices.Clip(b.stored))
	buffers.Spoil(slices.Clip(b.plain))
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

	window  window
	decoded indexedBlock // the block of the current file that decoder has
	bound   []byte       // scratch

	keys    [2]sought // a header and a row
	*sought           // the one whose entries are being added
}

// sought is a key, and what a lookup has found of it.
type sought struct {
	key      []byte
	header   bool
	room     int                // for more bytes of a header's entries
	blocks   []indexedBlock     // of the current file
	merged   pebble.ValueMerger // of the entries so far; nil: none
	complete bool               // older entries don't count
}

// end returns the entries, and makes s ready for another key.
func (s *sought) end() pebble.ValueMerger {
	merged := s.merged
	*s = sought{blocks: s.blocks}
	return merged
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
	if l.room -= len(value); l.header && l.room < 0 {
		return errNotDirect
	}
	if l.merged != nil {
		return l.merged.MergeOlder(value)
	}
	l.merged, err = l.merger.Merge(key, value)
	return err
}
