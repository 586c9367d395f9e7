// Package seriesstore keeps the rows of series tables as chunks: it has their heads in memory, packs them, and walks
// over both. It reaches the storage engine only through Store. Start reading at Table, which has the invariants.
package seriesstore

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/series"
)

// Table is the state of one series table. Its keys are in keys.go.
//
// A write is one entry in the table's log, and its rows are also added to the head in memory (AddWrite). The packer
// freezes the head, writes its rows as chunks, and then deletes its entries (pack.go). A read merges the heads,
// the small chunks, the full chunks and the long chunks (walk.go).
//
// Invariants:
//  1. Every row is in a chunk, or in both the log and a head. It may be in all three: merging a row twice changes nothing.
//  2. The full chunks of a series don't overlap, and each lies in one window. Nor do its long chunks overlap, and each
//     lies in one period. The rows of one window are not in both kinds. Small chunks may overlap anything.
//  3. Whoever changes the log, the heads or chunks holds mu until the change is visible. A reader holds mu shared while
//     it takes its views of the heads and of Pebble, so it sees one moment, and no flush hides a chunk (../doubt/published.go).
//  4. Only the holder of turn changes chunks. Its batches are not synced: Pebble's log keeps their order, so a crash
//     that takes back a chunk also takes back the deletion of its entries.
//
// Locks are taken in this order: turn, stripes, the engine's order lock, mu of tables by ascending id.
//
// Rejected: a stored directory of each series' windows. It would make packing read before it writes, and retention visit
// every series. Without it, listing series costs one seek for each window in which a series has rows.
type Table struct {
	id   row.StorageID
	def  atomic.Pointer[series.Definition]
	turn chan struct{} // capacity 1

	closing *atomic.Bool // of the engine

	dropped atomic.Int64 // the cut-off up to which windows were dropped
	// passes bounds the number of each series' small chunks, and none of them has it as its number. It counts the packer's
	// passes since one found no small chunk. The holder of turn has it, and settledTo.
	passes    uint64
	settledTo vnodes.Token // where settleNextPart goes on

	long atomic.Bool                // it may have long chunks
	list atomic.Pointer[seriesList] // nil until series are sought by their tags

	mu        sync.RWMutex
	head      *series.Head // nil: empty
	frozen    *series.Head // being packed; nil: none
	frozenEnd uint64       // its entries lie below this sequence
	sequence  uint64       // of the next entry
	written   time.Time    // when the last write came
	unsettled time.Time    // since when there may be rows outside full chunks, or since settleNextPart; zero: there are none
	fresh     int          // rows that were written since then
	widest    int          // the most series that a head had since then
}

// ID returns the table's storage id.
func (s *Table) ID() row.StorageID { return s.id }

// Definition returns the table's present definition, which nobody may change.
func (s *Table) Definition() *series.Definition { return s.def.Load() }

// Lock keeps readers and other writers out until Unlock (invariant 3).
func (s *Table) Lock() { s.mu.Lock() }

// Unlock ends Lock.
func (s *Table) Unlock() { s.mu.Unlock() }

// TakeTurn keeps the chunks as they are until EndTurn (invariant 4).
func (s *Table) TakeTurn() { s.turn <- struct{}{} }

// EndTurn ends TakeTurn.
func (s *Table) EndTurn() { <-s.turn }

// NextSequence returns the number of the log's next entry. REQUIRES: Lock.
func (s *Table) NextSequence() uint64 { return s.sequence }

// IsListed reports whether a search by tags has made the table a list of its series.
func (s *Table) IsListed() bool { return s.list.Load() != nil }

// HeadBytes returns the memory of the table's heads.
func (s *Table) HeadBytes() (size uint64) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for _, head := range []*series.Head{s.head, s.frozen} {
		if head != nil {
			size += uint64(head.Bytes())
		}
	}
	return size
}

// AddWrite adds the rows of the log's next entry, once that is visible. REQUIRES: Lock.
func (st *Tables) AddWrite(s *Table, b *series.Batch) {
	st.points.Add(uint64(st.addToHead(s, b)))
}

// addToHead adds the rows of the log's next entry, and counts them. REQUIRES: s.mu.
func (st *Tables) addToHead(s *Table, b *series.Batch) (rows int) {
	if s.head == nil {
		s.head = new(series.Head)
	}
	bytes, before := s.head.Bytes(), s.head.Rows()
	s.head.Add(s.def.Load(), b)
	rows = s.head.Rows() - before
	s.sequence, s.fresh, s.widest, s.written = s.sequence+1, s.fresh+rows, max(s.widest, s.head.Series()), time.Now()
	st.room.bytes.Add(int64(s.head.Bytes() - bytes))
	if s.unsettled.IsZero() {
		s.unsettled = s.written
		st.Wake() // it sets its timer
	} else if st.room.isHalfFull() || isRipe(s.head) {
		st.Wake()
	}
	return rows
}
