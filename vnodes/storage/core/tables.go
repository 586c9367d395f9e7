package core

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
	"github.com/nodedb/nodedb/vnodes/storage/stripes"
	"github.com/nodedb/nodedb/vnodes/storage/zones"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// FlushDelayDeleteRange is how soon the space of a range, or of a small dropped table, is given back.
const FlushDelayDeleteRange = 10 * time.Second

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
	// InBlobFiles is Uncompressed with the rows in blob files (blobfiles/blobs.go). It suits large rows that are written once.
	InBlobFiles
)

// Table is one storage id.
type Table struct {
	// setsRows says that writers enter their keys in stripes.Claims. It is set with all stripes held, and stays set.
	setsRows atomic.Bool

	ID     row.StorageID
	Memory *MemoryTable       // nil: on disk
	Series *seriesstore.Table // nil: an ordinary table

	Indexes   atomic.Pointer[[]*Index]         // nil: it has none
	tags      atomic.Pointer[[]*Index]         // the indexes of a series table. They have no entries: reads skip whole series by them
	changed   atomic.Pointer[changed.Log]      // nil: nobody has asked for them
	Purge     atomic.Pointer[row.Purge]        // what reads leave out; nil: nothing
	Run       atomic.Pointer[stripes.RunWatch] // of the run that a sweep looks at; nil: none
	Zones     zones.Map
	zoneEntry zoneEntry
	rowSize   rowSize
	Blobs     PartState

	unflushed unflushed

	replacing atomic.Pointer[[]vnodes.Range] // see BeginReplacing; changed under the lock of Store.Seals

	// HasHeaders says that some partition may have a header, so that reads look for it; without, a read deep inside a
	// partition is one seek. It is set before the first header is visible and read after an iterator is made.
	HasHeaders atomic.Bool
	// HeadersLogged says that the log has the entry that brings headers back after a restart.
	HeadersLogged atomic.Bool

	expiryClock atomic.Pointer[func() int64] // see HideExpired

	tombstones tombstoneCounts

	InsertsOverwrite atomic.Bool // the last sample of inserts had a row that existed (indexing/follow.go)

	Version version // last: it is large, and the garbage collector reads a struct only up to its last pointer
}

// TableSet is all tables at one time. Immutable.
type TableSet struct {
	tableMap
	Indexes map[row.StorageID]*Index // of tables on disk, by their own ids
	Highest row.StorageID

	Codecs map[row.StorageID]*block.CompressionProfile // of the tables and indexes that have their own
	Coded  []row.StorageID                             // those and the series tables, ascending: they share no files

	InBlobs map[row.StorageID]bool // the tables of the kind InBlobFiles; nil before the first ChangeTables
}

// Find gives a table, or ErrDropped.
func (s *TableSet) Find(id row.StorageID) (*Table, error) {
	if t := s.Get(id); t != nil {
		return t, nil
	}
	if id > s.Highest {
		return nil, fmt.Errorf("%w: storage id %d is not known here yet (highest %d)", storeapi.ErrDropped, id, s.Highest)
	}
	return nil, fmt.Errorf("%w: storage id %d", storeapi.ErrDropped, id)
}

// admit checks that all mutations are for tables that exist.
func (s *TableSet) admit(ms []row.Mutation) error {
	for i := range ms {
		if _, err := s.Find(ms[i].Storage); err != nil {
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
	for id := range e.Tables.Load().All {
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
	if err := e.Enter(); err != nil {
		return err
	}
	defer e.Leave()
	e.mu.Lock()
	defer e.mu.Unlock()
	old := e.Tables.Load()
	changed := map[row.StorageID]*Table{}
	for _, id := range change.Dropped {
		changed[id] = nil
	}
	for id, kind := range change.Tables {
		if highest := min(change.Highest, keys.MaxStorageID); id == 0 || id > highest {
			return fmt.Errorf("storage: SetTables: storage id %d, expected 1 to the highest, %d", id, highest)
		}
		t := old.Get(id)
		if t == nil {
			t = e.newTable(id, kind)
		}
		if (t.Memory != nil) != (kind == InMemory) {
			return fmt.Errorf("storage: SetTables: storage id %d changes its kind; give the table a new id", id)
		}
		changed[id] = t
	}
	next := &TableSet{tableMap: old.with(changed), Highest: change.Highest}
	if err := e.setBlobTables(old, next, change.Tables); err != nil {
		return err
	}
	former := old.indexesOf(&change)
	if err := e.setIndexes(old, next, &change, former); err != nil {
		return err
	}
	next.setCodecs(old, &change, former)
	e.Tables.Store(next)
	e.Vectors.KeepTables(func(id row.StorageID) bool { return next.Get(id) != nil })
	e.Vectors.Wake()
	e.Series.Wake()
	e.Hooks.TablesChanged(old, next, &change)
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
func (s *TableSet) indexesOf(change *TableChange) (list []*Index) {
	for _, id := range slices.AppendSeq(slices.Clone(change.Dropped), maps.Keys(change.Tables)) {
		if t := s.Get(id); t != nil && t.Indexes.Load() != nil {
			list = append(list, *t.Indexes.Load()...)
		}
	}
	return list
}

// newTable is called with e.mu held.
func (e *Store) newTable(id row.StorageID, kind TableKind) *Table {
	t := &Table{ID: id, Series: e.Series.All()[id]}
	if kind == InMemory {
		t.Memory = newMemTable(&e.Stripes.Full)
	}
	t.HasHeaders.Store(t.Memory != nil || e.mu.headers[id])
	t.HeadersLogged.Store(e.mu.headers[id])
	t.rowSize.buckets.Store(e.mu.rowSizes[id])
	t.changed.Store(e.Seals.logOf(id))
	e.Statistics.restore(t)
	return t
}

// HeadersName is the engine's own entry that says a table has headers.
func HeadersName(id row.StorageID) string {
	return HeadersPrefix + string(binary.BigEndian.AppendUint32(nil, uint32(id)))
}

const HeadersPrefix = "headers/"

// loadHeaderFlags reads which tables have headers.
func (e *Store) loadHeaderFlags() error {
	e.mu.headers = make(map[row.StorageID]bool)
	return e.ScanSpace(keys.SpaceEngine, HeadersPrefix, "", func(name string, _ []byte) bool {
		if id := name[len(HeadersPrefix):]; len(id) == keys.StorageBytes {
			e.mu.headers[row.StorageID(binary.BigEndian.Uint32([]byte(id)))] = true
		}
		return true
	})
}

// Rewrite commits, synced, a batch that takes content away, while no writer is between its check and its commit.
func (e *storeState) Rewrite(b *pebble.Batch) error {
	keys := systemKeysOf(b)
	e.Doubt.BeginAll()
	unlock := e.Stripes.LockAll()
	err := e.DB.ApplyNoSyncWait(b, pebble.Sync)
	e.Stripes.Rewrites++
	e.HeaderCache.forgetAll()
	unlock()
	if err == nil {
		err = b.SyncWait()
		e.syncLog()
	}
	if f := e.Failed.Load(); f != nil {
		return *f
	}
	e.Doubt.EndAll()
	return errors.Join(err, e.Copied.update(keys), b.Close())
}

// DeleteRange drops a token range of a table for good (a former owner's clean-up). Not a tombstone: it is not
// replicated. It returns when that is synced. REQUIRES: nobody goes on counting in shards that lay there (coordinator/COUNTERS.md).
func (e *Store) DeleteRange(id row.StorageID, r vnodes.Range) error {
	if err := e.Enter(); err != nil {
		return err
	}
	defer e.Leave()
	t, err := e.Tables.Load().Find(id)
	if err != nil {
		return fmt.Errorf("storage: delete a range: %w", err)
	}
	if err := e.Statistics.Withdraw(t); err != nil {
		return err
	}
	defer e.Seals.BeginReplacing(t, r)()
	if t.Series != nil {
		return e.Series.DeleteRange(t.Series, r)
	}
	if t.Memory != nil {
		for _, part := range keys.Unwrap(r) {
			lower, upper := keys.AppendRangeBounds(nil, nil, id, part)
			t.Memory.deleteRange(lower, upper)
		}
		return nil
	}
	b := e.DB.NewBatch()
	for _, part := range keys.Unwrap(r) {
		lower, upper := keys.AppendRangeBounds(nil, nil, id, part)
		_ = b.DeleteRange(lower, upper, nil)
	}
	if err := e.Rewrite(b); err != nil {
		return fmt.Errorf("storage: delete a range of storage id %d: %w", id, err)
	}
	e.Hooks.Indexes.NoteMissed(t, MissedMany)
	e.Hooks.Blobs.LeftGarbage(id)
	return nil
}

// Size estimates the bytes on disk (or in memory) of a table's token range. What has not been flushed yet is not
// counted: see UnflushedBytes.
func (e *Store) Size(id row.StorageID, r vnodes.Range) (uint64, error) {
	if err := e.Enter(); err != nil {
		return 0, err
	}
	defer e.Leave()
	t, err := e.Tables.Load().Find(id)
	if err != nil {
		return 0, fmt.Errorf("storage: size: %w", err)
	}
	total := uint64(0)
	for _, part := range keys.Unwrap(r) {
		lower, upper := keys.AppendRangeBounds(nil, nil, id, part)
		if t.Memory != nil {
			total += t.Memory.size(lower, upper)
			continue
		}
		n, err := e.DiskUsage(t, part)
		if err != nil {
			return 0, e.ReadError("estimate the size of a range", err)
		}
		total += n
	}
	return total, nil
}

// DiskUsage estimates the bytes in files of a range that doesn't wrap.
func (e *Store) DiskUsage(t *Table, r vnodes.Range) (uint64, error) {
	if t.Series != nil {
		return e.Series.Size(t.ID, r)
	}
	return e.DB.EstimateDiskUsage(keys.AppendRangeBounds(nil, nil, t.ID, r))
}

// DeleteStored deletes all that is stored under an id that is not in use.
func (e *Store) DeleteStored(id row.StorageID) error {
	lower, upper := keys.TableSpan(id)
	b := e.DB.NewBatch()
	_ = b.DeleteRange(lower, upper, nil) // batches that are not indexed take anything
	_ = b.Delete(keys.AppendSystem(nil, keys.SpaceEngine, HeadersName(id)), nil)
	_ = b.Delete(keys.AppendSystem(nil, keys.SpaceEngine, IndexName(id)), nil)
	_ = b.Delete(seriesstore.DefinitionKey(id), nil)
	_ = b.Delete(zonesKey(id), nil)
	_ = b.Delete(WalkKey(id), nil)
	_ = b.DeleteRange(keys.AppendSystem(nil, keys.SpaceEngine, rowSizeName(id)),
		keys.AppendSystem(nil, keys.SpaceEngine, rowSizeName(id+1)), nil)
	_ = b.DeleteRange(keys.AppendSystem(nil, keys.SpaceSystem, storeapi.TableEntry(id, "")), keys.AppendSystem(nil, keys.SpaceSystem, storeapi.TableEntry(id+1, "")), nil)
	if err := e.Rewrite(b); err != nil {
		return fmt.Errorf("storage: drop the data of storage id %d: %w", id, err)
	}
	e.mu.Lock()
	delete(e.mu.headers, id)
	delete(e.mu.rowSizes, id)
	e.Series.Forget(id)
	e.mu.Unlock()
	return nil
}

// TableKeyPrefixes are what precedes the storage id in the keys of rows, and of the entries that a table can have
// without a row: Paxos state, and what remains after its last row was purged or has moved away.
var TableKeyPrefixes = [][]byte{
	nil,
	keys.AppendSystem(nil, keys.SpaceSystem, storeapi.TableEntries),
	keys.AppendSystem(nil, keys.SpaceEngine, HeadersPrefix),
	keys.AppendSystem(nil, keys.SpaceEngine, rowSizePrefix),
	keys.AppendSystem(nil, keys.SpaceEngine, zonesPrefix),
}

// AllowHeaders has readers look for headers, now and after a restart.
func (e *storeState) AllowHeaders(t *Table) error {
	if t.HeadersLogged.Load() {
		return nil
	}
	t.HasHeaders.Store(true)
	err := e.Verdict(e.DB.Set(keys.AppendSystem(nil, keys.SpaceEngine, HeadersName(t.ID)), nil, pebble.Sync))
	if err == nil {
		t.HeadersLogged.Store(true)
	}
	return err
}

// LockForFiles keeps all writers out while Pebble gains or loses files, and returns what ends that. No cache follows
// such a change, and whoever has read a key to write it again would undo it.
func (e *storeState) LockForFiles() (unlock func()) {
	e.Doubt.BeginAll()
	unhurry := e.Flushing.hurry()
	unlockAll := e.Stripes.LockAll()
	e.Stripes.Rewrites++
	return func() {
		e.HeaderCache.forgetAll()
		unlockAll()
		unhurry()
		e.Doubt.EndAll()
	}
}
