package direct

import (
	"bytes"
	"context"
	"encoding/binary"
	"math"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/rangekey"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/sstable/blob"
	"github.com/cockroachdb/pebble/v2/sstable/block"
	"github.com/cockroachdb/pebble/v2/sstable/colblk"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// This file reads the sound blocks of damaged files. An SSTable has its blocks in this order:
//
//	| entries ... | index ... | filter | range deletions | blob references | properties | metaindex | footer |
//
// Without the metaindex, a block is recognized by its number of columns, and by the bytes before its header.
type blockShape struct {
	before  uint32
	columns int
}

var (
	entriesShape   = blockShape{4, 7}
	deletionsShape = blockShape{4, 5}
	indexShape     = blockShape{0, 4}
	metaindexShape = blockShape{0, 2}
	valuesShape    = blockShape{0, 1} // of a blob file
)

func (s blockShape) fits(data []byte) bool {
	size := colblk.HeaderSize(s.columns, s.before)
	if len(data) < int(size) {
		return false
	}
	h, firstColumn := colblk.DecodeHeader(data[s.before:]), data[colblk.HeaderSize(0, s.before)+1:]
	return h.Version == colblk.Version1 && int(h.Columns) == s.columns && binary.LittleEndian.Uint32(firstColumn) == size
}

// isFilter recognizes a Bloom filter: | lines of 64 bytes | probes u8 | number of lines u32 |
func isFilter(data []byte) bool {
	n := len(data) - 5
	return n >= 0 && uint64(n) == 64*uint64(binary.LittleEndian.Uint32(data[n+1:]))
}

// Entry is an entry of an SSTable. It is valid until the next one is visited.
type Entry struct {
	Key   pebble.InternalKey
	Value []byte
	Blob  *blob.InlineHandle // nil unless the value is in a blob file
}

// Gap is unreadable entries. Their keys are at least First and at most Last. nil stands for an end of the file.
type Gap struct{ First, Last []byte }

// Remains is what is left of an SSTable besides its entries.
type Remains struct {
	Gaps       []Gap
	Indexed    bool              // Pebble can find the sound blocks
	Filter     []byte            // nil if it is damaged
	Properties map[string]string // likewise

	Deletions      []sstable.Span
	DeletionsKnown bool // the file has no further range deletions
}

// remainsReader is the state of ReadRemains.
type remainsReader struct {
	Remains
	*lookup
	file  vfs.File
	visit func(Entry)
	last  []byte // the key that was visited last
	inGap bool
}

// ReadRemains visits the entries of an SSTable's sound blocks, in order. r reads the same file, or is nil if Pebble
// can't open it.
func (d *Reader) ReadRemains(ctx context.Context, f vfs.File, r *sstable.Reader, visit func(Entry)) (Remains, error) {
	info, err := f.Stat()
	if err != nil {
		return Remains{}, err
	}
	w := &remainsReader{lookup: newLookup(&d.format, nil), file: f, visit: visit}
	if r == nil {
		if !w.search(uint64(info.Size())) {
			w.beginGap()
		}
		return w.Remains, nil
	}
	w.Properties, w.DeletionsKnown = r.UserProperties, w.copyDeletions(ctx, r) == nil
	layout, err := r.Layout()
	if err != nil {
		properties, err := r.ReadPropertiesBlock(ctx, nil)
		if err == nil {
			w.search(properties.DataSize)
		}
		return w.Remains, err
	}
	w.Indexed = true
	for _, h := range layout.Data {
		w.visitBlock(w.read(h.Handle))
	}
	if h, ok := layout.FilterByName("fullfilter." + d.filter.Name()); ok {
		w.Filter = bytes.Clone(w.read(h))
	}
	return w.Remains, nil
}

// read returns nil for a damaged block.
func (w *remainsReader) read(h block.Handle) []byte {
	data, err := w.readBlock(w.file, h, block.ChecksumTypeCRC32c, math.MaxInt32)
	if err != nil {
		return nil
	}
	return data
}

func (w *remainsReader) beginGap() {
	if !w.inGap {
		w.Gaps, w.inGap = append(w.Gaps, Gap{First: bytes.Clone(w.last)}), true
	}
}

func (w *remainsReader) visitBlock(data []byte) {
	if !entriesShape.fits(data) {
		w.beginGap()
		return
	}
	w.decoder.Init(w.schema, data)
	if w.it.Init(&w.decoder, block.NoTransforms) != nil {
		w.beginGap()
		return
	}
	var handle blob.InlineHandle
	for kv := w.it.First(); kv != nil; kv = w.it.Next() {
		entry := Entry{Key: kv.K, Value: kv.InPlaceValue()}
		if w.reference != nil {
			preface, rest := blob.DecodeInlineHandlePreface(w.reference)
			handle = blob.InlineHandle{InlineHandlePreface: preface, HandleSuffix: blob.DecodeHandleSuffix(rest)}
			entry.Blob, w.reference = &handle, nil
		}
		if w.inGap {
			w.Gaps[len(w.Gaps)-1].Last, w.inGap = bytes.Clone(kv.K.UserKey), false
		}
		w.last = append(w.last[:0], kv.K.UserKey...)
		w.visit(entry)
	}
}

// search reads the blocks before an offset without the index. It reports whether it has found one behind the entries.
func (w *remainsReader) search(end uint64) (pastEntries bool) {
	afterFilter := false
	for offset := uint64(0); offset < end; {
		h, found := nextBlock(w.file, offset, end)
		adjacent := found && h.Offset == offset
		if !adjacent && !pastEntries {
			w.beginGap()
		}
		if !found {
			break
		}
		offset = endOf(h)
		data := w.read(h)
		if !pastEntries && (data == nil || entriesShape.fits(data)) {
			// Behind damage, a block may be part of a stored value. Keys out of order then show that.
			if !adjacent && !w.follows(data) {
				data = nil
			}
			w.visitBlock(data)
			continue
		}
		switch pastEntries = true; {
		case deletionsShape.fits(data) && !w.DeletionsKnown:
			w.Deletions, w.DeletionsKnown = decodeDeletions(bytes.Clone(data)), true
		case isFilter(data):
			w.Filter = bytes.Clone(data)
		case afterFilter && adjacent, metaindexShape.fits(data) && listsNoDeletions(data):
			w.DeletionsKnown = true
		}
		afterFilter = isFilter(data)
	}
	return pastEntries
}

// follows reports whether a block of entries may come after those that were visited.
func (w *remainsReader) follows(data []byte) bool {
	if data == nil {
		return false
	}
	w.decoder.Init(w.schema, data)
	defer func() { w.reference = nil }()
	return w.it.Init(&w.decoder, block.NoTransforms) == nil && bytes.Compare(w.it.First().K.UserKey, w.last) >= 0
}

// listsNoDeletions recognizes the metaindex of a file without range deletions.
func listsNoDeletions(data []byte) bool {
	return bytes.Contains(data, []byte("rocksdb.properties")) && !bytes.Contains(data, []byte("rocksdb.range_del"))
}

func (w *remainsReader) copyDeletions(ctx context.Context, r *sstable.Reader) error {
	it, err := r.NewRawRangeDelIter(ctx, sstable.NoFragmentTransforms, sstable.NoReadEnv)
	if it == nil || err != nil {
		return err
	}
	defer it.Close()
	span, err := it.First()
	for ; span != nil; span, err = it.Next() {
		w.Deletions = append(w.Deletions, span.Clone())
	}
	return err
}

// decodeDeletions reads a block of range deletions. It begins with the number of bounds. Its first three columns have
// the bounds, the index of the first deletion that begins at each, and the sequence numbers of the deletions.
func decodeDeletions(data []byte) (spans []sstable.Span) {
	var d colblk.BlockDecoder
	d.Init(data, deletionsShape.before)
	n := int(binary.LittleEndian.Uint32(data))
	bounds := colblk.DecodeColumn(&d, 0, n, colblk.DataTypeBytes, colblk.DecodeRawBytes)
	starts := colblk.DecodeColumn(&d, 1, n, colblk.DataTypeUint, colblk.DecodeUnsafeUints)
	trailers := d.Uints(2)
	for i := range n - 1 {
		span := sstable.Span{Start: bounds.At(i), End: bounds.At(i + 1)}
		for k := starts.At(i); k < starts.At(i+1); k++ {
			span.Keys = append(span.Keys, rangekey.Key{Trailer: pebble.InternalKeyTrailer(trailers.At(int(k)))})
		}
		if !span.Empty() {
			spans = append(spans, span)
		}
	}
	return spans
}

// BlobRemains reads the sound blocks of a damaged blob file. Not safe for concurrent use.
type BlobRemains struct {
	file    vfs.File
	blocks  []block.Handle
	buffers blockBuffers
	loaded  int // the block in values, or -1
	values  colblk.RawBytes
}

// ReadBlobRemains finds the blocks of a blob file. References count the blocks, so without the index it stops at the
// first damaged one.
func ReadBlobRemains(f vfs.File) (*BlobRemains, error) {
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	r := &BlobRemains{file: f, loaded: -1}
	var index blobIndex
	if index.read(f) == nil {
		for i := range index.blocks {
			r.blocks = append(r.blocks, index.handle(i))
		}
		return r, nil
	}
	end := uint64(info.Size())
	for h, ok := blockAt(f, 0, end); ok; h, ok = blockAt(f, endOf(h), end) {
		r.blocks = append(r.blocks, h)
	}
	return r, nil
}

// Value returns a value, if its block is sound. It is valid until the next call. r may be nil.
func (r *BlobRemains) Value(h *blob.InlineHandle) (_ []byte, ok bool) {
	if r == nil || int(h.BlockID) >= len(r.blocks) {
		return nil, false
	}
	if r.loaded != int(h.BlockID) {
		r.loaded, r.values = int(h.BlockID), colblk.RawBytes{}
		data, err := r.buffers.readBlock(r.file, r.blocks[h.BlockID], block.ChecksumTypeCRC32c, math.MaxInt32)
		if err == nil && valuesShape.fits(data) {
			r.values = decodeValues(data)
		}
	}
	value, err := valueIn(&r.values, h.HandleSuffix, int(h.ValueLen))
	return value, err == nil
}

// Close closes the file. r may be nil.
func (r *BlobRemains) Close() {
	if r != nil {
		_ = r.file.Close() // it was only read
	}
}
