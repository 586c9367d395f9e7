package storage

import (
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/storage/rangetree"
)

// counters are the engine's figures.
type counters struct {
	narrowed atomic.Uint64 // rows that ReadSpec.Elements has applied to

	writes, refused, collapses, reads, entries, doubts atomic.Uint64
	steps                                              atomic.Uint64
	rangeTombstones, headerBytes                       atomic.Uint64
	stalls                                             metrics.Counter
}

func (c *counters) addHeaderCost(cost rangetree.Cost) {
	if cost.Bytes > 0 {
		c.rangeTombstones.Add(uint64(cost.Ranges))
		c.headerBytes.Add(uint64(cost.Bytes))
	}
}

func (e *Engine) showCounts(r *metrics.Registry) {
	c := &e.counts
	show := func(name, help string, v *atomic.Uint64) {
		r.CounterFunc(name, help, func() float64 { return float64(v.Load()) })
	}
	show("nodedb_storage_writes_total", "Writes applied to the local store.", &c.writes)
	show("nodedb_storage_refused_writes_total", "Writes refused by the local store because the table was dropped, the disk is full or the write is too large.", &c.refused)
	show("nodedb_storage_slowed_writes_total", "Writes that were delayed because flushes or compactions are behind.", &e.pace.slept)
	show("nodedb_storage_hot_collapses_total", "Times that the pending updates of a frequently written row were merged into one value.", &c.collapses)
	show("nodedb_storage_reads_total", "Pages read from the local store, excluding row cache hits.", &c.reads)
	r.CounterFunc("nodedb_storage_direct_reads_total", "Reads of one row that bypassed the block cache, because the store is larger.",
		func() float64 { return float64(e.direct.Reads()) })
	r.CounterFunc("nodedb_storage_blob_reads_total", "Blocks read from blob files.",
		func() float64 { return float64(e.direct.Blobs.Reads()) })
	r.CounterFunc("nodedb_storage_blob_opens_total", "Times that a blob file was opened for reads. If it rises with them, raise the limit on open files.",
		func() float64 { return float64(e.direct.Blobs.Opens()) })
	show("nodedb_storage_blob_relocated_bytes_total", "Bytes of chunks rewritten into new blob files, so that older files can be deleted.",
		&e.blobs.relocated)
	show("nodedb_storage_blob_rewritten_bytes_total",
		"Bytes of large rows compacted into new blob files, to free space or restore key order.", &e.blobs.rewriter.rewritten)
	show("nodedb_storage_blob_new_rows_total", "Large rows that were known to be new, and reach a blob file without a read.",
		&e.blobs.sets.fresh)
	show("nodedb_storage_blob_collapses_total", "Large rows that were read and merged in the background to reach a blob file.",
		&e.blobs.sets.collapsed)
	show("nodedb_storage_blob_skipped_collapses_total",
		"Large rows that stay in SSTables, mostly because the background reads are behind.", &e.blobs.sets.skipped)
	show("nodedb_storage_entries_total", "Rows and partition headers examined by reads, including tombstones and expired rows.", &c.entries)
	show("nodedb_storage_iterator_steps_total",
		"Keys that the iterators of reads have passed, including old versions and removed keys.", &c.steps)
	show("nodedb_storage_range_tombstones_total", "Range tombstones decoded by reads.", &c.rangeTombstones)
	show("nodedb_storage_header_bytes_total",
		"Bytes of partition tombstones, range tombstones and static columns decoded by reads.", &c.headerBytes)
	r.GaugeFunc("nodedb_storage_header_cache_bytes", "Size of the cache of partitions with many range tombstones.",
		func() float64 { return float64(e.headers.bytes.Load()) })
	show("nodedb_storage_slow_disk_total", "Disk reads, writes and syncs that took one second or longer.", &e.slow.Slow)
	r.GaugeFunc("nodedb_storage_indexes_building", "Secondary indexes that are still being built. Queries that need one scan all rows meanwhile.", func() float64 { return float64(e.Indexes.building()) })
	show("nodedb_storage_reads_in_doubt_total", "Reads that waited for the rows they return to be synced to disk.", &c.doubts)
}

// show shows the row cache's figures.
func (c *rowCache) show(r *metrics.Registry) {
	r.CounterFunc("nodedb_storage_row_cache_hits_total", "Row cache hits.", func() float64 {
		hits, _, _ := c.figures()
		return float64(hits)
	})
	r.CounterFunc("nodedb_storage_row_cache_misses_total", "Row cache misses. One read can miss twice.", func() float64 {
		_, misses, _ := c.figures()
		return float64(misses)
	})
	r.GaugeFunc("nodedb_storage_row_cache_bytes", "Size of the row cache, including stale rows.", func() float64 {
		_, _, bytes := c.figures()
		return float64(bytes)
	})
}

// showPebble shows Pebble's own figures. Each is asked for at a scrape only.
func (e *Engine) showPebble(r *metrics.Registry) {
	show := func(name, help string, value func(*pebble.Metrics) float64) {
		r.GaugeFunc(name, help, func() float64 {
			if e.enter() != nil {
				return 0
			}
			defer e.leave()
			return value(e.db.Metrics())
		})
	}
	show("nodedb_storage_disk_bytes", "Disk space used by the store: SSTables, the commit log and files that await deletion.", func(m *pebble.Metrics) float64 { return float64(usageOf(m).Total) })
	show("nodedb_storage_data_bytes", "Disk space used by live SSTables and blob files.",
		func(m *pebble.Metrics) float64 { return float64(usageOf(m).Data) })
	show("nodedb_storage_blob_bytes", "Disk space used by blob files, which hold large rows and the chunks of S3 objects.",
		func(m *pebble.Metrics) float64 { return float64(m.BlobFiles.LiveSize) })
	show("nodedb_storage_blob_garbage_bytes", "Deleted or overwritten rows and chunks that still take space in blob files, as of the last compaction.",
		blobGarbageBytes)
	show("nodedb_storage_commit_log_bytes", "Disk space used by the commit log, including files kept for reuse.",
		func(m *pebble.Metrics) float64 { return float64(usageOf(m).CommitLog) })
	show("nodedb_storage_memtable_bytes", "Size of the memtables, including those being flushed.", func(m *pebble.Metrics) float64 { return float64(m.MemTable.Size) })
	show("nodedb_storage_cache_bytes", "Size of the block cache.", func(m *pebble.Metrics) float64 { return float64(m.BlockCache.Size) })
	show("nodedb_storage_cache_hits", "Block cache hits since the node started.", func(m *pebble.Metrics) float64 { return float64(m.BlockCache.Hits) })
	show("nodedb_storage_cache_misses", "Block cache misses since the node started.", func(m *pebble.Metrics) float64 { return float64(m.BlockCache.Misses) })
	show("nodedb_storage_read_amplification", "Largest number of SSTables that a read of one row may have to consult.", func(m *pebble.Metrics) float64 { return float64(m.ReadAmp()) })
	show("nodedb_storage_written_bytes", "Bytes written by the commit log, flushes and compactions since the node started.", writtenBytes)
	show("nodedb_storage_compaction_debt_bytes", "Estimated bytes that compaction has to rewrite to catch up.", func(m *pebble.Metrics) float64 {
		return float64(m.Compact.EstimatedDebt)
	})
}

// writtenBytes returns the bytes of all logs, SSTables and blob files that were written.
func writtenBytes(m *pebble.Metrics) float64 {
	n := m.WAL.BytesWritten
	for i := range m.Levels {
		n += m.Levels[i].TableBytesFlushed + m.Levels[i].TableBytesCompacted
		n += m.Levels[i].BlobBytesCompacted // flushes included
	}
	return float64(n)
}

// blobGarbageBytes estimates the disk space of unreferenced values. Pebble counts them before compression.
func blobGarbageBytes(m *pebble.Metrics) float64 {
	values := float64(m.BlobFiles.ValueSize)
	compression := min(1, float64(m.BlobFiles.LiveSize)/max(values, 1))
	return max(0, values-float64(m.BlobFiles.ReferencedValueSize)) * compression
}
