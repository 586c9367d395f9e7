package direct

import (
	"bytes"
	"context"
	"encoding/binary"
	"reflect"
	"sort"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/objstorage"
	"github.com/cockroachdb/pebble/v2/sstable/blob"
	"github.com/cockroachdb/pebble/v2/sstable/block"
)

// Compaction gives one of Pebble's compactions the blocks of blob files from a Fetcher. By itself, a compaction keeps
// five blocks and caches none, so it reads an index and decompresses a block for almost every row.
// Only the compaction's goroutine may use it. The methods of a nil Compaction do nothing.
type Compaction struct {
	d        *Reader
	provider *blob.ReaderProvider // Pebble's private field
	fetcher  *Fetcher             // nil before Serve
	last     map[uint64]cacheKey  // the block of each file that was read last
	plain    plainBlock
}

// FindCompaction returns the compaction that Pebble announces, or nil. REQUIRES: the caller is Pebble's CompactionBegin,
// which holds Pebble's lock.
func (d *Reader) FindCompaction(info *pebble.CompactionInfo) *Compaction {
	running := d.compactions.Load()
	if running == nil || len(info.Input) == 0 || len(info.Input[0].Tables) == 0 {
		return nil
	}
	// The caller's is among them, unless it only deletes files. Then it asks for no span policy, so Serve is not called.
	var found []reflect.Value
	key := info.Input[0].Tables[0].Smallest.UserKey
	for _, c := range running.MapKeys() {
		if level := field(c, "outputLevel", "level"); level.IsValid() && int(level.Int()) == info.Output.Level &&
			bytes.Compare(field(c, "bounds", "Start").Bytes(), key) <= 0 &&
			bytes.Compare(key, field(c, "bounds", "End", "Key").Bytes()) <= 0 {
			found = append(found, field(c, "iterationState", "valueFetcher", "readerProvider"))
		}
	}
	if len(found) != 1 || found[0].Type() != reflect.TypeFor[blob.ReaderProvider]() {
		return nil
	}
	return &Compaction{d: d, provider: (*blob.ReaderProvider)(found[0].Addr().UnsafePointer())}
}

// Serve takes over the compaction's reads. Call it from the span policy, when Pebble has set up its iterators.
func (c *Compaction) Serve() {
	if c == nil || c.fetcher != nil || *c.provider == nil {
		return
	}
	c.fetcher, c.last = c.d.NewFetcher(true), map[uint64]cacheKey{}
	*c.provider = newBlobProvider(c, (*c.provider).GetValueReader)
}

// Close is called when the compaction has ended.
func (c *Compaction) Close() {
	if c != nil && c.fetcher != nil {
		c.fetcher.Close()
	}
}

// load puts the block at an offset of a file in c.plain.
func (c *Compaction) load(file, offset uint64) error {
	x, err := c.d.Blobs.index(file)
	if err != nil {
		return err
	}
	i := sort.Search(x.blocks, func(i int) bool { return x.offsets.At(i) >= offset })
	if x.offsets.At(i) != offset {
		return ErrWrongBlob
	}
	at := cacheKey{file, uint64(i)}
	if err := c.fetcher.seek(at); err != nil {
		return err
	}
	if last := c.last[file]; last != at { // a compaction may skip blocks, unlike a scan
		c.d.blocks.passed(last)
		c.last[file] = at
	}
	c.plain.data = c.fetcher.data
	return nil
}

// blobProvider opens blob files for a compaction. N is Pebble's DiskFileNum, which is not exported.
type blobProvider[N ~uint64] func(context.Context, N) (blob.ValueReader, func(), error)

func newBlobProvider[N ~uint64](c *Compaction, pebbles blobProvider[N]) blobProvider[N] {
	return func(ctx context.Context, file N) (blob.ValueReader, func(), error) {
		r, done, err := pebbles(ctx, file)
		if err != nil {
			return nil, nil, err
		}
		return &compactedBlob{ValueReader: r, c: c, file: uint64(file)}, done, nil
	}
}

// GetValueReader implements blob.ReaderProvider.
func (p blobProvider[N]) GetValueReader(ctx context.Context, file N) (blob.ValueReader, func(), error) {
	return p(ctx, file)
}

// compactedBlob is a blob file that a compaction reads.
type compactedBlob struct {
	blob.ValueReader
	c    *Compaction
	file uint64
}

// ReadIndexBlock implements blob.ValueReader.
func (b *compactedBlob) ReadIndexBlock(
	ctx context.Context, env block.ReadEnv, from objstorage.ReadHandle,
) (block.BufferHandle, error) {
	env.BufferPool = nil // so Pebble caches the block
	return b.ValueReader.ReadIndexBlock(ctx, env, from)
}

// ReadValueBlock implements blob.ValueReader. After an error, Pebble reads the file, and reports what is wrong with it.
func (b *compactedBlob) ReadValueBlock(
	ctx context.Context, env block.ReadEnv, from objstorage.ReadHandle, h block.Handle,
) (block.BufferHandle, error) {
	if plain := &b.c.plain; h.Length <= uint64(maxCachedBlock) && b.c.load(b.file, h.Offset) == nil {
		plain.ReadHandle = from
		from, h.Length = plain, uint64(len(plain.data))
	}
	return b.ValueReader.ReadValueBlock(ctx, env, from, h)
}

// plainBlock shows Pebble a decompressed block as if it were stored without compression.
type plainBlock struct {
	objstorage.ReadHandle
	data []byte
	sums block.Checksummer
}

// ReadAt implements objstorage.ReadHandle. p has the size of the block with its trailer.
func (b *plainBlock) ReadAt(_ context.Context, p []byte, _ int64) error {
	trailer := p[copy(p, b.data):]
	trailer[0], b.sums.Type = byte(block.NoCompressionIndicator), block.ChecksumTypeCRC32c
	binary.LittleEndian.PutUint32(trailer[1:], b.sums.Checksum(b.data, trailer[0]))
	return nil
}
