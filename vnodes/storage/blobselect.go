package storage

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
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/lend"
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
	samples []largeWrite
	text    []byte // their first bytes, about a block in all
}

// blobSelection is the part that selects the ordinary tables whose large rows go to blob files. It is not stored: a
// table that is not selected keeps the references that it has.
type blobSelection struct {
	*Store
	eager bool // see Options.EagerBlobBytes

	allowed atomic.Bool
	ids     atomic.Pointer[[]row.StorageID] // ascending
	look    chan struct{}                   // wakes selectTables, capacity 1
}

// isOrdinary reports whether a table may be selected.
func isOrdinary(s *tableSet, t *table) bool {
	return t != nil && t.memory == nil && t.series == nil && !s.inBlobs[t.id]
}

// selected returns the selected tables, ascending. The caller must not change the result.
func (s *blobSelection) selected() (ids []row.StorageID) {
	if !s.eager || !s.allowed.Load() {
		return *s.ids.Load()
	}
	tables := s.tables.Load()
	for id, t := range tables.all {
		if isOrdinary(tables, t) {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// NoteWrite implements BlobHooks.
func (bs *blobs) NoteWrite(t *table, prefix []byte, r *row.Entry) {
	large := largeOf(t)
	size, stride := int64(len(r.Fragment)), bs.memTable/selectedShare/sampledWrites
	after := large.bytes.Add(size)
	if before := (after - size) / stride; before < sampledWrites && before != after/stride {
		sample := largeWrite{key: slices.Concat(prefix, []byte{keys.MarkerRow}, r.Clustering), bytes: len(r.Fragment)}
		large.mu.Lock()
		large.samples = append(large.samples, sample)
		large.text = append(large.text, r.Fragment[:min(size, int64(blockBytes)/sampledWrites)]...)
		large.mu.Unlock()
	}
}

// selectTables runs after each flush.
func (s *blobSelection) selectTables(context.Context, *background.Run) (failed error) {
	if !s.allowed.Load() || s.eager || s.failed.Load() != nil {
		return nil
	}
	var ids []row.StorageID
	tables := s.tables.Load()
	for id, t := range tables.all {
		if !isOrdinary(tables, t) {
			continue
		}
		gains, err := s.gains(t)
		failed = errors.Join(failed, err)
		if largeOf(t).lean++; gains {
			largeOf(t).lean = 0
		}
		if gains || largeOf(t).lean < maxLeanFlushes && s.sets.selects(id) && !largeOf(t).credit.returning.Load() {
			ids = append(ids, id)
		}
	}
	if slices.Sort(ids); !slices.Equal(ids, s.selected()) {
		if err := s.enableBlobFiles(rowBlobFormat); err != nil {
			return s.unlessEnding(err)
		}
		s.ids.Store(&ids)
		s.sets.selectionChanged()
	}
	return s.unlessEnding(failed)
}

// gains reports whether blob files suit what a table has received since the last call.
func (s *blobSelection) gains(t *table) (bool, error) {
	large := largeOf(t)
	large.mu.Lock()
	written, samples, text := large.bytes.Swap(0), large.samples, large.text
	large.samples, large.text = nil, nil
	large.mu.Unlock()
	if written < s.memTable/selectedShare {
		return false, nil
	}
	size, err := s.db.EstimateDiskUsage(keys.TableSpan(t.id))
	memTables := int64(size) / s.memTable
	if err != nil || large.credit.settle(written, int64(size)) || memTables < selectedMemTables {
		return false, err
	}
	if memTables < zstdMemTables && getsZstd(s.tables.Load().lastCodec(t.id), text) {
		return false, nil
	}
	suited := 0
	for i := range samples {
		ok, err := s.suits(&samples[i])
		if err != nil {
			return false, s.readError("sample a large row", err)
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
func (s *blobSelection) suits(w *largeWrite) (bool, error) {
	prefix := w.key[:keys.Split(w.key)]
	it, err := lend.Iter(s.db.NewIter(&pebble.IterOptions{LowerBound: prefix, UpperBound: keys.AppendPrefixEnd(nil, prefix)}))
	if err != nil {
		return false, err
	}
	keys, rowBytes := 0, 0
	for more := it.SeekPrefixGE(prefix); more && keys <= narrowKeys; more = it.Next() {
		if keys++; bytes.Equal(it.Key(), w.key) {
			v := it.LazyValue()
			rowBytes = v.Len()
		}
	}
	return keys <= narrowKeys && w.replaces(rowBytes), it.Close()
}

func largeOf(t *table) *largeWrites { return stateIn[largeWrites](&t.blobs) }
