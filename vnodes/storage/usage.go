package storage

import "github.com/cockroachdb/pebble/v2"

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
	if e.enter() != nil {
		return Usage{}
	}
	defer e.leave()
	u := usageOf(e.db.Metrics())
	for _, t := range e.tables.Load().kinds.all {
		u.Unflushed += t.unflushedBytes()
	}
	return u
}
