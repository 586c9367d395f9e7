package storage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable/block"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/changed"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/seriesstore"
	"github.com/nodedb/nodedb/vnodes/storage/zones"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// flushDelayDeleteRange is how soon the space of a range, or of a small dropped table, is given back.
const flushDelayDeleteRange = 10 * time.Second

// TableKind says how a storage id is kept.
type TableKind uint8

const (
	// OnDisk is the default.
	OnDisk TableKind = iota
	// InMemory keeps rows in a btree: empty after a restart.
	InMemory
	// Uncompressed is OnDisk without a codec. A table may change between the kinds on disk.
	Uncompressed
	// Snappy is OnDisk with that codec on all levels.
	Snappy
	// Zstd is OnDisk with that codec, at its level 3, on all levels.
	Zstd
	// InBlobFiles is Uncompressed with the rows in blob files (blobs.go). It suits large rows that are written once.
	InBlobFiles
)

// table is one storage id.
type table struct {
	// setsRows says that writers enter their keys in keyClaims. It is set with all stripes held, and stays set.
	setsRows atomic.Bool

	id     row.StorageID
	memory *memTable          // nil: on disk
	series *seriesstore.Table // nil: an ordinary table

	indexes   atomic.Pointer[[]*index]    // nil: it has none
	tags      atomic.Pointer[[]*index]    // the indexes of a series table. They have no entries: reads skip whole series by them
	changed   atomic.Pointer[changed.Log] // nil: nobody has asked for them
	purge     atomic.Pointer[row.Purge]   // what reads leave out; nil: nothing
	run       atomic.Pointer[runWatch]    // of the run that a sweep looks at; nil: none
	zones     zones.Map
	zoneEntry zoneEntry
	rowSize   rowSize
	blobs     partState

	unflushed unflushed

	replacing atomic.Pointer[[]vnodes.Range] // see beginReplacing; changed under the lock of Engine.seals

	// headers says that some partition may have a header, so that reads look for it; without, a read deep inside a
	// partition is one seek. It is set before the first header is visible and read after an iterator is made.
	headers atomic.Bool
	// headersLogged says that the log has the entry that brings headers back after a restart.
	headersLogged atomic.Bool

	expiryClock atomic.Pointer[func() int64] // see HideExpired

	tombstones tombstoneCounts

	insertsOverwrite atomic.Bool // the last sample of inserts had a row that existed (indexfollow.go)

	version version // last: it is large, and the garbage collector reads a struct only up to its last pointer
}

// tableSet is all tables at one time. Immutable.
type tableSet struct {
	tableMap
	indexes map[row.StorageID]*index // of tables on disk, by their own ids
	highest row.StorageID

	codecs map[row.StorageID]*block.CompressionProfile // of the tables and indexes that have their own
	coded  []row.StorageID                             // those and the series tables, ascending: they share no files

	inBlobs map[row.StorageID]bool // the tables of the kind InBlobFiles; nil before the first ChangeTables
}

// find gives a table, or ErrDropped.
func (s *tableSet) find(id row.StorageID) (*table, error) {
	if t := s.get(id); t != nil {
		return t, nil
	}
	if id > s.highest {
		return nil, fmt.Errorf("%w: storage id %d is not known here yet (highest %d)", storeapi.ErrDropped, id, s.highest)
	}
	return nil, fmt.Errorf("%w: storage id %d", storeapi.ErrDropped, id)
}

// admit checks that all mutations are for tables that exist.
func (s *tableSet) admit(ms []row.Mutation) error {
	for i := range ms {
		if _, err := s.find(ms[i].Storage); err != nil {
			return err
		}
	}
	return nil
}

// TableChange is how the tables of an engine change. Those that it doesn't name stay as they are.
type TableChange struct {
	Tables  map[row.StorageID]TableKind // new or altered
	Indexes []storeapi.Index            // all that these tables have now
	Dropped []row.StorageID
	Highest row.StorageID // the highest id ever given
}

// SetTables is ChangeTables for a caller that names all tables that exist now.
func (e *Store) SetTables(tables map[row.StorageID]TableKind, highest row.StorageID, indexes ...storeapi.Index) error {
	change := TableChange{Tables: tables, Indexes: indexes, Highest: highest}
	for id := range e.tables.Load().all {
		if _, kept := tables[id]; !kept {
			change.Dropped = append(change.Dropped, id)
		}
	}
	return e.ChangeTables(change)
}

// ChangeTables tells the engine which storage ids exist now, and their kinds. Writes to others fail with ErrDropped;
// data of storage ids that are absent and at or below Highest is deleted in the background; ids above Highest are not
// known yet (ErrDropped as well). So with indexes: new ones are built in the background.
func (e *Store) ChangeTables(change TableChange) error {
	if err := e.enter(); err != nil {
		return err
	}
	defer e.leave()
	e.mu.Lock()
	defer e.mu.Unlock()
	old := e.tables.Load()
	changed := map[row.StorageID]*table{}
	for _, id := range change.Dropped {
		changed[id] = nil
	}
	for id, kind := range change.Tables {
		if highest := min(change.Highest, keys.MaxStorageID); id == 0 || id > highest {
			return fmt.Errorf("storage: SetTables: storage id %d, expected 1 to the highest, %d", id, highest)
		}
		t := old.get(id)
		if t == nil {
			t = e.newTable(id, kind)
		}
		if (t.memory != nil) != (kind == InMemory) {
			return fmt.Errorf("storage: SetTables: storage id %d changes its kind; give the table a new id", id)
		}
		changed[id] = t
	}
	next := &tableSet{tableMap: old.with(changed), highest: change.Highest}
	if err := e.setBlobTables(old, next, change.Tables); err != nil {
		return err
	}
	former := old.indexesOf(&change)
	if err := e.setIndexes(old, next, &change, former); err != nil {
		return err
	}
	next.setCodecs(old, &change, former)
	e.tables.Store(next)
	e.Vectors.KeepTables(func(id row.StorageID) bool { return next.get(id) != nil })
	e.Vectors.Wake()
	e.series.Wake()
	e.hooks.TablesChanged(old, next, &change)
	return nil
}

// cloneOrMake is maps.Clone, but never returns nil.
func cloneOrMake[V any](m map[row.StorageID]V) map[row.StorageID]V {
	if m == nil {
		return map[row.StorageID]V{}
	}
	return maps.Clone(m)
}

// indexesOf returns the indexes that the tables of a change have before it.
func (s *tableSet) indexesOf(change *TableChange) (list []*index) {
	for _, id := range slices.AppendSeq(slices.Clone(change.Dropped), maps.Keys(change.Tables)) {
		if t := s.get(id); t != nil && t.indexes.Load() != nil {
			list = append(list, *t.indexes.Load()...)
		}
	}
	return list
}

// newTable is called with e.mu held.
func (e *Store) newTable(id row.StorageID, kind TableKind) *table {
	t := &table{id: id, series: e.series.All()[id]}
	if kind == InMemory {
		t.memory = newMemTable(&e.hot.full)
	}
	t.headers.Store(t.memory != nil || e.mu.headers[id])
	t.headersLogged.Store(e.mu.headers[id])
	t.rowSize.buckets.Store(e.mu.rowSizes[id])
	t.changed.Store(e.seals.logOf(id))
	e.Statistics.restore(t)
	return t
}

// headersName is the engine's own entry that says a table has headers.
func headersName(id row.StorageID) string {
	return headersPrefix + string(binary.BigEndian.AppendUint32(nil, uint32(id)))
}

const headersPrefix = "headers/"

// loadHeaderFlags reads which tables have headers.
func (e *Store) loadHeaderFlags() error {
	e.mu.headers = make(map[row.StorageID]bool)
	return e.scanSpace(keys.SpaceEngine, headersPrefix, "", func(name string, _ []byte) bool {
		if id := name[len(headersPrefix):]; len(id) == keys.StorageBytes {
			e.mu.headers[row.StorageID(binary.BigEndian.Uint32([]byte(id)))] = true
		}
		return true
	})
}

// rewrite commits, synced, a batch that takes content away, while no writer is between its check and its commit.
func (e *engineCore) rewrite(b *pebble.Batch) error {
	keys := systemKeysOf(b)
	e.doubt.beginAll()
	unlock := e.hot.lockAll()
	err := e.db.ApplyNoSyncWait(b, pebble.Sync)
	e.hot.rewrites++
	e.headers.forgetAll()
	unlock()
	if err == nil {
		err = b.SyncWait()
		e.syncLog()
	}
	if f := e.failed.Load(); f != nil {
		return *f
	}
	e.doubt.endAll()
	return errors.Join(err, e.copied.update(keys), b.Close())
}

// DeleteRange drops a token range of a table for good (a former owner's clean-up). Not a tombstone: it is not
// replicated. It returns when that is synced. REQUIRES: nobody goes on counting in shards that lay there (coordinator/COUNTERS.md).
func (e *Store) DeleteRange(id row.StorageID, r vnodes.Range) error {
	if err := e.enter(); err != nil {
		return err
	}
	defer e.leave()
	t, err := e.tables.Load().find(id)
	if err != nil {
		return fmt.Errorf("storage: delete a range: %w", err)
	}
	if err := e.Statistics.withdraw(t); err != nil {
		return err
	}
	defer e.seals.beginReplacing(t, r)()
	if t.series != nil {
		return e.series.DeleteRange(t.series, r)
	}
	if t.memory != nil {
		for _, part := range keys.Unwrap(r) {
			lower, upper := keys.AppendRangeBounds(nil, nil, id, part)
			t.memory.deleteRange(lower, upper)
		}
		return nil
	}
	b := e.db.NewBatch()
	for _, part := range keys.Unwrap(r) {
		lower, upper := keys.AppendRangeBounds(nil, nil, id, part)
		_ = b.DeleteRange(lower, upper, nil)
	}
	if err := e.rewrite(b); err != nil {
		return fmt.Errorf("storage: delete a range of storage id %d: %w", id, err)
	}
	e.hooks.Indexes.NoteMissed(t, missedMany)
	e.hooks.Blobs.LeftGarbage(id)
	return nil
}

// Size estimates the bytes on disk (or in memory) of a table's token range. What has not been flushed yet is not
// counted: see UnflushedBytes.
func (e *Store) Size(id row.StorageID, r vnodes.Range) (uint64, error) {
	if err := e.enter(); err != nil {
		return 0, err
	}
	defer e.leave()
	t, err := e.tables.Load().find(id)
	if err != nil {
		return 0, fmt.Errorf("storage: size: %w", err)
	}
	total := uint64(0)
	for _, part := range keys.Unwrap(r) {
		lower, upper := keys.AppendRangeBounds(nil, nil, id, part)
		if t.memory != nil {
			total += t.memory.size(lower, upper)
			continue
		}
		n, err := e.diskUsage(t, part)
		if err != nil {
			return 0, e.readError("estimate the size of a range", err)
		}
		total += n
	}
	return total, nil
}

// diskUsage estimates the bytes in files of a range that doesn't wrap.
func (e *Store) diskUsage(t *table, r vnodes.Range) (uint64, error) {
	if t.series != nil {
		return e.series.Size(t.id, r)
	}
	return e.db.EstimateDiskUsage(keys.AppendRangeBounds(nil, nil, t.id, r))
}

// deleteStored deletes all that is stored under an id that is not in use.
func (e *Store) deleteStored(id row.StorageID) error {
	lower, upper := keys.TableSpan(id)
	b := e.db.NewBatch()
	_ = b.DeleteRange(lower, upper, nil) // batches that are not indexed take anything
	_ = b.Delete(keys.AppendSystem(nil, keys.SpaceEngine, headersName(id)), nil)
	_ = b.Delete(keys.AppendSystem(nil, keys.SpaceEngine, indexName(id)), nil)
	_ = b.Delete(seriesstore.DefinitionKey(id), nil)
	_ = b.Delete(zonesKey(id), nil)
	_ = b.Delete(walkKey(id), nil)
	_ = b.DeleteRange(keys.AppendSystem(nil, keys.SpaceEngine, rowSizeName(id)), keys.AppendSystem(nil, keys.SpaceEngine, rowSizeName(id+1)), nil)
	_ = b.DeleteRange(keys.AppendSystem(nil, keys.SpaceSystem, storeapi.TableEntry(id, "")), keys.AppendSystem(nil, keys.SpaceSystem, storeapi.TableEntry(id+1, "")), nil)
	if err := e.rewrite(b); err != nil {
		return fmt.Errorf("storage: drop the data of storage id %d: %w", id, err)
	}
	e.mu.Lock()
	delete(e.mu.headers, id)
	delete(e.mu.rowSizes, id)
	e.series.Forget(id)
	e.mu.Unlock()
	return nil
}

// tableKeyPrefixes are what precedes the storage id in the keys of rows, and of the entries that a table can have
// without a row: Paxos state, and what remains after its last row was purged or has moved away.
var tableKeyPrefixes = [][]byte{
	nil,
	keys.AppendSystem(nil, keys.SpaceSystem, storeapi.TableEntries),
	keys.AppendSystem(nil, keys.SpaceEngine, headersPrefix),
	keys.AppendSystem(nil, keys.SpaceEngine, rowSizePrefix),
	keys.AppendSystem(nil, keys.SpaceEngine, zonesPrefix),
}

// allowHeaders has readers look for headers, now and after a restart.
func (e *engineCore) allowHeaders(t *table) error {
	if t.headersLogged.Load() {
		return nil
	}
	t.headers.Store(true)
	err := e.verdict(e.db.Set(keys.AppendSystem(nil, keys.SpaceEngine, headersName(t.id)), nil, pebble.Sync))
	if err == nil {
		t.headersLogged.Store(true)
	}
	return err
}

// lockForFiles keeps all writers out while Pebble gains or loses files, and returns what ends that. No cache follows
// such a change, and whoever has read a key to write it again would undo it.
func (e *engineCore) lockForFiles() (unlock func()) {
	e.doubt.beginAll()
	unhurry := e.flushing.hurry()
	unlockAll := e.hot.lockAll()
	e.hot.rewrites++
	return func() {
		e.headers.forgetAll()
		unlockAll()
		unhurry()
		e.doubt.endAll()
	}
}
