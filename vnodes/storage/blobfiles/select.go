package blobfiles

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable/block"
	"github.com/cockroachdb/pebble/v2/sstable/block/blockkind"

	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/lend"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
)

const (
	// selectedMemTables is the size, in memtables, from which a table passes through enough levels to gain.
	selectedMemTables = 2
	// zstdMemTables takes its place for rows that are stored with zstd. Compactions move few bytes of those, while each
	// collapse decompresses a block.
	zstdMemTables = 128
	// selectedShare is the part of a memtable that a table's large rows must fill to be worth files of their own.
	selectedShare = 64
	// maxLeanFlushes is how many flushes in a row a table may fail the conditions before it loses its selection.
	maxLeanFlushes = 8
	// sampledWrites is how many of a table's large writes are examined for each flush.
	sampledWrites = 8
	// narrowKeys is the most keys of a partition whose rows gain nothing from being stored together.
	narrowKeys = 2
)

// largeWrites is the state of a table: above all, what it has received of large rows since the last flush.
type largeWrites struct {
	bytes atomic.Int64
	lean  int // flushes in a row at which the table failed the conditions; only selectTables uses it

	credit readCredit

	reclaimed atomic.Bool // nothing was overwritten or deleted since the last pass of reclaimBlobs began
	separated atomic.Bool // such a pass has moved the rows of its SSTables to blob files

	mu      sync.Mutex
	samples []core.LargeWrite
	text    []byte // their first bytes, about a block in all
}

// blobSelection selects the ordinary tables whose large rows go to blob files. It is not stored: a
// table that is not selected keeps the references that it has.
type blobSelection struct {
	*core.Store
	eager bool // see Options.EagerBlobBytes

	allowed atomic.Bool
	ids     atomic.Pointer[[]row.StorageID] // ascending
	look    chan struct{}                   // wakes selectTables, capacity 1
}

// isOrdinary reports whether a table may be selected.
func isOrdinary(s *core.TableSet, t *core.Table) bool {
	return t != nil && t.Memory == nil && t.Series == nil && !s.InBlobs[t.ID]
}

// selected returns the selected tables, ascending. The caller must not change the result.
func (s *blobSelection) selected() (ids []row.StorageID) {
	if !s.eager || !s.allowed.Load() {
		return *s.ids.Load()
	}
	tables := s.Tables.Load()
	for id, t := range tables.All {
		if isOrdinary(tables, t) {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// NoteWrite implements BlobHooks.
func (bs *Blobs) NoteWrite(t *core.Table, prefix []byte, r *row.Entry) {
	large := largeOf(t)
	size, stride := int64(len(r.Fragment)), bs.MemTableSize/selectedShare/sampledWrites
	after := large.bytes.Add(size)
	if before := (after - size) / stride; before < sampledWrites && before != after/stride {
		sample := core.LargeWrite{Key: slices.Concat(prefix, []byte{keys.MarkerRow}, r.Clustering), Bytes: len(r.Fragment)}
		large.mu.Lock()
		large.samples = append(large.samples, sample)
		large.text = append(large.text, r.Fragment[:min(size, int64(core.BlockBytes)/sampledWrites)]...)
		large.mu.Unlock()
	}
}

// selectTables runs after each flush.
func (s *blobSelection) selectTables(context.Context, *background.Run) (failed error) {
	if !s.allowed.Load() || s.eager || s.Failed.Load() != nil {
		return nil
	}
	var ids []row.StorageID
	tables := s.Tables.Load()
	for id, t := range tables.All {
		if !isOrdinary(tables, t) {
			continue
		}
		gains, err := s.gains(t)
		failed = errors.Join(failed, err)
		if largeOf(t).lean++; gains {
			largeOf(t).lean = 0
		}
		if gains || largeOf(t).lean < maxLeanFlushes && s.BlobSets.Selects(id) && !largeOf(t).credit.returning.Load() {
			ids = append(ids, id)
		}
	}
	if slices.Sort(ids); !slices.Equal(ids, s.selected()) {
		if err := s.EnableBlobFiles(storefile.RowBlobFormat); err != nil {
			return s.UnlessEnding(err)
		}
		s.ids.Store(&ids)
		s.BlobSets.SelectionChanged()
	}
	return s.UnlessEnding(failed)
}

// gains reports whether blob files suit what a table has received since the last call.
func (s *blobSelection) gains(t *core.Table) (bool, error) {
	large := largeOf(t)
	large.mu.Lock()
	written, samples, text := large.bytes.Swap(0), large.samples, large.text
	large.samples, large.text = nil, nil
	large.mu.Unlock()
	if written < s.MemTableSize/selectedShare {
		return false, nil
	}
	size, err := s.DB.EstimateDiskUsage(keys.TableSpan(t.ID))
	memTables := int64(size) / s.MemTableSize
	if err != nil || large.credit.settle(written, int64(size)) || memTables < selectedMemTables {
		return false, err
	}
	if memTables < zstdMemTables && getsZstd(s.Tables.Load().LastCodec(t.ID), text) {
		return false, nil
	}
	suited := 0
	for i := range samples {
		ok, err := s.suits(&samples[i])
		if err != nil {
			return false, s.ReadError("sample a large row", err)
		}
		if ok {
			suited++
		}
	}
	return 4*suited > 3*len(samples), nil
}

// getsZstd reports whether a codec would store a block of a blob file with zstd.
func getsZstd(codec *block.CompressionProfile, data []byte) bool {
	c := block.MakeCompressor(codec)
	defer c.Close()
	used, _ := c.Compress(nil, data, blockkind.BlobValue)
	return used == block.ZstdCompressionIndicator
}

// suits reports whether a write was most of its row, in a narrow partition.
func (s *blobSelection) suits(w *core.LargeWrite) (bool, error) {
	prefix := w.Key[:keys.Split(w.Key)]
	it, err := lend.Iter(s.DB.NewIter(&pebble.IterOptions{LowerBound: prefix, UpperBound: keys.AppendPrefixEnd(nil, prefix)}))
	if err != nil {
		return false, err
	}
	keys, rowBytes := 0, 0
	for more := it.SeekPrefixGE(prefix); more && keys <= narrowKeys; more = it.Next() {
		if keys++; bytes.Equal(it.Key(), w.Key) {
			v := it.LazyValue()
			rowBytes = v.Len()
		}
	}
	return keys <= narrowKeys && w.Replaces(rowBytes), it.Close()
}

func largeOf(t *core.Table) *largeWrites { return core.StateIn[largeWrites](&t.Blobs) }
