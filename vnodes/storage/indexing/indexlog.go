package indexing

import (
	"encoding/binary"
	"io"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/doubt"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
)

// maxEpochBytes bounds the records of an epoch, as half a memtable does. Further changes are left to a walk.
var maxEpochBytes = sizes.Vary("indexing.maxEpochBytes", 16<<20, 256)

// epochChanges make an epoch due at once. Each such number in the backlog adds a step to the sweeper's urgency.
var epochChanges = sizes.Vary("indexing.epochChanges", 2048, 16)

// indexLog is what the writers of indexed tables tell the sweeper. A writer reports before its batch is visible, while
// it holds Store.Order shared. The lock is taken after stripes and order, and no disk read happens under it.
type indexLog struct {
	sync.Mutex
	epoch   *indexEpoch // nil: nothing was written since the sweeper took the last epoch
	watches []*entryWatch
	prefix  []byte // scratch
	backlog int    // the changes of this epoch, and of the one that is being followed
	// deleted has the newest timestamp of the writes that may have deleted an entry's cell, by a hash of the partition.
	deleted [1024]int64
}

// indexEpoch is the writes of up to about a second, and the state that they have changed.
type indexEpoch struct {
	began   time.Time
	before  core.Source
	frozen  io.Closer                       // of before
	records map[row.StorageID]changeRecords // by table
	bytes   int
	changes int // that have probably left stale entries
}

// changeKind says what a record is. A row's record has the row's origin (Index.Origin) as its key, and the affected
// indexes as its value.
type changeKind byte

const (
	rowUpdated    changeKind = iota + 1 // matters only if the write has added an entry
	rowInserted                         // matters only if the row existed
	rowChanged                          // probably leaves a stale entry
	headerWritten                       // the key is the partition's origin, and the value has the header's deletions
	entryWritten
)

// changeRecords is a sequence of records, which never leave memory:
//
//	| kind u8 | length uvarint | key | length uvarint | value |
type changeRecords []byte

func (r changeRecords) with(kind changeKind, key, restOfKey, value []byte) changeRecords {
	if cap(r)-len(r) <= len(key)+len(restOfKey)+len(value)+2*binary.MaxVarintLen32 {
		r = slices.Grow(r, len(r)) // append would copy a long list five times over.
	}
	r = binary.AppendUvarint(append(r, byte(kind)), uint64(len(key)+len(restOfKey)))
	r = append(append(r, key...), restOfKey...)
	return append(binary.AppendUvarint(r, uint64(len(value))), value...)
}

func (r changeRecords) all(yield func(changeKind, core.Entry) bool) {
	field := func() (b []byte) {
		length, n := binary.Uvarint(r)
		b, r = slices.Clip(r[n:n+int(length)]), r[n+int(length):]
		return b
	}
	for len(r) > 0 {
		kind := changeKind(r[0])
		if r = r[1:]; !yield(kind, core.Entry{Key: field(), Value: field()}) {
			return
		}
	}
}

// indexMask is a set of indexes. Several may share a bit, which only adds work.
type indexMask uint64

func bitOf(x *core.Index) indexMask { return 1 << (x.ID % 64) }

// encode returns the value of a row's record. The empty value stands for all indexes.
func (m indexMask) encode(room []byte, indexes []*core.Index) []byte {
	if !slices.ContainsFunc(indexes, func(x *core.Index) bool { return m&bitOf(x) == 0 }) {
		return nil
	}
	return binary.BigEndian.AppendUint64(room, uint64(m))
}

func decodeIndexMask(value []byte) indexMask {
	if len(value) == 0 {
		return allIndexes
	}
	return indexMask(binary.BigEndian.Uint64(value))
}

const allIndexes = ^indexMask(0)

// kindOfChange classifies the fragment of a row, and returns the indexes in which the row may lose entries. No stored
// deletion is expected above the timestamp deleted.
func kindOfChange(indexes []*core.Index, fragment row.View, deleted int64) (_ changeKind, affected indexMask) {
	cells, changes := fragment.Index(), false
	for _, x := range indexes {
		if cells.Deletion() != row.NoDeletion || isChangedBy(x, fragment, &cells, deleted) {
			changes, affected = true, affected|bitOf(x)
		} else if x.Column == row.Marker && !x.ReadsRows { // Any cell may matter to a view, or to an index of the key.
			affected |= bitOf(x)
		}
	}
	if !changes {
		return rowUpdated, allIndexes
	}
	if marker, ok := cells.Find(row.Marker); ok && marker.Kind == row.Live {
		return rowInserted, affected
	}
	return rowChanged, affected
}

// isChangedBy reports whether the cells of a fragment probably leave a stale entry, if their row exists.
func isChangedBy(x *core.Index, fragment row.View, cells *row.Index, deleted int64) bool {
	for i, to := cells.Span(x.Column); i < to; i++ {
		// A new element replaces no other. Its own entry is stale only if its deletion has arrived before it.
		if c := cells.At(i); !x.ByPath || c.Kind != row.Live || c.Timestamp <= deleted {
			return true
		}
	}
	if x.Place != nil || x.ReadsRows { // The row may lose its last live cell.
		for i := range cells.Len() {
			if cells.At(i).Kind != row.Live {
				return true
			}
		}
	}
	return x.ReadsRows && (x.Touches == nil || x.Touches(fragment))
}

// NoteWrite implements IndexHooks.
func (si *Indexes) NoteWrite(tables *core.TableSet, b *pebble.Batch, ms []row.Mutation) {
	late := time.Now().Add(-followAfter).UnixMicro() // indexLog.deleted knows nothing from before the start
	si.changes.Lock()
	defer si.changes.Unlock()
	if si.changes.epoch == nil {
		si.changes.epoch = si.newEpoch()
		background.Signal(si.doubted)
	}
	epoch := si.changes.epoch
	full := epoch.bytes >= min(maxEpochBytes, int(si.MemTableSize/2))
	var table *core.Table // of the present mutation
	add := func(id row.StorageID, kind changeKind, key, restOfKey, value []byte) {
		if kind != entryWritten && leavesStale(table, kind) {
			if epoch.changes++; epoch.changes == epochChanges {
				background.Signal(si.doubted)
			}
			si.addBacklog(1)
		}
		if !full {
			epoch.records[id] = epoch.records[id].with(kind, key, restOfKey, value)
			epoch.bytes += len(key) + len(restOfKey) + len(value)
		} else if kind != entryWritten {
			si.noteUnfollowed(table, kind)
		}
	}
	for i := range ms {
		m := &ms[i]
		table = tables.Get(m.Storage)
		indexes := table.Indexes.Load()
		if indexes == nil {
			continue
		}
		si.changes.prefix = keys.AppendPrefix(si.changes.prefix[:0], m.Storage, m.Token, m.Key)
		deleted := &si.changes.deleted[int(doubt.SlotOf(m.Storage, m.Token))%len(si.changes.deleted)]
		if len(m.Header) > 0 {
			header, _ := row.DecodeHeader(m.Header) // a read reports a header that can't be decoded
			*deleted = max(*deleted, newestDeletion(&header))
			if header.Static = nil; core.Deletes(&header) || slices.ContainsFunc(*indexes, isStaticIndex) {
				add(m.Storage, headerWritten, si.changes.prefix[keys.StorageBytes:], nil, header.Append(nil))
			}
		}
		for _, r := range m.Rows {
			kind, affected := kindOfChange(*indexes, r.Fragment, max(*deleted, late))
			if kind != rowUpdated {
				*deleted = max(*deleted, row.View(r.Fragment).MaxTimestamp())
			}
			add(m.Storage, kind, si.changes.prefix[keys.StorageBytes:], r.Clustering, affected.encode(make([]byte, 0, 8), *indexes))
		}
	}
	for r := b.Reader(); len(r) > 0; {
		_, key, value, _, _ := r.Next() // this process has encoded the batch
		for _, watch := range si.changes.watches {
			delete(watch.unwritten, string(key))
		}
		if x := tables.Indexes[keys.TableOfBound(key)]; x != nil && x.Vector == nil {
			add(x.Table, entryWritten, key, nil, value)
		}
	}
}

func newestDeletion(h *row.Header) int64 {
	newest := h.Deletion
	for _, r := range h.Ranges {
		newest = max(newest, r.Timestamp)
	}
	return newest
}

// addBacklog makes the sweeper's share follow its backlog. REQUIRES: changes is locked.
func (si *Indexes) addBacklog(changes int) {
	before := si.changes.backlog / epochChanges
	si.changes.backlog += changes
	if urgency := si.changes.backlog / epochChanges; urgency != before {
		si.Jobs.Scheduler().SetUrgency(sweeperJob, urgency)
	}
}

// hasFixedTerms reports whether the terms depend only on the rows' keys. Every update writes such an entry again.
func hasFixedTerms(x *core.Index) bool { return x.Touches != nil && !x.ReadsRows }

func isStaticIndex(x *core.Index) bool { return x.Static }

// leavesStale guesses whether a record that nobody follows stands for a stale entry.
func leavesStale(t *core.Table, kind changeKind) bool {
	switch kind {
	case rowInserted:
		return t.InsertsOverwrite.Load()
	case rowUpdated:
		return slices.ContainsFunc(t.IndexList(), func(x *core.Index) bool { return x.Place != nil })
	}
	return kind != entryWritten
}

func (si *Indexes) newEpoch() *indexEpoch {
	before, frozen := si.Freeze()
	return &indexEpoch{began: time.Now(), frozen: frozen, before: before, records: map[row.StorageID]changeRecords{}}
}

// epochDue returns when the present epoch is to be followed, or false if there is none.
func (si *Indexes) epochDue() (time.Time, bool) {
	si.changes.Lock()
	defer si.changes.Unlock()
	if si.changes.epoch == nil {
		return time.Time{}, false
	}
	if si.changes.epoch.changes >= epochChanges {
		return si.changes.epoch.began, true
	}
	return si.changes.epoch.began.Add(followAfter), true
}

// takeEpoch ends the present epoch, and returns it or nil. All of its writes are visible.
func (si *Indexes) takeEpoch() (epoch *indexEpoch) {
	si.Order.Lock()
	defer si.Order.Unlock()
	si.changes.Lock()
	defer si.changes.Unlock()
	epoch, si.changes.epoch = si.changes.epoch, nil
	return epoch
}

// entryWatch has the keys of some entries that no write has added since the watch began. indexLog's lock guards it.
type entryWatch struct{ unwritten map[string]bool }

// watch begins a watch. Each write is either visible when it returns, or reports to the watch.
func (si *Indexes) watch(entries []core.Entry) (_ *entryWatch, end func()) {
	w, log := &entryWatch{make(map[string]bool, len(entries))}, &si.changes
	for _, one := range entries {
		w.unwritten[string(one.Key)] = true
	}
	si.Order.Lock()
	defer si.Order.Unlock()
	log.Lock()
	defer log.Unlock()
	log.watches = append(log.watches, w)
	return w, func() {
		log.Lock()
		defer log.Unlock()
		log.watches = slices.DeleteFunc(log.watches, func(other *entryWatch) bool { return other == w })
	}
}

// NoteFiles implements IndexHooks.
func (si *Indexes) NoteFiles(t *core.Table, overwritten int64) {
	log, missed, now := &si.changes, overwritten, si.Tables.Load()
	log.Lock()
	defer log.Unlock()
	if log.epoch != nil { // It would not find these rows if its later writes replace them.
		missed++
	}
	for _, watch := range log.watches { // The files may have any entry of the table.
		watched := len(watch.unwritten)
		maps.DeleteFunc(watch.unwritten, func(key string, _ bool) bool {
			x := now.Indexes[keys.TableOf([]byte(key))]
			return x != nil && x.Table == t.ID
		})
		missed += int64(watched - len(watch.unwritten))
	}
	si.NoteMissed(t, missed)
}
