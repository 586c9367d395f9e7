package indexing

import (
	"bytes"
	"cmp"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

const (
	// followAfter is the length of an epoch with few changes.
	followAfter = time.Second
	// followAtMost bounds the work on one epoch, because its state keeps old memtables and SSTables.
	followAtMost = 30 * time.Second
)

var errEpochTooLong = errors.New("storage: the sweeper of indexes is behind")

// followEpoch removes the entries that the writes of an epoch have made stale, or leaves them to a walk.
func (s *indexSweep) followEpoch(epoch *indexEpoch) (failed error) {
	until := time.Now().Add(followAtMost)
	for _, id := range slices.Sorted(maps.Keys(epoch.records)) {
		t := s.Table(id)
		if t == nil {
			continue
		}
		f := changeFollower{sweep: s, indexes: t.IndexList(), records: epoch.records[id], until: until}
		f.old = *s.NewRowReader(s.ctx, epoch.before, t)
		f.old.Frozen = true
		if err := f.run(); err != nil {
			s.abandon(t, f.records)
			s.NoteMissed(t, f.oldRows) // a deleted range may have as many rows again
			if !errors.Is(err, errEpochTooLong) {
				failed = err
			}
		}
	}
	s.changes.Lock()
	s.addBacklog(-epoch.changes)
	s.changes.Unlock()
	return errors.Join(failed, epoch.frozen.Close())
}

// abandon leaves some changes to a walk.
func (si *Indexes) abandon(t *core.Table, records changeRecords) {
	for kind := range records.all {
		si.noteUnfollowed(t, kind)
	}
}

// noteUnfollowed leaves one record to a walk. An insert that is probably of a new row brings the walk no nearer, but
// there has to be one.
func (si *Indexes) noteUnfollowed(t *core.Table, kind changeKind) {
	for _, x := range t.IndexList() {
		if leavesStale(t, kind) || kind == rowInserted && walkOf(x).missed.Load() == 0 {
			si.noteMissedBy(x, 1)
		}
	}
}

// changeFollower finds the entries that an epoch may have made stale in one table: those that the changed rows had
// before the epoch, and those that they got during it. It only nominates entries; findStale decides.
type changeFollower struct {
	sweep   *indexSweep
	indexes []*core.Index
	records changeRecords
	until   time.Time
	old     core.RowReader // of the state before the epoch

	kinds    map[uint64]changeKind // by the hash of a row's origin
	spared   map[uint64]indexMask  // likewise: the indexes that no write of the row has affected
	headers  map[string][][]byte   // by the partition's origin
	suspects [][]core.Entry        // for each of indexes
	oldRows  int64                 // that were found
	key      []byte                // scratch

	inserted, overwrote bool // the epoch has inserts; one of them is of a row that existed
}

func (f *changeFollower) run() error {
	for _, x := range f.indexes {
		if err := f.sweep.beginFollowing(x); err != nil {
			return err
		}
	}
	f.kinds, f.headers, f.suspects = map[uint64]changeKind{}, map[string][][]byte{}, make([][]core.Entry, len(f.indexes))
	rows := f.writtenRows()
	if len(rows) == 0 && len(f.headers) == 0 {
		return nil
	}
	f.old.Shared = f.sweep.OpenAscending(f.old.From, f.old.Table, len(rows)+len(f.headers))
	defer f.old.Shared.Close()
	if err := f.readOldRows(rows); err != nil {
		return err
	}
	f.noteChanges()
	for _, origin := range slices.Sorted(maps.Keys(f.headers)) {
		if err := f.readOldPartition(origin); err != nil {
			return err
		}
	}
	var lastRow []byte
	for kind, one := range f.records.all {
		f.sweep.step()
		i, origin := f.originOf(kind, one)
		if origin == nil || f.kinds[xxhash.Sum64(origin)] != rowChanged && !f.hasHeader(origin) {
			continue
		}
		if !bytes.Equal(origin, lastRow) { // within a row, each part would read the whole row again
			if err := f.settle(core.MaxStaleEntries); err != nil {
				return err
			}
		}
		f.suspects[i], lastRow = append(f.suspects[i], one), origin
	}
	return f.settle(1)
}

// originOf returns the index and the row of an entry's record. The origin is nil for any other record.
func (f *changeFollower) originOf(kind changeKind, one core.Entry) (int, []byte) {
	for i, x := range f.indexes {
		if kind == entryWritten && x.ID == keys.TableOf(one.Key) {
			return i, x.Origin(one)
		}
	}
	return 0, nil
}

func (f *changeFollower) hasHeader(origin []byte) bool {
	return len(f.headers) > 0 && f.old.Locate(origin) == nil && f.headers[string(f.old.Prefix[keys.StorageBytes:])] != nil
}

// writtenRows fills kinds and headers, and returns the rows whose old state matters. Each origin is the value of an entry.
// A row stays rowInserted only while that is its only write, and it is not known to have existed.
func (f *changeFollower) writtenRows() (rows []core.Entry) {
	f.spared = map[uint64]indexMask{}
	matters := func(origin []byte, kind changeKind, affected indexMask) {
		hash := xxhash.Sum64(origin)
		if before := f.kinds[hash]; before < rowInserted {
			rows = append(rows, core.Entry{Value: origin})
			if affected != allIndexes {
				f.spared[hash] = ^affected
			}
		} else {
			f.overwrote = f.overwrote || kind == rowInserted
			f.spared[hash] &^= affected
		}
		if f.kinds[hash] != 0 {
			kind = rowChanged
		}
		f.kinds[hash] = kind
	}
	for kind, one := range f.records.all {
		switch f.sweep.step(); {
		case kind == headerWritten:
			f.headers[string(one.Key)] = append(f.headers[string(one.Key)], one.Value)
		case kind == rowChanged, kind == rowInserted:
			f.inserted = f.inserted || kind == rowInserted
			matters(one.Key, kind, decodeIndexMask(one.Value))
		case kind == rowUpdated:
			if hash := xxhash.Sum64(one.Key); f.kinds[hash] < rowInserted {
				f.kinds[hash] = rowUpdated
			} else {
				f.kinds[hash] = rowChanged
			}
		case kind == entryWritten && len(f.kinds) > len(rows):
			i, origin := f.originOf(kind, one)
			if origin != nil && !hasFixedTerms(f.indexes[i]) && !f.indexes[i].ByPath &&
				f.kinds[xxhash.Sum64(origin)] == rowUpdated {
				matters(origin, rowChanged, allIndexes)
			}
		}
	}
	return rows
}

// noteChanges records what the old rows have shown.
func (f *changeFollower) noteChanges() {
	if f.inserted {
		f.old.Table.InsertsOverwrite.Store(f.overwrote)
	}
	changes := int64(len(f.headers))
	for _, kind := range f.kinds {
		if kind == rowChanged {
			changes++
		}
	}
	for _, x := range f.indexes {
		if x.Vector != nil { // to compute such an entry costs more than to check it in a walk
			f.sweep.noteMissedBy(x, changes)
		}
	}
}

func (f *changeFollower) readOldRows(rows []core.Entry) error {
	slices.SortFunc(rows, func(a, b core.Entry) int { return bytes.Compare(a.Value, b.Value) })
	return f.sweep.eachRow(nil, &f.old, rows, func(one core.Entry) error {
		v, err := f.old.Read(false)
		hash := xxhash.Sum64(one.Value)
		// As under a row's own tombstone, an insert that comes late leaves stale entries.
		if err == nil && f.kinds[hash] == rowInserted && (len(v) > 0 || f.old.IsCovered()) {
			f.kinds[hash], f.overwrote = rowChanged, true
		}
		f.suspect(false, f.old.At.Clustering, v, f.spared[hash])
		return cmp.Or(err, f.settle(core.MaxStaleEntries))
	})
}

// readOldPartition suspects the entries of a partition's statics, and of the rows that its new deletions cover.
func (f *changeFollower) readOldPartition(origin string) error {
	merged, err := row.MergeHeaders(nil, f.headers[origin]...)
	header, undecoded := row.DecodeHeader(merged)
	if err = cmp.Or(err, undecoded, f.old.Locate([]byte(origin)), f.settle(core.MaxStaleEntries)); err != nil {
		return err
	}
	if slices.ContainsFunc(f.indexes, isStaticIndex) {
		statics, err := f.old.Read(true)
		if err != nil {
			return err
		}
		f.suspect(true, nil, statics, 0)
	}
	spec := storeapi.ReadSpec{Storage: f.old.Table.ID, Token: f.old.At.Token, Key: f.old.At.Key, Clip: true, ByteLimit: buildBytes}
	if header.Deletion == row.NoDeletion {
		for _, r := range header.Ranges {
			spec.Slices = append(spec.Slices, storeapi.Slice{Start: r.Start, End: r.End})
		}
	}
	for more := core.Deletes(&header); more && err == nil; more = spec.After != nil {
		spec.After, err = f.readOldPage(&spec)
	}
	return err
}

func (f *changeFollower) readOldPage(spec *storeapi.ReadSpec) (stop *row.Position, err error) {
	old, from := &f.old, f.old.From
	if spec.Slices == nil {
		from = old.Shared.Or(from, old.Table, storeapi.Slice{})
	}
	if old.Page, _, err = f.sweep.ReadWhole(old.Ctx, from, old.Table, spec, old.Page); err != nil {
		return nil, err
	}
	f.sweep.task.Disk(len(old.Page))
	var page row.PageReader
	for page.Reset(old.Page); ; {
		f.sweep.task.Checkpoint()
		switch event, err := page.Next(); {
		case err != nil:
			return nil, err
		case event == row.PageEnd:
			return page.Stop().Clone(), f.settle(core.MaxStaleEntries)
		case event == row.PageRow:
			f.suspect(false, page.Clustering, page.Row, 0)
		}
	}
}

// suspect nominates the entries of an old row, or of old statics, of the partition that f.old has located.
func (f *changeFollower) suspect(static bool, clustering []byte, v row.View, spared indexMask) {
	if len(v) == 0 {
		return
	}
	f.oldRows++
	for i, x := range f.indexes {
		if x.Vector == nil && x.Static == static && spared&bitOf(x) == 0 {
			f.key = x.Entries(f.key, f.old.Prefix, f.old.At.Key, clustering, v, func(key, value []byte) {
				f.suspects[i] = append(f.suspects[i], core.Entry{Key: bytes.Clone(key), Value: bytes.Clone(value)})
			})
		}
	}
}

// settle checks the suspects of each index that has at least so many.
func (f *changeFollower) settle(least int) error {
	for i, list := range f.suspects {
		if len(list) < least {
			continue
		}
		f.suspects[i] = list[:0]
		if err := f.sweep.removeStale(f.indexes[i].ID, list); err != nil {
			return err
		}
	}
	if time.Now().After(f.until) {
		return errEpochTooLong
	}
	return f.sweep.ended()
}
