package storage

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/lend"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// preparedFileBytes is the size of the SSTables of prepared rows. Writers wait while they are ingested, for a time that
// depends on their number.
var preparedFileBytes = sizes.Vary[uint64]("storage.preparedFileBytes", 32<<20, 256)

var (
	errNeedsWrites  = errors.New("the table takes rows only as writes")
	errTableChanged = errors.New("the table has changed since its rows were prepared")
)

// preparedRows implements storeapi.PreparedRows.
type preparedRows struct {
	e       Transfers
	ctx     context.Context
	steps   sched.Steps
	tables  *tableSet
	table   *table
	indexes []*index
	version uint64 // of the table, at the beginning

	rows, entries preparedFiles
	sorted        *entrySorter
	runs          [][]string // the files of entries; those of one run don't overlap

	key, header []byte // of the last partition
	digest      xxhash.Digest
	overwritten int64 // rows and headers that may leave stale entries
}

// PrepareRows begins the files of a table. The caller must call Discard. The methods fail once ctx has ended.
func (e Transfers) PrepareRows(ctx context.Context, id row.StorageID) (storeapi.PreparedRows, error) {
	tables := e.tables.Load()
	t, err := tables.find(id)
	if err != nil {
		return nil, err
	}
	p := &preparedRows{e: e, ctx: ctx, tables: tables, table: t, version: t.version.total(), indexes: t.indexList()}
	isVector := func(x *index) bool { return x.Vector != nil }
	if t.memory != nil || t.series != nil || tables.inBlobs[id] || slices.ContainsFunc(p.indexes, isVector) {
		return nil, errNeedsWrites
	}
	p.rows = preparedFiles{owner: p, kind: pebble.InternalKeyKindMerge}
	p.entries = preparedFiles{owner: p, kind: pebble.InternalKeyKindSet}
	p.sorted = e.newEntrySorter()
	p.digest.Reset()
	return p, nil
}

// Add implements storeapi.PreparedRows.
func (p *preparedRows) Add(ms []row.Mutation) (err error) {
	e := p.e
	if err := e.enter(); err != nil {
		return err
	}
	defer e.leave()
	defer p.steps.End()
	defer budget.Recover(&err, "preparing rows")
	lower, upper := keys.TableSpan(p.table.id)
	stored, err := lend.Iter(e.db.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper}))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, stored.Close()) }()
	stored.First()
	for i := range ms {
		if err := p.addRows(&ms[i], stored); err != nil {
			return err
		}
	}
	return cmp.Or(e.logRowSizes(p.table, ms), p.addEntries(ms))
}

func (p *preparedRows) addRows(m *row.Mutation, stored lend.Iterator) error {
	p.table.seeRows(m)
	p.key = keys.AppendPrefix(p.key[:0], m.Storage, m.Token, m.Key)
	prefix := len(p.key)
	if continues := bytes.HasPrefix(p.rows.last, p.key); continues && !bytes.Equal(m.Header, p.header) {
		return errors.New("the parts of a partition have different headers")
	} else if p.header = append(p.header[:0], m.Header...); !continues && len(m.Header) > 0 {
		p.overwritten++
		if err := cmp.Or(p.e.allowHeaders(p.table), p.addOperand(append(p.key, keys.MarkerHeader), m.Header)); err != nil {
			return err
		}
	}
	for _, r := range m.Rows {
		p.key = append(append(p.key[:prefix], keys.MarkerRow), r.Clustering...)
		if p.indexes != nil && stored.Valid() && bytes.Compare(stored.Key(), p.key) <= 0 &&
			stored.SeekGE(p.key) && bytes.Equal(stored.Key(), p.key) {
			p.overwritten++
		}
		if err := p.addOperand(p.key, r.Fragment); err != nil {
			return err
		}
	}
	return nil
}

func (p *preparedRows) addOperand(key, value []byte) error {
	_, _ = p.digest.Write(key) // It never fails.
	_, _ = p.digest.Write(value)
	return p.rows.add(key, value)
}

// addEntries adds the entries that a write of some mutations would have.
func (p *preparedRows) addEntries(ms []row.Mutation) error {
	if p.indexes == nil {
		return nil
	}
	p.steps.End() // The reads have their own task.
	return p.e.entriesOf(p.tables, ms, func(key, value []byte) error {
		if err := p.steps.Add(p.ctx, 1); err != nil || !p.sorted.add(key, value) {
			return err
		}
		return p.writeRun()
	})
}

func (p *preparedRows) writeRun() error {
	err := errors.Join(p.sorted.drain(p.entries.add), p.entries.endFile())
	p.runs, p.entries.paths, p.entries.last = append(p.runs, p.entries.paths), nil, nil
	return err
}

// TakeDigest implements storeapi.PreparedRows.
func (p *preparedRows) TakeDigest() uint64 {
	defer p.digest.Reset()
	return p.digest.Sum64()
}

// Finish implements storeapi.PreparedRows.
func (p *preparedRows) Finish() error {
	if err := p.e.enter(); err != nil {
		return err
	}
	defer p.e.leave()
	defer p.steps.End()
	defer p.sorted.Close()
	return errors.Join(p.writeRun(), p.rows.endFile())
}

// Commit implements storeapi.PreparedRows.
func (p *preparedRows) Commit() error {
	e := p.e
	if err := e.enter(); err != nil {
		return err
	}
	defer e.leave()
	for _, x := range p.indexes {
		defer e.dead.Suspend(x.ID)()
	}
	groups := slices.Clone(p.runs) // A crash between two groups leaves only entries, which do no harm.
	groups[len(groups)-1] = slices.Concat(groups[len(groups)-1], p.rows.paths)
	all := vnodes.Range{Start: vnodes.MinToken, End: vnodes.MaxToken}
	return (&stagedFiles{e: e, id: p.table.id, tokens: all, groups: groups, admit: p.admit}).commit(p.ctx)
}

// admit does for the indexes what a write does. REQUIRES: as stagedFiles.admit.
func (p *preparedRows) admit(t *table) error {
	e, sameIndex := p.e, func(a, b *index) bool { return a.indexState == b.indexState }
	now := e.tables.Load()
	if !slices.EqualFunc(t.indexList(), p.indexes, sameIndex) {
		return errTableChanged
	}
	if now.readingRows(t.id) != nil {
		if t.version.total() != p.version {
			return errTableChanged
		}
		// A write that has read its rows already reads them again if the set is another (admitAgain).
		e.tables.CompareAndSwap(now, new(*now))
	}
	e.hooks.Indexes.NoteFiles(t, p.overwritten)
	return nil
}

// Discard implements storeapi.PreparedRows.
func (p *preparedRows) Discard() {
	p.sorted.Close()
	_ = errors.Join(p.rows.endFile(), p.entries.endFile()) // The files are not needed.
	for _, path := range slices.Concat(slices.Concat(p.runs...), p.rows.paths, p.entries.paths) {
		_ = p.e.fs.Remove(path) // It is gone if it was ingested. Otherwise DiscardStaged tries again.
	}
	p.runs, p.rows.paths, p.entries.paths = nil, nil, nil
}

// preparedFiles writes ascending keys into SSTables.
type preparedFiles struct {
	owner *preparedRows
	kind  pebble.InternalKeyKind
	paths []string
	last  []byte

	writer    sstable.RawWriter // nil: the next key begins a file
	uncounted int               // bytes that the disk's guard and scheduler have not been told of
}

func (f *preparedFiles) add(key, value []byte) error {
	p := f.owner
	if f.writer != nil && keys.TableOf(key) != keys.TableOf(f.last) { // Indexes are dropped one by one.
		if err := f.endFile(); err != nil {
			return err
		}
	}
	if f.writer == nil {
		if err := f.beginFile(); err != nil {
			return err
		}
	}
	f.last, f.uncounted = append(f.last[:0], key...), f.uncounted+len(key)+len(value)
	err := cmp.Or(f.writer.Add(pebble.MakeInternalKey(key, 0, f.kind), value, false), p.steps.Add(p.ctx, 1+len(value)/stepBytes))
	if err != nil || f.uncounted < bulkLogBytes {
		return err
	}
	p.steps.Disk(f.uncounted)
	p.e.space.wrote(f.uncounted)
	if f.uncounted = 0; f.writer.EstimatedSize() >= preparedFileBytes {
		err = f.endFile()
	}
	return cmp.Or(err, p.e.space.admit())
}

func (f *preparedFiles) beginFile() error {
	p, e := f.owner, f.owner.e
	if err := errors.Join(e.space.admit(), e.admitTable(p.table.id)); err != nil {
		return err
	}
	path := e.fs.PathJoin(e.dir, fmt.Sprintf("%srows-%d", stagedPrefix, e.preparedFiles.Add(1)))
	file, err := e.fs.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return e.verdict(err)
	}
	o := sortedFileOptions(p.tables.lastCodec(p.table.id))
	o.BlockPropertyCollectors = append(o.BlockPropertyCollectors, newContentsCollector)
	file = vfs.NewSyncingFile(file, vfs.SyncingFileOptions{BytesPerSync: bytesPerSync})
	f.paths, f.writer = append(f.paths, path), sstable.NewRawWriter(objstorageprovider.NewFileWritable(file), o)
	return nil
}

// endFile syncs and closes the present file, if there is one.
func (f *preparedFiles) endFile() (err error) {
	if f.writer != nil {
		err, f.writer = f.writer.Close(), nil
	}
	return err
}
