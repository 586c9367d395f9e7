package transfer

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
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/lend"
	"github.com/nodedb/nodedb/vnodes/storage/lostspan"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// PreparedFileBytes is the size of the SSTables of prepared rows. Writers wait while they are ingested, for a time that
// depends on their number.
var PreparedFileBytes = sizes.Vary[uint64]("transfer.PreparedFileBytes", 32<<20, 256)

var (
	errNeedsWrites  = errors.New("the table takes rows only as writes")
	ErrTableChanged = errors.New("the table has changed since its rows were prepared")
)

// PreparedRows implements storeapi.PreparedRows.
type PreparedRows struct {
	e       Transfers
	ctx     context.Context
	steps   sched.Steps
	Tables  *core.TableSet
	table   *core.Table
	indexes []*core.Index
	version uint64 // of the table, at the beginning

	rows, entries preparedFiles
	sorted        *core.EntrySorter
	runs          [][]string // the files of entries; those of one run don't overlap

	key, header []byte // of the last partition
	digest      xxhash.Digest
	overwritten int64 // rows and headers that may leave stale entries
}

// PrepareRows begins the files of a table. The caller must call Discard. The methods fail once ctx has ended.
func (e Transfers) PrepareRows(ctx context.Context, id row.StorageID) (storeapi.PreparedRows, error) {
	tables := e.Tables.Load()
	t, err := tables.Find(id)
	if err != nil {
		return nil, err
	}
	p := &PreparedRows{e: e, ctx: ctx, Tables: tables, table: t, version: t.Version.Total(), indexes: t.IndexList()}
	isVector := func(x *core.Index) bool { return x.Vector != nil }
	if t.Memory != nil || t.Series != nil || tables.InBlobs[id] || slices.ContainsFunc(p.indexes, isVector) {
		return nil, errNeedsWrites
	}
	p.rows = preparedFiles{owner: p, kind: pebble.InternalKeyKindMerge}
	p.entries = preparedFiles{owner: p, kind: pebble.InternalKeyKindSet}
	p.sorted = e.NewEntrySorter()
	p.digest.Reset()
	return p, nil
}

// Add implements storeapi.PreparedRows.
func (p *PreparedRows) Add(ms []row.Mutation) (err error) {
	e := p.e
	if err := e.Enter(); err != nil {
		return err
	}
	defer e.Leave()
	defer p.steps.End()
	defer budget.Recover(&err, "preparing rows")
	lower, upper := keys.TableSpan(p.table.ID)
	stored, err := lend.Iter(e.DB.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper}))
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
	return cmp.Or(e.LogRowSizes(p.table, ms), p.addEntries(ms))
}

func (p *PreparedRows) addRows(m *row.Mutation, stored lend.Iterator) error {
	p.table.SeeRows(m)
	p.key = keys.AppendPrefix(p.key[:0], m.Storage, m.Token, m.Key)
	prefix := len(p.key)
	if continues := bytes.HasPrefix(p.rows.last, p.key); continues && !bytes.Equal(m.Header, p.header) {
		return errors.New("the parts of a partition have different headers")
	} else if p.header = append(p.header[:0], m.Header...); !continues && len(m.Header) > 0 {
		p.overwritten++
		if err := cmp.Or(p.e.AllowHeaders(p.table), p.addOperand(append(p.key, keys.MarkerHeader), m.Header)); err != nil {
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

func (p *PreparedRows) addOperand(key, value []byte) error {
	_, _ = p.digest.Write(key) // It never fails.
	_, _ = p.digest.Write(value)
	return p.rows.add(key, value)
}

// addEntries adds the entries that a write of some mutations would have.
func (p *PreparedRows) addEntries(ms []row.Mutation) error {
	if p.indexes == nil {
		return nil
	}
	p.steps.End() // The reads have their own task.
	return p.e.EntriesOf(p.Tables, ms, func(key, value []byte) error {
		if err := p.steps.Add(p.ctx, 1); err != nil || !p.sorted.AddEntry(key, value) {
			return err
		}
		return p.writeRun()
	})
}

func (p *PreparedRows) writeRun() error {
	err := errors.Join(p.sorted.DrainEntries(p.entries.add), p.entries.endFile())
	p.runs, p.entries.paths, p.entries.last = append(p.runs, p.entries.paths), nil, nil
	return err
}

// TakeDigest implements storeapi.PreparedRows.
func (p *PreparedRows) TakeDigest() uint64 {
	defer p.digest.Reset()
	return p.digest.Sum64()
}

// Finish implements storeapi.PreparedRows.
func (p *PreparedRows) Finish() error {
	if err := p.e.Enter(); err != nil {
		return err
	}
	defer p.e.Leave()
	defer p.steps.End()
	defer p.sorted.Close()
	return errors.Join(p.writeRun(), p.rows.endFile())
}

// Commit implements storeapi.PreparedRows.
func (p *PreparedRows) Commit() error {
	e := p.e
	if err := e.Enter(); err != nil {
		return err
	}
	defer e.Leave()
	for _, x := range p.indexes {
		defer e.Dead.Suspend(x.ID)()
	}
	groups := slices.Clone(p.runs) // A crash between two groups leaves only entries, which do no harm.
	groups[len(groups)-1] = slices.Concat(groups[len(groups)-1], p.rows.paths)
	all := vnodes.Range{Start: vnodes.MinToken, End: vnodes.MaxToken}
	return (&stagedFiles{e: e, id: p.table.ID, tokens: all, groups: groups, admit: p.admit}).commit(p.ctx)
}

// admit does for the indexes what a write does. REQUIRES: as stagedFiles.admit.
func (p *PreparedRows) admit(t *core.Table) error {
	e, sameIndex := p.e, func(a, b *core.Index) bool { return a.IndexState == b.IndexState }
	now := e.Tables.Load()
	if !slices.EqualFunc(t.IndexList(), p.indexes, sameIndex) {
		return ErrTableChanged
	}
	if now.ReadingRows(t.ID) != nil {
		if t.Version.Total() != p.version {
			return ErrTableChanged
		}
		// A write that has read its rows already reads them again if the set is another (admitAgain).
		e.Tables.CompareAndSwap(now, new(*now))
	}
	e.Hooks.Indexes.NoteFiles(t, p.overwritten)
	return nil
}

// Discard implements storeapi.PreparedRows.
func (p *PreparedRows) Discard() {
	p.sorted.Close()
	_ = errors.Join(p.rows.endFile(), p.entries.endFile()) // The files are not needed.
	for _, path := range slices.Concat(slices.Concat(p.runs...), p.rows.paths, p.entries.paths) {
		_ = p.e.FS.Remove(path) // It is gone if it was ingested. Otherwise DiscardStaged tries again.
	}
	p.runs, p.rows.paths, p.entries.paths = nil, nil, nil
}

// preparedFiles writes ascending keys into SSTables.
type preparedFiles struct {
	owner *PreparedRows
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
	err := cmp.Or(f.writer.Add(pebble.MakeInternalKey(key, 0, f.kind), value, false), p.steps.Add(p.ctx, 1+len(value)/core.StepBytes))
	if err != nil || f.uncounted < BulkLogBytes {
		return err
	}
	p.steps.Disk(f.uncounted)
	p.e.Space.Wrote(f.uncounted)
	if f.uncounted = 0; f.writer.EstimatedSize() >= PreparedFileBytes {
		err = f.endFile()
	}
	return cmp.Or(err, p.e.Space.Admit())
}

func (f *preparedFiles) beginFile() error {
	p, e := f.owner, f.owner.e
	if err := errors.Join(e.Space.Admit(), e.AdmitTable(p.table.ID)); err != nil {
		return err
	}
	path := e.FS.PathJoin(e.Dir, fmt.Sprintf("%srows-%d", StagedPrefix, e.PreparedFiles.Add(1)))
	file, err := e.FS.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return e.Verdict(err)
	}
	o := sortedFileOptions(p.Tables.LastCodec(p.table.ID))
	o.BlockPropertyCollectors = append(o.BlockPropertyCollectors, lostspan.NewContentsCollector)
	file = vfs.NewSyncingFile(file, vfs.SyncingFileOptions{BytesPerSync: core.BytesPerSync})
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
