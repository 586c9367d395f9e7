package core

import (
	"sync/atomic"

	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/storage/rangetree"
)

// counters are the engine's figures.
type counters struct {
	narrowed atomic.Uint64 // rows that ReadSpec.Elements has applied to

	writes, refused, collapses, Reads, Entries, doubts atomic.Uint64
	Steps                                              atomic.Uint64
	rangeTombstones, headerBytes                       atomic.Uint64
	stalls                                             metrics.Counter
}

func (c *counters) addHeaderCost(cost rangetree.Cost) {
	if cost.Bytes > 0 {
		c.rangeTombstones.Add(uint64(cost.Ranges))
		c.headerBytes.Add(uint64(cost.Bytes))
	}
}

func (e *Store) showCounts(r *metrics.Registry) {
	c := &e.Counts
	show := func(name, help string, v *atomic.Uint64) {
		r.CounterFunc(name, help, func() float64 { return float64(v.Load()) })
	}
	show("nodedb_storage_writes_total", "Writes applied to the local store.", &c.writes)
	show("nodedb_storage_refused_writes_total", "Writes refused by the local store because the table was dropped, the disk is full or the write is too large.", &c.refused)
	show("nodedb_storage_slowed_writes_total", "Writes that were delayed because flushes or compactions are behind.", &e.Pace.slept)
	show("nodedb_storage_hot_collapses_total", "Times that the pending updates of a frequently written row were merged into one value.", &c.collapses)
	show("nodedb_storage_reads_total", "Pages read from the local store, excluding row cache hits.", &c.Reads)
	r.CounterFunc("nodedb_storage_direct_reads_total", "Reads of one row that bypassed the block cache, because the store is larger.",
		func() float64 { return float64(e.Direct.Reads()) })
	r.CounterFunc("nodedb_storage_blob_reads_total", "Blocks read from blob files.",
		func() float64 { return float64(e.Direct.Blobs.Reads()) })
	r.CounterFunc("nodedb_storage_blob_opens_total", "Times that a blob file was opened for reads. If it rises with them, raise the limit on open files.",
		func() float64 { return float64(e.Direct.Blobs.Opens()) })
	show("nodedb_storage_blob_new_rows_total", "Large rows that were known to be new, and reach a blob file without a read.",
		&e.BlobSets.Fresh)
	show("nodedb_storage_blob_collapses_total", "Large rows that were read and merged in the background to reach a blob file.",
		&e.BlobSets.Collapsed)
	show("nodedb_storage_blob_skipped_collapses_total",
		"Large rows that stay in SSTables, mostly because the background reads are behind.", &e.BlobSets.Skipped)
	show("nodedb_storage_entries_total", "Rows and partition headers examined by reads, including tombstones and expired rows.", &c.Entries)
	show("nodedb_storage_iterator_steps_total",
		"Keys that the iterators of reads have passed, including old versions and removed keys.", &c.Steps)
	show("nodedb_storage_range_tombstones_total", "Range tombstones decoded by reads.", &c.rangeTombstones)
	show("nodedb_storage_header_bytes_total",
		"Bytes of partition tombstones, range tombstones and static columns decoded by reads.", &c.headerBytes)
	r.GaugeFunc("nodedb_storage_header_cache_bytes", "Size of the cache of partitions with many range tombstones.",
		func() float64 { return float64(e.HeaderCache.bytes.Load()) })
	show("nodedb_storage_slow_disk_total", "Disk reads, writes and syncs that took one second or longer.", &e.slow.Slow)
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
