package core

import (
	"encoding/binary"
	"fmt"
	"math"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/limits"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// Pebble copies a row before a read can see its size. To bound the memory of reads before they begin, each table
// therefore remembers its largest rows, as writes and reads have shown them. It does so for each of 4,096 equal token
// ranges, called buckets, so that a large row does not slow the reads of the rest of its table.
//
// The sizes survive a restart in entries of the engine's own space, which have no value. A bucket may have several of
// them, and the largest counts:
//
//	| "rowsize/" | storage id u32 | bucket u16 | MiB u8 |          (big-endian)
const rowSizePrefix = "rowsize/"

const (
	// largeRow is the size above which a row is remembered, and the unit of what is remembered.
	largeRow       = 1 << 20
	sizeBucketBits = 12
)

// sizeBucket is what is known of the rows and partition headers in one token range.
type sizeBucket struct {
	largest atomic.Uint32 // in MiB, rounded up; 0: no large row was seen. It never falls.
	logged  atomic.Uint32 // the largest that was put into an entry
}

// sizeBuckets are in token order.
type sizeBuckets [1 << sizeBucketBits]sizeBucket

func sizeBucketOf(t vnodes.Token) int { return int((uint64(t) ^ 1<<63) >> (64 - sizeBucketBits)) }

// rowSize is what is known of the size of a table's rows.
type rowSize struct {
	buckets atomic.Pointer[sizeBuckets] // nil: no large row was seen
	asked   atomic.Bool                 // LargestRow has been called since the engine opened
	read    atomic.Bool                 // a read has ended since the engine opened
}

// see notes the size of a row in the partition with a token.
func (s *rowSize) see(token vnodes.Token, bytes int) {
	if bytes > largeRow {
		s.raise(token, uint32(min((bytes+largeRow-1)/largeRow, math.MaxUint8)))
	}
}

func (s *rowSize) raise(token vnodes.Token, mib uint32) {
	if s.buckets.Load() == nil {
		s.buckets.CompareAndSwap(nil, new(sizeBuckets))
	}
	largest := &s.buckets.Load()[sizeBucketOf(token)].largest
	for old := largest.Load(); old < mib && !largest.CompareAndSwap(old, mib); {
		old = largest.Load()
	}
}

// largestIn returns the size of the largest row that is known in the buckets from one token to another, in bytes.
func (s *rowSize) largestIn(first, last vnodes.Token) int {
	buckets, mib := s.buckets.Load(), uint32(0)
	if buckets == nil {
		return 0
	}
	for i, end := sizeBucketOf(first), sizeBucketOf(last); i <= end; i++ {
		mib = max(mib, buckets[i].largest.Load())
	}
	return int(mib) * largeRow
}

// noteRead notes that a read has ended. It writes only once, so readers share no cache line.
func (s *rowSize) noteRead() {
	if !s.read.Load() {
		s.read.Store(true)
	}
}

// LargestRow returns the size of the largest row that a read may meet, or 0 if no row of more than 1 MiB is known
// there. It is an estimate: rows that were streamed, or that grew by small writes, are unknown until they are read. For
// that reason, reads that begin during a table's first read are assumed to meet large rows. The first read is not, or
// it would wait behind the large reads of other tables.
func (e *Store) LargestRow(spec *storeapi.ReadSpec) int {
	id, first, last := spec.Storage, spec.Range.Start, spec.Range.End
	switch {
	case spec.Among != nil: // a view's rows may lie anywhere in its base table
		id, first, last = spec.Base, vnodes.MinToken, vnodes.MaxToken
	case spec.Key != nil:
		first, last = spec.Token, spec.Token
	case spec.After != nil && !spec.Descending():
		first = max(first, spec.After.Token)
	}
	t := e.Table(id)
	if t == nil {
		return 0
	}
	size := t.rowSize.largestIn(first, last)
	if !t.rowSize.read.Load() && t.rowSize.asked.Swap(true) {
		return max(size, limits.Mutation)
	}
	return size
}

// SeeRows notes the sizes in a mutation.
func (t *Table) SeeRows(m *row.Mutation) {
	t.rowSize.see(m.Token, len(m.Header))
	for i := range m.Rows {
		t.rowSize.see(m.Token, len(m.Rows[i].Fragment))
	}
}

// logRowSize adds the entry of a token's bucket to a write if its size has risen. If the write fails, only the estimate
// suffers.
func (w *write) logRowSize(t *Table, token vnodes.Token) {
	buckets, i := t.rowSize.buckets.Load(), sizeBucketOf(token)
	if buckets == nil {
		return
	}
	if mib := buckets[i].largest.Load(); mib > buckets[i].logged.Load() {
		buckets[i].logged.Store(mib)
		name := rowSizeName(t.ID) + string([]byte{byte(i >> 8), byte(i), byte(mib)})
		_ = w.batch.Set(keys.AppendSystem(nil, keys.SpaceEngine, name), nil, nil) // fails only for indexed batches
	}
}

// rowSizeName is how the names of a table's entries begin.
func rowSizeName(id row.StorageID) string {
	return rowSizePrefix + string(binary.BigEndian.AppendUint32(nil, uint32(id)))
}

// loadRowSizes reads the entries of all tables. Those of one bucket ascend.
func (e *Store) loadRowSizes() error {
	e.mu.rowSizes = make(map[row.StorageID]*sizeBuckets)
	return e.ScanSpace(keys.SpaceEngine, rowSizePrefix, "", func(name string, _ []byte) bool {
		rest := []byte(name[len(rowSizePrefix):])
		if len(rest) != keys.StorageBytes+3 {
			return true
		}
		id, mib := row.StorageID(binary.BigEndian.Uint32(rest)), uint32(rest[keys.StorageBytes+2])
		if e.mu.rowSizes[id] == nil {
			e.mu.rowSizes[id] = new(sizeBuckets)
		}
		bucket := &e.mu.rowSizes[id][binary.BigEndian.Uint16(rest[keys.StorageBytes:])%(1<<sizeBucketBits)]
		bucket.largest.Store(mib)
		bucket.logged.Store(mib)
		return true
	})
}

// LogRowSizes stores the sizes of large rows, as a write does.
func (e *storeState) LogRowSizes(t *Table, ms []row.Mutation) error {
	w := &write{batch: e.DB.NewBatch()}
	defer w.drop()
	for i := range ms {
		w.logRowSize(t, ms[i].Token)
	}
	if w.batch.Empty() {
		return nil
	}
	return e.Verdict(e.DB.Apply(w.batch, pebble.NoSync))
}

// AdmitGrowth gives an ErrFull if some mutation adds to a row, or to what a partition holds beside its rows, that is known to have reached limits.Row. It is for what clients
// write: what completes a replica (repairs, hints) is taken, or replicas that learned this at different times would never be equal.
func (e *Store) AdmitGrowth(ms []row.Mutation) error {
	if !e.Stripes.Full.Any() {
		return nil
	}
	var key []byte
	tables := e.Tables.Load()
	for i := range ms {
		m := &ms[i]
		t := tables.Get(m.Storage)
		if t == nil {
			continue // Apply refuses it
		}
		key = t.appendHeaderPrefix(key[:0], m.Token, m.Key)
		prefix := len(key)
		if len(m.Header) > 0 {
			if size := e.Stripes.Full.Admit(xxhash.Sum64(append(key, keys.MarkerHeader)), row.HeaderAdds(m.Header)); size > 0 {
				return fmt.Errorf("%w: the partition's static columns and range tombstones have %d bytes and may not grow "+
					"beyond %d; delete the partition, or the static values that it no longer needs",
					storeapi.ErrFull, size, limits.Row)
			}
		}
		for _, entry := range m.Rows {
			key = append(append(key[:prefix], keys.MarkerRow), entry.Clustering...)
			if size := e.Stripes.Full.Admit(xxhash.Sum64(key), row.View(entry.Fragment).Adds()); size > 0 {
				return fmt.Errorf("%w: the row has %d bytes and may not grow beyond %d; delete some of its values, "+
					"or spread them over more rows", storeapi.ErrFull, size, limits.Row)
			}
		}
	}
	return nil
}
