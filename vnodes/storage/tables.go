package storage

import (
	"context"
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
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/changed"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/lend"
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
	run       atomic.Pointer[run]         // that a sweep looks at; nil: none
	zones     zones.Map
	zoneEntry zoneEntry
	rowSize   rowSize
	large     largeWrites

	unflushed unflushed

	replacing atomic.Pointer[[]vnodes.Range] // see beginReplacing; changed under the lock of Engine.seals

	reclaimed atomic.Bool // nothing was overwritten or deleted since the last pass of reclaimBlobs began
	separated atomic.Bool // such a pass has moved the rows of its SSTables to blob files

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
	kinds   tableMap
	indexes map[row.StorageID]*index // of tables on disk, by their own ids
	highest row.StorageID

	codecs map[row.StorageID]*block.CompressionProfile // of the tables and indexes that have their own
	coded  []row.StorageID                             // those and the series tables, ascending: they share no files

	inBlobs map[row.StorageID]bool // the tables of the kind InBlobFiles; nil before the first ChangeTables
}

// find gives a table, or ErrDropped.
func (s *tableSet) find(id row.StorageID) (*table, error) {
	if t := s.kinds.get(id); t != nil {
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
func (e *Engine) SetTables(tables map[row.StorageID]TableKind, highest row.StorageID, indexes ...storeapi.Index) error {
	change := TableChange{Tables: tables, Indexes: indexes, Highest: highest}
	for id := range e.tables.Load().kinds.all {
		if _, kept := tables[id]; !kept {
			change.Dropped = append(change.Dropped, id)
		}
	}
	return e.ChangeTables(change)
}

// ChangeTables tells the engine which storage ids exist now, and their kinds. Writes to others fail with ErrDropped;
// data of storage ids that are absent and at or below Highest is deleted in the background; ids above Highest are not
// known yet (ErrDropped as well). So with indexes: new ones are built in the background.
func (e *Engine) ChangeTables(change TableChange) error {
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
		t := old.kinds.get(id)
		if t == nil {
			t = e.newTable(id, kind)
		}
		if (t.memory != nil) != (kind == InMemory) {
			return fmt.Errorf("storage: SetTables: storage id %d changes its kind; give the table a new id", id)
		}
		changed[id] = t
	}
	next := &tableSet{kinds: old.kinds.with(changed), highest: change.Highest}
	if err := e.blobs.setTables(old, next, change.Tables); err != nil {
		return err
	}
	former := old.indexesOf(&change)
	if err := e.Indexes.setTables(old, next, &change, former); err != nil {
		return err
	}
	next.setCodecs(old, &change, former)
	e.tables.Store(next)
	e.compression.follow(old, next, change.Tables)
	e.Vectors.KeepTables(func(id row.StorageID) bool { return next.kinds.get(id) != nil })
	for id := range next.inBlobs {
		if !old.inBlobs[id] {
			next.kinds.get(id).separated.Store(false)
			e.blobs.leftGarbage(id)
		}
	}
	e.Vectors.Wake()
	e.series.Wake()
	looks := []chan struct{}{e.Indexes.look, e.compression.look, e.blobs.rewriter.look}
	if old.kinds.pages == nil || len(change.Dropped) > 0 || next.unused() != old.unused() || e.dropper.unfinished.Load() {
		looks = append(looks, e.dropper.drop)
	}
	for _, look := range looks {
		select {
		case look <- struct{}{}:
		default: // who listens has yet to look, and will see this set
		}
	}
	return nil
}

// cloneOrMake is maps.Clone, but never returns nil.
func cloneOrMake[V any](m map[row.StorageID]V) map[row.StorageID]V {
	if m == nil {
		return map[row.StorageID]V{}
	}
	return maps.Clone(m)
}

// unused counts the storage ids up to the highest that no table or index has.
func (s *tableSet) unused() int { return int(s.highest) - s.kinds.count - len(s.indexes) }

// indexesOf returns the indexes that the tables of a change have before it.
func (s *tableSet) indexesOf(change *TableChange) (list []*index) {
	for _, id := range slices.AppendSeq(slices.Clone(change.Dropped), maps.Keys(change.Tables)) {
		if t := s.kinds.get(id); t != nil && t.indexes.Load() != nil {
			list = append(list, *t.indexes.Load()...)
		}
	}
	return list
}

// newTable is called with e.mu held.
func (e *Engine) newTable(id row.StorageID, kind TableKind) *table {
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
func (e *Engine) loadHeaderFlags() error {
	e.mu.headers = make(map[row.StorageID]bool)
	return e.scanSpace(keys.SpaceEngine, headersPrefix, "", func(name string, _ []byte) bool {
		if id := name[len(headersPrefix):]; len(id) == keys.StorageBytes {
			e.mu.headers[row.StorageID(binary.BigEndian.Uint32([]byte(id)))] = true
		}
		return true
	})
}

// dropper is the part that deletes the data of dropped tables and indexes, and frees the space of deleted keys.
type dropper struct {
	part
	mu      *engineState
	seals   *seals
	indexes *Indexes
	series  *seriesTables
	drop    chan struct{} // asks for a look, capacity 1
	flushed chan struct{} // wakes compactDropped, capacity 1

	unfinished atomic.Bool // the last look failed, or is still running
}

// dropTables deletes the data of dropped tables. It runs whenever ChangeTables asks.
func (d *dropper) dropTables(context.Context, *background.Run) error {
	d.unfinished.Store(true)
	err := d.unlessEnding(d.dropAbsent())
	d.unfinished.Store(err != nil)
	if err != nil {
		d.logger.Error("storage: cannot delete the data of dropped tables; "+
			"retrying at the next schema change", "err", err, "dir", d.dir)
	}
	return err
}

// dropAbsent deletes what is dropped, and then frees its space: so a file that many tables share is written anew once.
func (d *dropper) dropAbsent() error {
	d.seals.breakDropped()
	dropped, err := d.deleteAbsent()
	if err != nil || len(dropped) == 0 {
		return err
	}
	ctx := d.jobs.Context()
	for _, id := range dropped {
		lower, upper := keys.TableSpan(id)
		if err := d.freeSpan(ctx, lower, upper); err != nil {
			return err
		}
	}
	return nil
}

// deleteAbsent deletes all that is stored under the storage ids that are not in use.
func (d *dropper) deleteAbsent() (dropped []row.StorageID, err error) {
	indexes, err := d.indexes.absent()
	for _, id := range indexes {
		err = errors.Join(err, d.dropStored(id))
	}
	if err != nil {
		return dropped, err
	}
	for _, id := range d.series.absent() { // those without data, too
		if err := d.dropStored(id); err != nil {
			return dropped, err
		}
		dropped = append(dropped, id)
	}
	for _, prefix := range tableKeyPrefixes {
		more, err := d.deleteAbsentUnder(prefix)
		if dropped = append(dropped, more...); err != nil {
			return dropped, err
		}
	}
	return dropped, nil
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

// deleteAbsentUnder walks over the storage ids that are not in use: one seek for each run of them, and for each that has
// a key under the prefix.
func (d *dropper) deleteAbsentUnder(prefix []byte) (dropped []row.StorageID, _ error) {
	for id := row.StorageID(1); ; id++ {
		for now := d.tables.Load(); id < keys.MaxStorageID && (now.kinds.get(id) != nil || now.indexes[id] != nil); {
			id++
		}
		next, found, err := d.nextStored(prefix, id)
		if err != nil || !found {
			return dropped, err
		}
		tables := d.tables.Load()
		if next > tables.highest {
			return dropped, nil
		}
		if tables.kinds.get(next) == nil && tables.indexes[next] == nil {
			if err := d.dropStored(next); err != nil {
				return dropped, err
			}
			dropped = append(dropped, next)
		}
		if id = next; id >= keys.MaxStorageID {
			return dropped, nil
		}
	}
}

// freeSpan compacts the files that deleted keys share with others, if they take much of them, once their own are gone.
func (d *dropper) freeSpan(ctx context.Context, lower, upper []byte) error {
	deleted := time.Now() // Later snapshots keep none of the keys.
	worth := func() bool {
		size, err := d.db.EstimateDiskUsage(lower, upper)
		return err == nil && int64(size) >= worthCompacting && d.snapshots.outwait(ctx, deleted) && !d.space.full.Load()
	}
	if !worth() {
		return nil
	}
	if err := d.dropFiles(ctx, lower, upper); err != nil || !worth() {
		return err
	}
	return d.compactSpan(ctx, lower, upper)
}

// nextStored gives the first storage id at or above id that follows the prefix in any key.
func (d *dropper) nextStored(prefix []byte, id row.StorageID) (next row.StorageID, found bool, err error) {
	withID := func(id row.StorageID) []byte { return binary.BigEndian.AppendUint32(slices.Clip(prefix), uint32(id)) }
	it, err := lend.Iter(d.db.NewIter(&pebble.IterOptions{LowerBound: withID(id), UpperBound: withID(keys.MaxStorageID + 1)}))
	if err != nil {
		return 0, false, err
	}
	if it.First() && len(it.Key()) >= len(prefix)+keys.StorageBytes {
		next, found = row.StorageID(binary.BigEndian.Uint32(it.Key()[len(prefix):])), true
	}
	return next, found, errors.Join(it.Error(), it.Close())
}

func (d *dropper) dropStored(id row.StorageID) error {
	lower, upper := keys.TableSpan(id)
	b := d.db.NewBatch()
	_ = b.DeleteRange(lower, upper, nil) // batches that are not indexed take anything
	_ = b.Delete(keys.AppendSystem(nil, keys.SpaceEngine, headersName(id)), nil)
	_ = b.Delete(keys.AppendSystem(nil, keys.SpaceEngine, indexName(id)), nil)
	_ = b.Delete(seriesstore.DefinitionKey(id), nil)
	_ = b.Delete(zonesKey(id), nil)
	_ = b.Delete(walkKey(id), nil)
	_ = b.DeleteRange(keys.AppendSystem(nil, keys.SpaceEngine, rowSizeName(id)), keys.AppendSystem(nil, keys.SpaceEngine, rowSizeName(id+1)), nil)
	_ = b.DeleteRange(keys.AppendSystem(nil, keys.SpaceSystem, storeapi.TableEntry(id, "")), keys.AppendSystem(nil, keys.SpaceSystem, storeapi.TableEntry(id+1, "")), nil)
	if err := d.rewrite(b); err != nil {
		return fmt.Errorf("storage: drop the data of storage id %d: %w", id, err)
	}
	d.mu.Lock()
	delete(d.mu.headers, id)
	delete(d.mu.rowSizes, id)
	d.series.Forget(id)
	d.mu.Unlock()
	d.logger.Info("storage: data of a dropped table or index deleted", "storage_id", id)
	size, err := d.db.EstimateDiskUsage(lower, upper)
	if int64(size) >= worthCompacting {
		_, err = d.db.AsyncFlush() // Pebble deletes files once the deletion is in one
	}
	return err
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
func (e *Engine) DeleteRange(id row.StorageID, r vnodes.Range) error {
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
	e.Indexes.noteMissed(t, missedMany)
	e.blobs.leftGarbage(id)
	return nil
}

// Size estimates the bytes on disk (or in memory) of a table's token range. What has not been flushed yet is not
// counted: see UnflushedBytes.
func (e *Engine) Size(id row.StorageID, r vnodes.Range) (uint64, error) {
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
func (e *Engine) diskUsage(t *table, r vnodes.Range) (uint64, error) {
	if t.series != nil {
		return e.series.Size(t.id, r)
	}
	return e.db.EstimateDiskUsage(keys.AppendRangeBounds(nil, nil, t.id, r))
}
