package core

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
	"github.com/nodedb/nodedb/vnodes/storage/space"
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
var minSavedBytes = sizes.Vary[int64]("core.minSavedBytes", 1<<20, 256)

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
	if o.Scrubbing || o.Still {
		return nil
	}
	return st.loadSaved(zonesPrefix, func(id row.StorageID, value []byte) bool {
		if s := zones.Decode(value); kept && s != nil {
			st.loaded[id] = s
		}
		return st.loaded[id] != nil
	})
}

// restore gives a new table its zones. REQUIRES: Store.mu.
func (st *Statistics) restore(t *Table) {
	saved := st.loaded[t.ID]
	delete(st.loaded, t.ID)
	t.Zones.Init(t.ID, t.Series != nil, MinZoneBytes, saved)
	t.zoneEntry.exists = saved != nil
}

// beforeWrite withdraws a table's entry if a mutation has a tombstone or an expiry.
func (st *Statistics) beforeWrite(t *Table, m *row.Mutation) error {
	if t.zoneEntry.withdrawn.Load() || !t.Zones.Outdates(m) {
		return nil
	}
	return st.Withdraw(t)
}

// Withdraw deletes a table's entry until Close. The deletion is durable with the next sync of the log.
func (st *Statistics) Withdraw(t *Table) error {
	entry := &t.zoneEntry
	entry.Lock()
	defer entry.Unlock()
	if entry.exists {
		if err := st.DB.Delete(zonesKey(t.ID), pebble.NoSync); err != nil {
			return st.Verdict(err)
		}
	}
	entry.exists = false
	entry.withdrawn.Store(true)
	return nil
}

// Save writes a table's entry if that is due. REQUIRES: no zone of the table is being swept.
func (st *Statistics) Save(t *Table, closing bool) error {
	entry := &t.zoneEntry
	if t.Memory != nil || st.seals.off || t.Zones.Whole().Bytes < minSavedBytes ||
		st.Space.AdmitFreeing(space.EighthsToSweep) != nil || !st.seals.recordKeeper() {
		return nil
	}
	entry.Lock()
	defer entry.Unlock()
	if !closing && (entry.withdrawn.Load() || time.Since(entry.savedAt) < saveZonesEvery) {
		return nil
	}
	value := t.Zones.Encode(!entry.exists)
	if value == nil || st.Table(t.ID) == nil {
		return nil
	}
	entry.exists, entry.savedAt = true, time.Now()
	return st.Verdict(st.DB.Set(zonesKey(t.ID), value, pebble.NoSync))
}

// saveAll is called by Close, after the last write.
func (st *Statistics) saveAll() (err error) {
	for _, t := range st.Tables.Load().All {
		err = errors.Join(err, st.Save(t, true))
	}
	return err
}

// MinZoneBytes is the size of a zone, before compression. A large table has larger ones.
var MinZoneBytes = min(BaseFileBytes, sizes.Vary[int64]("core.MinZoneBytes", 4<<20, 256))
