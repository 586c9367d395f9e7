package purging

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/lend"
)

// Dropper deletes the data of dropped tables and indexes, and frees their space.
type Dropper struct {
	*core.Store
	drop       chan struct{} // asks for a look, capacity 1
	flushed    chan struct{} // wakes compactDropped, capacity 1
	unfinished atomic.Bool   // the last look failed, or is still running
}

func (d *Dropper) Init(s *core.Store) {
	d.Store, d.drop, d.flushed = s, make(chan struct{}, 1), make(chan struct{}, 1)
}

func (d *Dropper) Start(o *core.Options) {
	if !o.Still {
		d.Jobs.Start(background.Job{Name: "table_drop", Wake: d.drop, Step: d.dropTables})
	}
	if !o.Still && !o.Scrubbing {
		d.Jobs.Start(background.Job{Name: "table_drop_compaction", Wake: d.flushed, Step: d.compactDropped})
	}
}

// Follow asks for a look if a change may have left data behind.
func (d *Dropper) Follow(old, next *core.TableSet, change *core.TableChange) {
	if old.IsNew() || len(change.Dropped) > 0 || unusedIDs(next) != unusedIDs(old) || d.unfinished.Load() {
		background.Signal(d.drop)
	}
}

func (d *Dropper) AfterFlush() { background.Signal(d.flushed) }

// dropTables deletes the data of dropped tables. It runs whenever ChangeTables asks.
func (d *Dropper) dropTables(context.Context, *background.Run) error {
	d.unfinished.Store(true)
	err := d.UnlessEnding(d.DropAbsent())
	d.unfinished.Store(err != nil)
	if err != nil {
		d.Logger.Error("storage: cannot delete the data of dropped tables; "+
			"retrying at the next schema change", "err", err, "dir", d.Dir)
	}
	return err
}

// DropAbsent deletes what is dropped, and then frees its space: so a file that many tables share is written anew once.
func (d *Dropper) DropAbsent() error {
	d.Seals.BreakDropped()
	dropped, err := d.deleteAbsent()
	if err != nil || len(dropped) == 0 {
		return err
	}
	ctx := d.Jobs.Context()
	for _, id := range dropped {
		lower, upper := keys.TableSpan(id)
		if err := d.Compactor.FreeSpan(ctx, lower, upper); err != nil {
			return err
		}
	}
	return nil
}

// deleteAbsent deletes all that is stored under the storage ids that are not in use.
func (d *Dropper) deleteAbsent() (dropped []row.StorageID, err error) {
	indexes, err := d.absentIndexes()
	for _, id := range indexes {
		err = errors.Join(err, d.dropStored(id))
	}
	if err != nil {
		return dropped, err
	}
	for _, id := range d.absentSeries() { // those without data, too
		if err := d.dropStored(id); err != nil {
			return dropped, err
		}
		dropped = append(dropped, id)
	}
	for _, prefix := range core.TableKeyPrefixes {
		more, err := d.deleteAbsentUnder(prefix)
		if dropped = append(dropped, more...); err != nil {
			return dropped, err
		}
	}
	return dropped, nil
}

// deleteAbsentUnder walks over the storage ids that are not in use: one seek for each run of them, and for each that has
// a key under the prefix.
func (d *Dropper) deleteAbsentUnder(prefix []byte) (dropped []row.StorageID, _ error) {
	for id := row.StorageID(1); ; id++ {
		for now := d.Tables.Load(); id < keys.MaxStorageID && (now.Get(id) != nil || now.Indexes[id] != nil); {
			id++
		}
		next, found, err := d.nextStored(prefix, id)
		if err != nil || !found {
			return dropped, err
		}
		tables := d.Tables.Load()
		if next > tables.Highest {
			return dropped, nil
		}
		if tables.Get(next) == nil && tables.Indexes[next] == nil {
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

// nextStored gives the first storage id at or above id that follows the prefix in any key.
func (d *Dropper) nextStored(prefix []byte, id row.StorageID) (next row.StorageID, found bool, err error) {
	withID := func(id row.StorageID) []byte { return binary.BigEndian.AppendUint32(slices.Clip(prefix), uint32(id)) }
	it, err := lend.Iter(d.DB.NewIter(&pebble.IterOptions{LowerBound: withID(id), UpperBound: withID(keys.MaxStorageID + 1)}))
	if err != nil {
		return 0, false, err
	}
	if it.First() && len(it.Key()) >= len(prefix)+keys.StorageBytes {
		next, found = row.StorageID(binary.BigEndian.Uint32(it.Key()[len(prefix):])), true
	}
	return next, found, errors.Join(it.Error(), it.Close())
}

// unusedIDs counts the storage ids up to the highest that no table or index has.
func unusedIDs(s *core.TableSet) int { return int(s.Highest) - s.Count - len(s.Indexes) }

// absentIndexes returns the indexes that the engine knows and the schema doesn't, those without entries, too.
func (d *Dropper) absentIndexes() (ids []row.StorageID, err error) {
	tables := d.Tables.Load()
	all := keys.AppendSystem(nil, keys.SpaceEngine, core.IndexPrefix)
	// Not ScanSpace, which may wait for a flush to be published: nobody publishes any more while the engine closes. What a flush hides is dropped another time.
	it, err := lend.Iter(d.DB.NewIter(&pebble.IterOptions{LowerBound: all, UpperBound: keys.AppendSystem(nil, keys.SpaceEngine+1, "")}))
	if err != nil {
		return nil, err
	}
	for ok := it.First(); ok && bytes.HasPrefix(it.Key(), all); ok = it.Next() {
		id := row.StorageID(binary.BigEndian.Uint32(it.Key()[len(all):]))
		if tables.Indexes[id] == nil && id <= tables.Highest {
			ids = append(ids, id)
		}
	}
	return ids, errors.Join(it.Error(), it.Close())
}

// absentSeries returns the series tables that were dropped and are not forgotten yet.
func (d *Dropper) absentSeries() (ids []row.StorageID) {
	tables := d.Tables.Load()
	for id := range d.Series.All() {
		if tables.Get(id) == nil && id <= tables.Highest {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

func (d *Dropper) dropStored(id row.StorageID) error {
	if err := d.DeleteStored(id); err != nil {
		return err
	}
	d.Logger.Info("storage: data of a dropped table or index deleted", "storage_id", id)
	size, err := d.DB.EstimateDiskUsage(keys.TableSpan(id))
	if int64(size) >= core.WorthCompacting {
		_, err = d.DB.AsyncFlush() // Pebble deletes files once the deletion is in one
	}
	return err
}
