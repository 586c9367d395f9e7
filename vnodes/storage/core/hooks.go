package core

import (
	"context"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/space"
	"github.com/nodedb/nodedb/vnodes/storage/witness"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// Hooks are all that the core calls of the parts that import it. Parts call each other through them too.
type Hooks struct {
	Indexes     IndexHooks
	Blobs       BlobHooks
	Tablespaces TablespaceHooks

	// Configure adds the parts' policies to Pebble's options.
	Configure func(*pebble.Options)
	// Inspect checks the locked directory before Pebble opens it, and returns what the witness file is to say.
	Inspect func(*pebble.Options) (witness.Values, error)
	// TablesChanged follows each ChangeTables, under its lock.
	TablesChanged func(old, next *TableSet, change *TableChange)
	// WroteFiles is called at the end of a flush or a compaction, on its goroutine.
	WroteFiles func(flush bool)
	// ReadSamples is Read for the pages of ReadSpec.Samples.
	ReadSamples func(ctx context.Context, spec *storeapi.ReadSpec, buf []byte) ([]byte, error)
}

// IndexHooks reach the builder and the sweeper of indexes and views.
type IndexHooks interface {
	// NoteWrite reports a write to indexed tables. REQUIRES: order is held shared from now until the batch is visible.
	NoteWrite(tables *TableSet, b *pebble.Batch, ms []row.Mutation)
	// NoteFiles precedes the ingestion of rows with their entries. REQUIRES: all stripes and order.
	NoteFiles(t *Table, overwritten int64)
	// NoteMissed counts other changes that may have left stale entries.
	NoteMissed(t *Table, changes int64)
	// SweepSoon takes over the entries that a read has doubted. It never waits.
	SweepSoon(x *Index, stale []Entry)
	// IsIdle reports whether no such entries are waiting.
	IsIdle() bool
	// Build wakes the builder.
	Build()
	// Close saves what is left to do. REQUIRES: writers and jobs have ended.
	Close() error
}

// BlobHooks reach the part that decides which rows lie in blob files.
type BlobHooks interface {
	// NoteWrite counts the write of a large row. prefix is its partition's.
	NoteWrite(t *Table, prefix []byte, r *row.Entry)
	// NoteReads counts large rows that were read outside a scan.
	NoteReads(t *Table, rows int)
	// LeftGarbage notes that rows of a table were overwritten or deleted. REQUIRES: that change is visible.
	LeftGarbage(id row.StorageID)
	// Selected returns the ordinary tables whose large rows go to blob files, ascending. Don't change the result.
	Selected() []row.StorageID
	// Begin plans the caller's compaction. A flush is one without inputs. Pebble's lock is held.
	Begin(pebble.CompactionInfo)
	// Work returns what the files of the caller's plan share, or nil.
	Work() *ScheduledWork
	// Deleted says that a blob file is gone.
	Deleted(number uint64)
}

// TablespaceHooks reach the part that places files on further disks.
type TablespaceHooks interface {
	// Open prepares the tablespaces. REQUIRES: the store is locked.
	Open(*Options) error
	// GuardOf returns the guard of the tablespace that has a whole table, or nil.
	GuardOf(id row.StorageID) *space.Guard
	// Create begins a file in its tablespace, or returns nil if it belongs in the data directory.
	Create(name string, c vfs.DiskWriteCategory) vfs.File
	// RanOut says that a flush or a compaction has met a full disk.
	RanOut()
}

// PartState holds what one part keeps for a table or an index. The core doesn't look into it.
type PartState struct{ value atomic.Value }

// StateIn returns a part's state, which begins as the zero value.
func StateIn[T any](s *PartState) *T {
	if s.value.Load() == nil {
		s.value.CompareAndSwap(nil, new(T))
	}
	return s.value.Load().(*T)
}
