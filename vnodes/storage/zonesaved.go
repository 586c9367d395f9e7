package storage

import (
	"encoding/binary"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/zones"
)

// A table's zones survive a restart in an entry of the engine's own space:
//
//	name    | "zones/" | storage id u32 BE |
//	value   the result of zones.Map.Encode
//
// The entry never lacks a tombstone or an expiry: the first such write of a process deletes it, earlier in the log, and
// only Close writes it again. Older releases ignore the entries, so Open deletes them if such a release has run.
const (
	zonesPrefix = "zones/"

	// saveZonesEvery is the least time between two saves of a table's zones.
	saveZonesEvery = 10 * time.Minute
)

// minSavedBytes is the size of the smallest table whose zones are saved. A smaller one is counted again.
var minSavedBytes = sizes.Vary[int64]("storage.minSavedBytes", 1<<20, 256)

// zoneEntry is the state of a table's entry.
type zoneEntry struct {
	withdrawn atomic.Bool // it stays deleted until Close

	sync.Mutex // is held while the entry is written, and taken before the lock of the table's zones
	exists     bool
	savedAt    time.Time
}

func zonesKey(id row.StorageID) []byte {
	return binary.BigEndian.AppendUint32(keys.AppendSystem(nil, keys.SpaceEngine, zonesPrefix), uint32(id))
}

// load reads the entries when the store opens, or deletes them if the last process did not maintain them.
// REQUIRES: recordKeeper has not yet recorded that this process does.
func (st *Statistics) load(o *Options, kept bool) error {
	st.loaded = map[row.StorageID]*zones.Saved{}
	if o.scrubbing || o.Still {
		return nil
	}
	void := st.db.NewBatch()
	err := st.scanSpace(keys.SpaceEngine, zonesPrefix, "", func(name string, value []byte) bool {
		if s, id := zones.Decode(value), name[len(zonesPrefix):]; kept && s != nil && len(id) == keys.StorageBytes {
			st.loaded[keys.TableOf([]byte(id))] = s
		} else {
			_ = void.Delete(keys.AppendSystem(nil, keys.SpaceEngine, name), nil) // batches that are not indexed take anything
		}
		return true
	})
	if err == nil && !void.Empty() {
		err = st.db.Apply(void, pebble.Sync)
		st.syncLog()
		err = st.verdict(err)
	}
	return errors.Join(err, void.Close())
}

// restore gives a new table its zones. REQUIRES: Engine.mu.
func (st *Statistics) restore(t *table) {
	saved := st.loaded[t.id]
	delete(st.loaded, t.id)
	t.zones.Init(t.id, t.series != nil, minZoneBytes, saved)
	t.zoneEntry.exists = saved != nil
}

// beforeWrite withdraws a table's entry if a mutation has a tombstone or an expiry.
func (st *Statistics) beforeWrite(t *table, m *row.Mutation) error {
	if t.zoneEntry.withdrawn.Load() || !t.zones.Outdates(m) {
		return nil
	}
	return st.withdraw(t)
}

// withdraw deletes a table's entry until Close. The deletion is durable with the next sync of the log.
func (st *Statistics) withdraw(t *table) error {
	entry := &t.zoneEntry
	entry.Lock()
	defer entry.Unlock()
	if entry.exists {
		if err := st.db.Delete(zonesKey(t.id), pebble.NoSync); err != nil {
			return st.verdict(err)
		}
	}
	entry.exists = false
	entry.withdrawn.Store(true)
	return nil
}

// save writes a table's entry if that is due. REQUIRES: no zone of the table is being swept.
func (st *Statistics) save(t *table, closing bool) error {
	entry := &t.zoneEntry
	if t.memory != nil || st.seals.off || t.zones.Whole().Bytes < minSavedBytes ||
		st.space.admitFreeing(eighthsToSweep) != nil || !st.seals.recordKeeper() {
		return nil
	}
	entry.Lock()
	defer entry.Unlock()
	if !closing && (entry.withdrawn.Load() || time.Since(entry.savedAt) < saveZonesEvery) {
		return nil
	}
	value := t.zones.Encode(!entry.exists)
	if value == nil || st.table(t.id) == nil {
		return nil
	}
	entry.exists, entry.savedAt = true, time.Now()
	return st.verdict(st.db.Set(zonesKey(t.id), value, pebble.NoSync))
}

// saveAll is called by Close, after the last write.
func (st *Statistics) saveAll() (err error) {
	for _, t := range st.tables.Load().all {
		err = errors.Join(err, st.save(t, true))
	}
	return err
}

// minZoneBytes is the size of a zone, before compression. A large table has larger ones.
var minZoneBytes = min(baseFileBytes, sizes.Vary[int64]("storage.minZoneBytes", 4<<20, 256))
