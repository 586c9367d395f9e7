package storage

import (
	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/base/metrics"
)

// Usage divides the store's disk space by purpose. Only Data and Unflushed follow the amount of data. Pebble keeps commit
// log files for reuse, so their size depends on how much a node has written since it started, and differs between equal
// replicas.
type Usage struct {
	Total     uint64 // also counts SSTables that await deletion, and the output of running compactions
	Data      uint64 // live SSTables and blob files
	CommitLog uint64
	Unflushed uint64 // the sum of Engine.UnflushedBytes; on disk, only the commit log has them
}

func usageOf(m *pebble.Metrics) Usage {
	// Pebble's physical size counts the open commit log file as it was when it was opened.
	grown := max(m.WAL.Size, m.WAL.PhysicalSize) - m.WAL.PhysicalSize
	// Its size of local blob files starts from 0 in each process, and may wrap around.
	return Usage{
		Total:     m.DiskSpaceUsage() - m.BlobFiles.Local.LiveSize + m.BlobFiles.LiveSize + grown,
		Data:      m.Table.Local.LiveSize + m.BlobFiles.LiveSize,
		CommitLog: m.WAL.PhysicalSize + grown + m.WAL.ObsoletePhysicalSize,
	}
}

// Usage returns the store's disk space; all zero once the store is closed.
func (e *Engine) Usage() Usage {
	if e.Enter() != nil {
		return Usage{}
	}
	defer e.Leave()
	u := usageOf(e.DB.Metrics())
	for _, t := range e.Tables.Load().All {
		u.Unflushed += t.UnflushedBytes()
	}
	return u
}

// showPebble shows Pebble's own figures. Each is asked for at a scrape only.
func (e *Engine) showPebble(r *metrics.Registry) {
	show := func(name, help string, value func(*pebble.Metrics) float64) {
		r.GaugeFunc(name, help, func() float64 {
			if e.Enter() != nil {
				return 0
			}
			defer e.Leave()
			return value(e.DB.Metrics())
		})
	}
	show("nodedb_storage_disk_bytes", "Disk space used by the store: SSTables, the commit log and files that await deletion.", func(m *pebble.Metrics) float64 { return float64(usageOf(m).Total) })
	show("nodedb_storage_data_bytes", "Disk space used by live SSTables and blob files.",
		func(m *pebble.Metrics) float64 { return float64(usageOf(m).Data) })
	show("nodedb_storage_blob_bytes", "Disk space used by blob files, which hold large rows and the chunks of S3 objects.",
		func(m *pebble.Metrics) float64 { return float64(m.BlobFiles.LiveSize) })
	show("nodedb_storage_blob_garbage_bytes", "Deleted or overwritten rows and chunks that still take space in blob files, as of the last compaction.",
		BlobGarbageBytes)
	show("nodedb_storage_commit_log_bytes", "Disk space used by the commit log, including files kept for reuse.",
		func(m *pebble.Metrics) float64 { return float64(usageOf(m).CommitLog) })
	show("nodedb_storage_memtable_bytes", "Size of the memtables, including those being flushed.", func(m *pebble.Metrics) float64 { return float64(m.MemTable.Size) })
	show("nodedb_storage_cache_bytes", "Size of the block cache.", func(m *pebble.Metrics) float64 { return float64(m.BlockCache.Size) })
	show("nodedb_storage_cache_hits", "Block cache hits since the node started.", func(m *pebble.Metrics) float64 { return float64(m.BlockCache.Hits) })
	show("nodedb_storage_cache_misses", "Block cache misses since the node started.", func(m *pebble.Metrics) float64 { return float64(m.BlockCache.Misses) })
	show("nodedb_storage_read_amplification", "Largest number of SSTables that a read of one row may have to consult.", func(m *pebble.Metrics) float64 { return float64(m.ReadAmp()) })
	show("nodedb_storage_written_bytes", "Bytes written by the commit log, flushes and compactions since the node started.", WrittenBytes)
	show("nodedb_storage_compaction_debt_bytes", "Estimated bytes that compaction has to rewrite to catch up.", func(m *pebble.Metrics) float64 {
		return float64(m.Compact.EstimatedDebt)
	})
}

// WrittenBytes returns the bytes of all logs, SSTables and blob files that were written.
func WrittenBytes(m *pebble.Metrics) float64 {
	n := m.WAL.BytesWritten
	for i := range m.Levels {
		n += m.Levels[i].TableBytesFlushed + m.Levels[i].TableBytesCompacted
		n += m.Levels[i].BlobBytesCompacted // flushes included
	}
	return float64(n)
}

// BlobGarbageBytes estimates the disk space of unreferenced values. Pebble counts them before compression.
func BlobGarbageBytes(m *pebble.Metrics) float64 {
	values := float64(m.BlobFiles.ValueSize)
	compression := min(1, float64(m.BlobFiles.LiveSize)/max(values, 1))
	return max(0, values-float64(m.BlobFiles.ReferencedValueSize)) * compression
}

// Backlog is how many compactions run, and how many bytes they are behind.
func (e *Engine) Backlog() (running int64, debt uint64) {
	if e.Enter() != nil {
		return 0, 0
	}
	defer e.Leave()
	m := e.DB.Metrics()
	return m.Compact.NumInProgress, m.Compact.EstimatedDebt
}
