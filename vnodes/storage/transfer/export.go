// Package transfer moves rows between stores as SSTables. Start reading at Transfers.Export and Ingest.
package transfer

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/sstable/block"

	"github.com/nodedb/nodedb/vnodes/base/buffers"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/direct"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// A SSTable is a page of a token range in the form in which another store can take it without writing its rows one by one:
//
//	| Pebble sstable: keys as in keys/keys.go, each a merge operand | crc32c of it, u32 BE |
//
// It is written anew, not one of the store's own files: those hold other ranges and tables too, and Sets, which would cover what the target was sent meanwhile.

var exportPages = sync.Pool{New: func() any { return new([]byte) }}

// Export appends the page of a range that Read gives as an SSTable; nothing, if it is empty. stop is where the next one begins; nil: the range is through.
func (e Transfers) Export(ctx context.Context, spec *storeapi.ReadSpec, dst []byte) (file []byte, stop *row.Position, err error) {
	if e.Series.Has(spec.Storage) {
		return e.exportSeries(ctx, *spec, dst)
	}
	page := exportPages.Get().(*[]byte)
	defer buffers.Return(&exportPages, page)
	if *page, err = e.Read(ctx, spec, *page); err != nil {
		return nil, nil, err
	}
	var steps sched.Steps
	defer steps.End()
	dst = slices.Grow(dst, len(*page)+len(*page)/16)
	file, err = appendSorted(dst, exportCodec(e.Tables.Load(), spec.Storage), func(add func(key, value []byte) error) (err error) {
		stop, err = eachEntry(spec.Storage, *page, inSlices(ctx, &steps, add))
		return err
	})
	if err != nil {
		return nil, nil, fmt.Errorf("storage: export storage id %d: %w", spec.Storage, err)
	}
	return file, stop, nil
}

// exportCodec returns the codec of a table's SSTables for another store. An ingested file may never be written again,
// so it gets the codec of the last level. A file whose rows go the way of writes is read only once.
func exportCodec(s *core.TableSet, id row.StorageID) *block.CompressionProfile {
	if t := s.Get(id); t == nil || !takesFiles(t) || s.InBlobs[id] {
		return block.FastestCompression
	}
	return s.LastCodec(id)
}

// AppendSortedFile appends one of mutations, which have to be in the table's order, each of another partition.
// REQUIRES: there is at least one.
func (e Transfers) AppendSortedFile(ctx context.Context, dst []byte, ms []row.Mutation) ([]byte, error) {
	var steps sched.Steps
	defer steps.End()
	return appendSorted(dst, exportCodec(e.Tables.Load(), ms[0].Storage), func(add func(key, value []byte) error) (err error) {
		var key []byte
		for i := 0; i < len(ms) && err == nil; i++ {
			m := &ms[i]
			key = keys.AppendPrefix(key[:0], m.Storage, m.Token, m.Key)
			if len(m.Header) > 0 {
				err = add(append(key, keys.MarkerHeader), m.Header)
			}
			for j, prefix := 0, len(key); j < len(m.Rows) && err == nil; j++ {
				key = append(append(key[:prefix], keys.MarkerRow), m.Rows[j].Clustering...)
				err = cmp.Or(add(key, m.Rows[j].Fragment), steps.Add(ctx, 1+len(m.Rows[j].Fragment)/core.StepBytes))
			}
		}
		return err
	})
}

// sortedFileOptions are those of the SSTables that are written for ingestion.
func sortedFileOptions(codec *block.CompressionProfile) sstable.WriterOptions {
	return sstable.WriterOptions{
		BlockPropertyCollectors: []func() sstable.BlockPropertyCollector{direct.MarkHeaders(keys.EndsWithHeaderMarker)},

		Comparer: keys.Comparer, MergerName: keys.MergerName, TableFormat: core.FormatMajorVersion.MaxTableFormat(), Compression: codec,
		BlockSize: core.BlockBytes, IndexBlockSize: core.IndexBlockBytes,
		FilterPolicy: bloom.FilterPolicy(core.BloomBits), DisableValueBlocks: true,
	}
}

// appendSorted appends a file of what fill adds; nothing, if that is nothing.
func appendSorted(
	dst []byte, codec *block.CompressionProfile, fill func(add func(key, value []byte) error) error,
) ([]byte, error) {
	out := appender(dst)
	w := sstable.NewRawWriter(&out, sortedFileOptions(codec))
	entries := 0
	err := fill(func(key, value []byte) error {
		entries++
		return w.Add(pebble.MakeInternalKey(key, 0, pebble.InternalKeyKindMerge), value, false)
	})
	if err = errors.Join(err, w.Close()); err != nil || entries == 0 {
		return dst, err
	}
	return binary.BigEndian.AppendUint32(out, crc32.Checksum(out[len(dst):], exportChecksums)), nil
}

// eachEntry gives a page's headers and rows under their keys, and a copy of where it stops.
func eachEntry(id row.StorageID, page []byte, each func(key, value []byte) error) (*row.Position, error) {
	var r row.PageReader
	r.Reset(page)
	key, prefix := []byte(nil), 0
	for {
		event, err := r.Next()
		if err != nil {
			return nil, err
		}
		var value []byte
		switch event {
		case row.PagePartition:
			key = keys.AppendPrefix(key[:0], id, r.Token, r.Key)
			prefix = len(key)
			key, value = append(key, keys.MarkerHeader), r.HeaderBytes
		case row.PageRow:
			key, value = append(append(key[:prefix], keys.MarkerRow), r.Clustering...), r.Row
		case row.PageEnd:
			return r.Stop().Clone(), nil
		}
		if len(value) > 0 {
			if err := each(key, value); err != nil {
				return nil, err
			}
		}
	}
}

// appender is a file in memory, for an sstable's writer.
type appender []byte

func (a *appender) Write(p []byte) error { *a = append(*a, p...); return nil }
func (a *appender) Finish() error        { return nil }
func (a *appender) Abort()               {}

// sortedTable gives the sstable of an SSTable whose checksum holds.
func sortedTable(file []byte) ([]byte, error) {
	n := len(file) - crc32.Size
	if n < 0 || crc32.Checksum(file[:n], exportChecksums) != binary.BigEndian.Uint32(file[n:]) {
		return nil, errors.New("its checksum is wrong")
	}
	return file[:n], nil
}

// pooledBlocks is how many blocks an iterator holds: two of the index, and one of rows before and after decompression.
const pooledBlocks = 4

// eachOperand walks over an sstable that holds merge operands and nothing else. Key and value are valid during the call.
func eachOperand(table []byte, each func(key, value []byte) error) (err error) {
	r, err := sstable.NewMemReader(table, sstable.ReaderOptions{Comparer: keys.Comparer, Merger: keys.Merger, KeySchemas: sortedSchemas})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.Close()) }()
	if r.Attributes.Intersects(sstable.AttributeRangeDels | sstable.AttributeRangeKeySets | sstable.AttributeRangeKeyUnsets | sstable.AttributeRangeKeyDels | sstable.AttributeBlobValues) {
		return errors.New("it contains data other than rows")
	}
	var pool block.BufferPool // or each block is allocated anew
	pool.Init(pooledBlocks)
	defer pool.Release()
	it, err := r.NewPointIter(context.Background(), sstable.IterOptions{
		Env: sstable.ReadEnv{Block: block.ReadEnv{BufferPool: &pool}}, FilterBlockSizeLimit: sstable.NeverUseFilterBlock,
		ReaderProvider: sstable.MakeTrivialReaderProvider(r), BlobContext: sstable.AssertNoBlobHandles,
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	for kv := it.First(); kv != nil; kv = it.Next() {
		if kv.Kind() != pebble.InternalKeyKindMerge {
			return fmt.Errorf("the key %v is a %v", keys.Formatter(kv.K.UserKey), kv.Kind())
		}
		value, _, err := kv.Value(nil)
		if err == nil {
			err = each(kv.K.UserKey, value)
		}
		if err != nil {
			return err
		}
	}
	return it.Error()
}

// sortedSchemas are the layouts of keys that a store with our comparer reads.
var sortedSchemas = func() sstable.KeySchemas {
	o := pebble.Options{Comparer: keys.Comparer}
	o.EnsureDefaults()
	return o.KeySchemas
}()

var exportChecksums = crc32.MakeTable(crc32.Castagnoli)

// Transfers moves rows between stores as SSTables.
type Transfers struct{ *core.Store }
