package storage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/vmihailenco/msgpack/v5"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
)

// A table's zones survive a restart in an entry of the engine's own space:
//
//	name    | "zones/" | storage id u32 BE |
//	value   | version u8 = 1 | msgpack of savedZones, with structs as arrays |
//
// The entry never lacks a tombstone or an expiry: the first such write of a process deletes it, earlier in the log, and
// only Close writes it again. Older releases ignore the entries, so Open deletes them if such a release has run.
const (
	zonesPrefix  = "zones/"
	zonesVersion = 1

	// saveZonesEvery is the least time between two saves of a table's zones.
	saveZonesEvery = 10 * time.Minute
)

// minSavedBytes is the size of the smallest table whose zones are saved. A smaller one is counted again.
var minSavedBytes = sizes.Vary[int64]("storage.minSavedBytes", 1<<20, 256)

type savedZones struct {
	Dropped []row.ColumnID
	Hidden  row.Hidden
	Zones   []*zone
}

// zoneEntry is the state of a table's entry.
type zoneEntry struct {
	withdrawn atomic.Bool // it stays deleted until Close

	sync.Mutex // is held while the entry is written, and taken before zoneMap.mu
	exists     bool
	savedAt    time.Time
}

func zonesKey(id row.StorageID) []byte {
	return binary.BigEndian.AppendUint32(keys.AppendSystem(nil, keys.SpaceEngine, zonesPrefix), uint32(id))
}

func (s *savedZones) encode() []byte {
	buf := bytes.NewBuffer([]byte{zonesVersion})
	e := msgpack.NewEncoder(buf)
	e.UseArrayEncodedStructs(true)
	e.UseCompactInts(true)
	_ = e.Encode(s) // numbers and bytes, into memory
	return buf.Bytes()
}

// decodeZones returns nil for an entry that this release can't read.
func decodeZones(b []byte) *savedZones {
	var s savedZones
	if len(b) == 0 || b[0] != zonesVersion || msgpack.Unmarshal(b[1:], &s) != nil || len(s.Zones) == 0 {
		return nil
	}
	return &s
}

// load reads the entries when the store opens, or deletes them if the last process did not maintain them.
// REQUIRES: recordKeeper has not yet recorded that this process does.
func (st *Statistics) load(o *Options, kept bool) error {
	st.loaded = map[row.StorageID]*savedZones{}
	if o.scrubbing || o.Still {
		return nil
	}
	void := st.db.NewBatch()
	err := st.scanSpace(keys.SpaceEngine, zonesPrefix, "", func(name string, value []byte) bool {
		if s, id := decodeZones(value), name[len(zonesPrefix):]; kept && s != nil && len(id) == keys.StorageBytes {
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
	zm, saved := &t.zones, st.loaded[t.id]
	zm.init(t.id)
	if saved == nil {
		return
	}
	delete(st.loaded, t.id)
	zm.entry.exists, zm.mu.zones = true, saved.Zones
	zm.setColumns(saved.Dropped, saved.Hidden)
	if t.series != nil { // points don't withdraw the entry
		zm.touch()
		zm.rest(sweepOutdated, &saved.Zones[0].Count.Census)
	}
}

// beforeWrite withdraws a table's entry if a mutation has a tombstone or an expiry.
func (st *Statistics) beforeWrite(t *table, m *row.Mutation) error {
	if t.zones.entry.withdrawn.Load() {
		return nil
	}
	columns, due := t.zones.columns.Load(), row.Never
	if len(m.Header) > 0 {
		h, _ := row.DecodeHeader(m.Header) // a sweep reports a header that can't be decoded
		_, due = columns.HeaderDue(&h)
	}
	for i := 0; i < len(m.Rows) && due == row.Never; i++ {
		_, due = columns.Due(m.Rows[i].Fragment)
	}
	if due == row.Never {
		return nil
	}
	return st.withdraw(t)
}

// withdraw deletes a table's entry until Close. The deletion is durable with the next sync of the log.
func (st *Statistics) withdraw(t *table) error {
	entry := &t.zones.entry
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
	zm, entry := &t.zones, &t.zones.entry
	if t.memory != nil || st.seals.off || zm.groups(nil)[0].bytes < minSavedBytes ||
		st.space.admitFreeing(eighthsToSweep) != nil || !st.seals.recordKeeper() {
		return nil
	}
	entry.Lock()
	defer entry.Unlock()
	if !closing && (entry.withdrawn.Load() || time.Since(entry.savedAt) < saveZonesEvery) {
		return nil
	}
	var value []byte
	zm.mu.Lock()
	if columns := zm.columns.Load(); zm.mu.changed || !entry.exists {
		value, zm.mu.changed = (&savedZones{columns.Dropped, columns.Hidden, zm.mu.zones}).encode(), false
	}
	zm.mu.Unlock()
	if value == nil || st.tables.Load().kinds.get(t.id) == nil {
		return nil
	}
	entry.exists, entry.savedAt = true, time.Now()
	return st.verdict(st.db.Set(zonesKey(t.id), value, pebble.NoSync))
}

// saveAll is called by Close, after the last write.
func (st *Statistics) saveAll() (err error) {
	for _, t := range st.tables.Load().kinds.all {
		err = errors.Join(err, st.save(t, true))
	}
	return err
}
