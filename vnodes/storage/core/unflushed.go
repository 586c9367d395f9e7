package core

import (
	"sync/atomic"

	"github.com/nodedb/nodedb/vnodes/row"
)

// unflushed counts the bytes that a table has in Pebble's memtables, which Pebble doesn't divide by key range. Each
// field is a position in all that was written to the table since Open. Open flushes what it replays, so all begin at 0.
type unflushed struct {
	written  atomic.Uint64
	sealed   atomic.Uint64 // when the newest memtable began
	flushing atomic.Uint64 // sealed, when the last flush began
	flushed  atomic.Uint64 // flushing, when a flush last succeeded
}

func (u *unflushed) memTableBegins() { u.sealed.Store(u.written.Load()) }
func (u *unflushed) flushBegins()    { u.flushing.Store(u.sealed.Load()) }
func (u *unflushed) flushSucceeded() { u.flushed.Store(u.flushing.Load()) }

// noteUnflushed passes an event of Pebble on to all tables.
func (e *storeState) noteUnflushed(event func(*unflushed)) {
	if tables := e.Tables.Load(); tables != nil {
		for _, t := range tables.All {
			event(&t.unflushed)
		}
	}
}

// noteWritten counts mutations that have become visible. The rows of series tables are counted in their heads.
func (s *TableSet) noteWritten(ms []row.Mutation) {
	for i := 0; i < len(ms); {
		id, size := ms[i].Storage, 0
		for ; i < len(ms) && ms[i].Storage == id; i++ {
			size += ms[i].Size()
		}
		if t := s.Get(id); t != nil && t.Memory == nil && t.Series == nil {
			t.unflushed.written.Add(uint64(size))
		}
	}
}

func (t *Table) UnflushedBytes() uint64 {
	flushed := t.unflushed.flushed.Load() // first, so that it is not above written
	size := t.unflushed.written.Load() - flushed
	if t.Series != nil {
		size += t.Series.HeadBytes()
	}
	return size
}

// UnflushedBytes estimates what Size leaves out of a whole table: its writes in memtables, and the head of a series
// table. They are not compressed yet, and a row counts once for each write.
func (e *Store) UnflushedBytes(id row.StorageID) uint64 {
	if t := e.Table(id); t != nil {
		return t.UnflushedBytes()
	}
	return 0
}
