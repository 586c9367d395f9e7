package storage

import (
	"encoding/binary"
	"math"
	"sync/atomic"

	"github.com/nodedb/nodedb/vnodes/limits"
	"github.com/nodedb/nodedb/vnodes/row"
)

// Pebble copies a row before a read can see its size. To bound the memory of reads before they begin, each table
// therefore remembers its largest row, as writes and reads have shown it. The size survives a restart in entries of the
// engine's own space, which have no value. A table may have several of them, and the largest counts:
//
//	| "rowsize/" | storage id u32 | MiB u8 |          (big-endian)
const rowSizePrefix = "rowsize/"

// largeRow is the size above which a row is remembered, and the unit of what is remembered.
const largeRow = 1 << 20

// rowSize is what is known of the size of a table's rows and partition headers.
type rowSize struct {
	largest atomic.Uint32 // in MiB, rounded up; 0: no large row was seen. It never falls.
	logged  atomic.Uint32 // the largest that was put into an entry
	read    atomic.Bool   // the table has been read since the engine opened
}

// see notes a row's size.
func (s *rowSize) see(bytes int) {
	if bytes > largeRow {
		s.raise(uint32(min((bytes+largeRow-1)/largeRow, math.MaxUint8)))
	}
}

func (s *rowSize) raise(mib uint32) {
	for old := s.largest.Load(); old < mib && !s.largest.CompareAndSwap(old, mib); {
		old = s.largest.Load()
	}
}

// noteRead notes that a read has ended. It writes only once, so readers share no cache line.
func (s *rowSize) noteRead() {
	if !s.read.Load() {
		s.read.Store(true)
	}
}

// LargestRow returns the size of the largest row that a read may meet, or 0 if its table is not known to have a row of
// more than 1 MiB. It is an estimate: rows that were streamed, or that grew by small writes, are unknown until they
// are read. For that reason a table is assumed to have large rows until its first read has ended.
func (e *Engine) LargestRow(spec *ReadSpec) int {
	id := spec.Storage
	if spec.Among != nil {
		id = spec.Base
	}
	t := e.tables.Load().kinds[id]
	if t == nil {
		return 0
	}
	size := int(t.rowSize.largest.Load()) * largeRow
	if !t.rowSize.read.Load() {
		return max(size, limits.Mutation)
	}
	return size
}

// seeRows notes the sizes in a mutation.
func (t *table) seeRows(m *row.Mutation) {
	t.rowSize.see(len(m.Header))
	for i := range m.Rows {
		t.rowSize.see(len(m.Rows[i].Fragment))
	}
}

// logRowSize adds a table's entry to a write if the size has risen. If the write fails, only the estimate suffers.
func (w *write) logRowSize(t *table) {
	if mib := t.rowSize.largest.Load(); mib > t.rowSize.logged.Load() {
		t.rowSize.logged.Store(mib)
		name := rowSizeName(t.id) + string([]byte{byte(mib)})
		_ = w.batch.Set(appendSystemKey(nil, spaceEngine, name), nil, nil) // fails only for indexed batches
	}
}

// rowSizeName is how the names of a table's entries begin.
func rowSizeName(id row.StorageID) string {
	return rowSizePrefix + string(binary.BigEndian.AppendUint32(nil, uint32(id)))
}

// loadRowSizes reads the entries of all tables. Those of one table ascend.
func (e *Engine) loadRowSizes() error {
	e.mu.rowSizes = make(map[row.StorageID]uint32)
	return e.scanSpace(spaceEngine, rowSizePrefix, "", func(name string, _ []byte) bool {
		if rest := []byte(name[len(rowSizePrefix):]); len(rest) == storageBytes+1 {
			e.mu.rowSizes[row.StorageID(binary.BigEndian.Uint32(rest))] = uint32(rest[storageBytes])
		}
		return true
	})
}
