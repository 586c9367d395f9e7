package seriesstore

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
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

// Store is all that Tables needs of the storage engine.
type Store interface {
	// Enter keeps the store open until Leave. The callers of Tables have entered it; the packer's job does so itself.
	Enter() error
	Leave()
	// UnlessEnding returns a job's error, or nil if the store is closing or has failed.
	UnlessEnding(error) error
	// ReadError and Verdict are told the results of reads from DB and of writes to it, and return what callers see.
	ReadError(op string, err error) error
	Verdict(error) error

	// DB is for the keys of series tables only.
	DB() *pebble.DB
	// Commit writes chunks without a sync, at the pace of compactions, unless the table was dropped. It holds mu while
	// they become visible, and calls then before it unlocks.
	Commit(id row.StorageID, b *pebble.Batch, mu sync.Locker, then func()) error
	// Rewrite writes a batch that deletes ranges, and closes it.
	Rewrite(*pebble.Batch) error
	// FreeSpan frees the disk space of deleted keys.
	FreeSpan(ctx context.Context, lower, upper []byte) error
	// AdmitSpace fails if the disk is full.
	AdmitSpace() error
	// RequireFormat4 precedes chunks that earlier releases can't read.
	RequireFormat4() error

	// Knows reports whether the schema has named a table, and still has it.
	Knows(row.StorageID) bool
	// Packed follows a pack, even one that has failed.
	Packed(row.StorageID)
}

// Options are the arguments of Init.
type Options struct {
	Store     Store
	Jobs      *background.Runner
	Logger    *slog.Logger
	Closing   *atomic.Bool // of the store
	HeadBytes int64        // bounds all heads together
}

// Tables has all series tables of a store. Its goroutine is the packer (packer.go). Safe for concurrent use, but
// only one goroutine at a time may call Define or Forget.
type Tables struct {
	options Options
	store   Store

	stores       atomic.Pointer[map[row.StorageID]*Table] // replaced, and never changed
	room         headRoom
	look         chan struct{} // wakes the packer, capacity 1
	allowFormat4 atomic.Bool

	points, packs, small, full, chunkBytes, waits, drops atomic.Uint64
}

// All returns the tables by their storage ids. Nobody may change the map.
func (st *Tables) All() map[row.StorageID]*Table { return *st.stores.Load() }

// Has reports whether a storage id is a series table.
func (st *Tables) Has(id row.StorageID) bool { return st.All()[id] != nil }

// Wake makes the packer look at all tables.
func (st *Tables) Wake() { background.Signal(st.look) }

// Init precedes all other calls.
func (st *Tables) Init(o Options) {
	st.options, st.store, st.look = o, o.Store, make(chan struct{}, 1)
	st.stores.Store(&map[row.StorageID]*Table{})
	st.room.init(o.HeadBytes)
}

// AllowFormat4 lets the packer write long chunks, and chunks of version 2.
func (st *Tables) AllowFormat4() { st.allowFormat4.Store(true) }

// HeadBytes returns the memory of all heads.
func (st *Tables) HeadBytes() int64 { return st.room.bytes.Load() }

// Start starts the packer.
func (st *Tables) Start() { st.options.Jobs.Start(st.packer()) }

// Show registers the metrics.
func (st *Tables) Show(r *metrics.Registry) {
	count := func(name, help string, v *atomic.Uint64) {
		r.CounterFunc(name, help, func() float64 { return float64(v.Load()) })
	}
	r.GaugeFunc("nodedb_series_head_bytes", "Memory used by the rows of series tables that are not packed into chunks yet.",
		func() float64 { return float64(st.HeadBytes()) })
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
	// DefinitionPrefix begins the names of these entries.
	DefinitionPrefix = "series/"
	seriesVersion    = 1
	seriesEntryBytes = 18
	seriesDesc       = 1 << 0
	seriesTimeuuid   = 1 << 1
)

// DefinitionKey returns the key of a table's stored definition.
func DefinitionKey(id row.StorageID) []byte {
	return binary.BigEndian.AppendUint32(keys.AppendSystem(nil, keys.SpaceEngine, DefinitionPrefix), uint32(id))
}

// EncodeDefinition returns what is stored of a definition.
func EncodeDefinition(d *series.Definition) []byte {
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

func (st *Tables) newStore(id row.StorageID, d *series.Definition) *Table {
	s := &Table{id: id, turn: make(chan struct{}, 1), passes: unknownPasses + rand.Uint64N(unknownPasses)}
	s.closing, s.settledTo = st.options.Closing, vnodes.Token(rand.Uint64()&^1) // any but MaxToken: restarts must starve no tokens
	s.dropped.Store(series.NoCutoff)
	s.def.Store(d)
	return s
}

// Restore adds the table of a stored definition, whose name begins with DefinitionPrefix. It precedes Replay and Start.
func (st *Tables) Restore(name string, value []byte) error {
	d, err := parseSeriesEntry(value)
	if err != nil {
		return err
	}
	s := st.newStore(keys.TableOf([]byte(name[len(DefinitionPrefix):])), d)
	s.long.Store(true) // until it is known
	st.All()[s.id] = s
	return nil
}

// Replay reads the logs of all tables into their heads.
func (st *Tables) Replay() error {
	for _, s := range st.All() {
		if err := errors.Join(st.replay(s), st.findLongChunks(s)); err != nil {
			return st.store.ReadError(fmt.Sprintf("read the head of storage id %d", s.id), err)
		}
	}
	return nil
}

func (st *Tables) replay(s *Table) error {
	it, err := lend.Iter(st.store.DB().NewIter(&pebble.IterOptions{
		LowerBound: AppendArea(nil, s.id, AreaLog), UpperBound: AppendArea(nil, s.id, AreaLog+1),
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

// Define adds a table, or changes its definition. If that hides rows, it is done between hiding and its result.
func (st *Tables) Define(id row.StorageID, d series.Definition, hiding func(*Table) (end func())) error {
	s := st.All()[id]
	if s == nil {
		stores := maps.Clone(st.All())
		stores[id] = st.newStore(id, &d)
		st.stores.Store(&stores)
		return st.store.Verdict(st.store.DB().Set(DefinitionKey(id), EncodeDefinition(&d), pebble.NoSync)) // its rows come later in the log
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
	defer hiding(s)()
	s.def.Store(&d)
	return st.store.Verdict(st.store.DB().Set(DefinitionKey(id), EncodeDefinition(&d), pebble.NoSync))
}

// Forget frees the heads of a table whose data was deleted.
func (st *Tables) Forget(id row.StorageID) {
	s := st.All()[id]
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	st.releaseHead(&s.head)
	st.releaseHead(&s.frozen)
	stores := maps.Clone(st.All())
	delete(stores, id)
	st.stores.Store(&stores)
	st.Wake() // writers may wait for this memory
}

// releaseHead requires the mu of the head's table.
func (st *Tables) releaseHead(h **series.Head) {
	if *h != nil {
		st.room.bytes.Add(-int64((*h).Bytes()))
		*h = nil
		st.room.announce(nil)
	}
}

// heads is a table's heads at one moment.
type heads [2]series.HeadView

// heads requires mu, at least shared.
func (s *Table) heads() heads { return heads{s.frozen.View(), s.head.View()} }

// Sorted returns the series tables in the order of their locks.
func (st *Tables) Sorted() []*Table {
	return slices.SortedFunc(maps.Values(st.All()), func(a, b *Table) int { return cmp.Compare(a.id, b.id) })
}

// Source is the store as it is now, or a snapshot of it.
type Source interface {
	NewIter(*pebble.IterOptions) (*pebble.Iterator, error)
}

// Snapshot is a snapshot of Pebble with the heads of the same moment.
type Snapshot struct {
	*pebble.Snapshot
	heads map[row.StorageID]heads
}

// NewSnapshot takes a snapshot, which the caller closes.
func (st *Tables) NewSnapshot() *Snapshot {
	p := &Snapshot{heads: map[row.StorageID]heads{}}
	for _, s := range st.Sorted() {
		s.mu.RLock()
		defer s.mu.RUnlock()
		p.heads[s.id] = s.heads()
	}
	p.Snapshot = st.store.DB().NewSnapshot()
	return p
}

// view returns an iterator over the table, and its heads of the same moment.
func (s *Table) view(from Source, o *pebble.IterOptions) (lend.Iterator, heads, error) {
	if p, ok := from.(*Snapshot); ok {
		it, err := lend.Iter(p.NewIter(o))
		return it, p.heads[s.id], err
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	it, err := lend.Iter(from.NewIter(o))
	return it, s.heads(), err
}
