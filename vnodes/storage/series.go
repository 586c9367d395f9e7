package storage

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/series"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/lend"
	"github.com/nodedb/nodedb/vnodes/storeapi"
	"github.com/nodedb/nodedb/vnodes/types"
)

// seriesStore is the state of one series table. Its keys are in serieskey.go.
//
// A write is one entry in the table's log, and its rows are also added to the head in memory (seriesapply.go). The packer
// freezes the head, writes its rows as chunks, and then deletes its entries (seriespack.go). A read merges the heads,
// the small chunks, the full chunks and the long chunks (serieswalk.go).
//
// Invariants:
//  1. Every row is in a chunk, or in both the log and a head. It may be in all three: merging a row twice changes nothing.
//  2. The full chunks of a series don't overlap, and each lies in one window. Nor do its long chunks overlap, and each
//     lies in one period. The rows of one window are not in both kinds. Small chunks may overlap anything.
//  3. Whoever changes the log, the heads or chunks holds mu until the change is visible. A reader holds mu shared while
//     it takes its views of the heads and of Pebble, so it sees one moment, and no flush hides a chunk (published.go).
//  4. Only the holder of turn changes chunks. Its batches are not synced: Pebble's log keeps their order, so a crash
//     that takes back a chunk also takes back the deletion of its entries.
//
// Locks are taken in this order: turn, stripes, Engine.order, mu of tables by ascending id.
//
// Rejected: a stored directory of each series' windows. It would make packing read before it writes, and retention visit
// every series. Without it, listing series costs one seek for each window in which a series has rows.
type seriesStore struct {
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

// seriesTables is the part of the engine that keeps series tables. Its goroutine is the packer (seriespacker.go).
type seriesTables struct {
	part
	seals    *seals
	freeSpan spanFreer

	stores       atomic.Pointer[map[row.StorageID]*seriesStore] // replaced under Engine.mu, never changed
	room         headRoom
	look         chan struct{} // wakes the packer, capacity 1
	allowFormat4 atomic.Bool   // see AllowSeriesFormat4

	points, packs, small, full, chunkBytes, waits, drops atomic.Uint64
}

// spanFreer frees the disk space of deleted keys.
type spanFreer func(ctx context.Context, lower, upper []byte) error

func (st *seriesTables) all() map[row.StorageID]*seriesStore { return *st.stores.Load() }

// has reports whether a storage id is a series table.
func (st *seriesTables) has(id row.StorageID) bool { return st.all()[id] != nil }

func (st *seriesTables) wake() {
	background.Signal(st.look)
}

func (st *seriesTables) init(core *engineCore, seals *seals, freeSpan spanFreer, headLimit int64) {
	st.engineCore, st.seals, st.freeSpan = core, seals, freeSpan
	st.stores.Store(&map[row.StorageID]*seriesStore{})
	st.room.init(headLimit)
	st.look = make(chan struct{}, 1)
}

func (st *seriesTables) start() { st.jobs.Start(st.packer()) }

func (st *seriesTables) show(r *metrics.Registry) {
	count := func(name, help string, v *atomic.Uint64) {
		r.CounterFunc(name, help, func() float64 { return float64(v.Load()) })
	}
	r.GaugeFunc("nodedb_series_head_bytes", "Memory used by the rows of series tables that are not packed into chunks yet.",
		func() float64 { return float64(st.room.bytes.Load()) })
	count("nodedb_series_rows_total", "Rows written to series tables on this node.", &st.points)
	count("nodedb_series_head_waits_total", "Writes to series tables that waited for the head to be packed.", &st.waits)
	count("nodedb_series_packs_total", "Times that the head of a series table was packed into chunks.", &st.packs)
	count("nodedb_series_small_chunks_total", "Small chunks written. They are merged into full chunks later.", &st.small)
	count("nodedb_series_full_chunks_total", "Full chunks written, including rewritten ones.", &st.full)
	count("nodedb_series_chunk_bytes_total", "Bytes of all chunks written.", &st.chunkBytes)
	count("nodedb_series_window_drops_total", "Times that retention dropped time windows of a series table.", &st.drops)
}

// The engine's own entry of a series table holds what is needed to read it without a schema (little-endian):
//
//	| version u8 = 1 | flags u8: bit 0 the time descends, bit 1 it is a timeuuid | window i64 | cut-off i64 |
const (
	seriesPrefix     = "series/"
	seriesVersion    = 1
	seriesEntryBytes = 18
	seriesDesc       = 1 << 0
	seriesTimeuuid   = 1 << 1
)

func seriesKey(id row.StorageID) []byte {
	return binary.BigEndian.AppendUint32(keys.AppendSystem(nil, keys.SpaceEngine, seriesPrefix), uint32(id))
}

func seriesEntry(d *series.Definition) []byte {
	b := []byte{seriesVersion, 0}
	if d.Desc {
		b[1] |= seriesDesc
	}
	if d.Time == types.Timeuuid {
		b[1] |= seriesTimeuuid
	}
	return binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(b, uint64(d.Window)), uint64(d.Cutoff))
}

func parseSeriesEntry(b []byte) (*series.Definition, error) {
	if len(b) != seriesEntryBytes || b[0] != seriesVersion || int64(binary.LittleEndian.Uint64(b[2:])) <= 0 {
		return nil, fmt.Errorf("%w: %x is not a valid definition of a series table", storeapi.ErrCorrupt, b)
	}
	d := &series.Definition{Window: int64(binary.LittleEndian.Uint64(b[2:])), Cutoff: int64(binary.LittleEndian.Uint64(b[10:]))}
	if d.Time, d.Desc = types.Bigint, b[1]&seriesDesc != 0; b[1]&seriesTimeuuid != 0 {
		d.Time = types.Timeuuid
	}
	return d, nil
}

func (st *seriesTables) newStore(id row.StorageID, d *series.Definition) *seriesStore {
	s := &seriesStore{id: id, turn: make(chan struct{}, 1), passes: unknownPasses + rand.Uint64N(unknownPasses)}
	s.closing, s.settledTo = &st.closing, vnodes.Token(rand.Uint64()&^1) // any but MaxToken: restarts must starve no tokens
	s.dropped.Store(series.NoCutoff)
	s.def.Store(d)
	return s
}

// load finds the series tables, and reads their logs into their heads. A scrub leaves the logs alone: they may be
// what is damaged.
func (st *seriesTables) load(o *Options) (err error) {
	stores := st.all()
	scan := st.scanSpace(keys.SpaceEngine, seriesPrefix, "", func(name string, value []byte) bool {
		var d *series.Definition
		if d, err = parseSeriesEntry(value); err == nil {
			id := keys.TableOf([]byte(name[len(seriesPrefix):]))
			stores[id] = st.newStore(id, d)
		}
		return err == nil
	})
	for _, s := range stores {
		s.long.Store(true) // until it is known
	}
	if err = errors.Join(scan, err); err != nil || o.scrubbing {
		return err
	}
	for _, s := range stores {
		if err := errors.Join(st.replay(s), st.findLongChunks(s)); err != nil {
			return st.readError(fmt.Sprintf("read the head of storage id %d", s.id), err)
		}
	}
	return nil
}

func (st *seriesTables) replay(s *seriesStore) error {
	it, err := lend.Iter(st.db.NewIter(&pebble.IterOptions{
		LowerBound: appendArea(nil, s.id, areaLog), UpperBound: appendArea(nil, s.id, areaLog+1),
	}))

	if err != nil {
		return err
	}
	for ok := it.First(); ok && err == nil; ok = it.Next() {
		var b series.Batch
		if b, err = series.DecodeEntry(s.id, it.Value()); err == nil {
			s.sequence = binary.BigEndian.Uint64(it.Key()[len(it.Key())-8:])
			st.addToHead(s, &b)
		}
	}
	s.written = time.Now()
	s.unsettled = s.written // an earlier process may have left small chunks
	return errors.Join(err, it.Error(), it.Close())
}

// DefineSeries says which storage ids are series tables. Call it before ChangeTables names a new one, and whenever a
// definition changes. The store remembers a series table until it is dropped, so a copy of the store can be read without
// this call. From the first series table on, older releases refuse the store.
func (e *Engine) DefineSeries(tables map[row.StorageID]series.Definition) (err error) {
	if len(tables) == 0 {
		return nil
	}
	if err := e.enter(); err != nil {
		return err
	}
	defer e.leave()
	var added [][]byte // the copy needs no later cut-off, because each start defines that again
	defer func() { err = errors.Join(err, e.copied.update(added)) }()
	e.mu.Lock()
	defer e.mu.Unlock()
	if err := e.raiseFormat(seriesFormat); err != nil {
		return err
	}
	defer e.series.wake()
	for _, id := range slices.Sorted(maps.Keys(tables)) {
		if !e.series.has(id) {
			added = append(added, seriesKey(id))
		}
		if err := e.series.define(id, tables[id]); err != nil {
			return fmt.Errorf("storage: define the series table with storage id %d: %w", id, err)
		}
	}
	return nil
}

// define is called with Engine.mu held.
func (st *seriesTables) define(id row.StorageID, d series.Definition) error {
	s, t := st.all()[id], st.tables.Load().kinds.get(id)
	if s == nil {
		if t != nil || d.Window <= 0 {
			return errors.New("it is an ordinary table, or has no window")
		}
		stores := maps.Clone(st.all())
		stores[id] = st.newStore(id, &d)
		st.stores.Store(&stores)
		return st.verdict(st.db.Set(seriesKey(id), seriesEntry(&d), pebble.NoSync)) // its rows come later in the log
	}
	was := s.def.Load()
	if d.Window != was.Window || d.Desc != was.Desc || (d.Time == types.Timeuuid) != (was.Time == types.Timeuuid) {
		return errors.New("its time column or its window changed")
	}
	if d.Cutoff <= was.Cutoff {
		d.Cutoff = was.Cutoff
		s.def.Store(&d)
		return nil
	}
	if t == nil {
		t = &table{id: id, series: s} // at a start: only its seal has to go
	}
	defer st.seals.beginReplacing(t, allTokens)()
	s.def.Store(&d)
	return st.verdict(st.db.Set(seriesKey(id), seriesEntry(&d), pebble.NoSync))
}

var allTokens = vnodes.Range{Start: vnodes.MinToken, End: vnodes.MaxToken}

// IsSeries reports whether a storage id is stored as a series table.
func (e *Engine) IsSeries(id row.StorageID) bool { return e.series.has(id) }

// absent returns the series tables that were dropped and are not forgotten yet.
func (st *seriesTables) absent() (ids []row.StorageID) {
	tables := st.tables.Load()
	for id := range st.all() {
		if tables.kinds.get(id) == nil && id <= tables.highest {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// forget frees the heads of a table whose data was deleted. REQUIRES: Engine.mu.
func (st *seriesTables) forget(id row.StorageID) {
	s := st.all()[id]
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	st.releaseHead(&s.head)
	st.releaseHead(&s.frozen)
	stores := maps.Clone(st.all())
	delete(stores, id)
	st.stores.Store(&stores)
	st.wake() // writers may wait for this memory
}

// releaseHead requires the mu of the head's table.
func (st *seriesTables) releaseHead(h **series.Head) {
	if *h != nil {
		st.room.bytes.Add(-int64((*h).Bytes()))
		*h = nil
		st.room.announce(nil)
	}
}

// heads is a table's heads at one moment.
type heads [2]series.HeadView

// heads requires mu, at least shared.
func (s *seriesStore) heads() heads { return heads{s.frozen.View(), s.head.View()} }

// sortedStores returns the series tables in the order of their locks.
func (st *seriesTables) sortedStores() []*seriesStore {
	return slices.SortedFunc(maps.Values(st.all()), func(a, b *seriesStore) int { return cmp.Compare(a.id, b.id) })
}

// pinned is a snapshot of Pebble with the heads of the same moment.
type pinned struct {
	*pebble.Snapshot
	heads map[row.StorageID]heads
}

func (st *seriesTables) pin() *pinned {
	p := &pinned{heads: map[row.StorageID]heads{}}
	for _, s := range st.sortedStores() {
		s.mu.RLock()
		defer s.mu.RUnlock()
		p.heads[s.id] = s.heads()
	}
	p.Snapshot = st.db.NewSnapshot()
	return p
}

// view returns an iterator over the table, and its heads of the same moment.
func (s *seriesStore) view(from source, o *pebble.IterOptions) (lend.Iterator, heads, error) {
	if p, ok := from.(*pinned); ok {
		it, err := lend.Iter(p.NewIter(o))
		return it, p.heads[s.id], err
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	it, err := lend.Iter(from.NewIter(o))
	return it, s.heads(), err
}
