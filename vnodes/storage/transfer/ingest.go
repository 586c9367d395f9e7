package transfer

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/limits"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// StagedPrefix begins the names of SSTables that lie in the store's directory and are not part of it yet.
const StagedPrefix = "staged-"

var (
	// BulkLogBytes is how much of a file is written to the commit log at a time.
	BulkLogBytes = sizes.Vary("transfer.BulkLogBytes", limits.Part/4, 64)
	// sharedLogBytes takes its place while many requests wait for that log.
	sharedLogBytes = BulkLogBytes / 16
)

// bulkWriteBytes returns how much of a file is written to the commit log at a time.
func (e Transfers) bulkWriteBytes() int {
	if e.Jobs.Scheduler().SyncsAwaited() {
		return sharedLogBytes
	}
	return BulkLogBytes
}

// Ingest takes the SSTables (export.go) of one range of a table, in their order. Their rows are merged with what is here, and with what is written meanwhile.
// For one goroutine, and one at a time for a range.
//
// Files are checked and staged one by one, and become part of the store together: where the range is being written, that costs a flush each time. Small files, and
// those of a table with indexes, with blob files or in memory, go the way of writes instead.
type Ingest struct {
	e            Transfers
	ctx          context.Context // see Under
	id           row.StorageID
	tokens       vnodes.Range
	lower, upper []byte
	least        int

	staged []string
	last   []byte // their highest key
}

// NewIngest begins to take a range that doesn't wrap. A file with fewer than least bytes of keys and rows is not worth a place of its own. Discard it in the end.
func (e Transfers) NewIngest(id row.StorageID, r vnodes.Range, least int) *Ingest {
	in := &Ingest{e: e, ctx: context.Background(), id: id, tokens: r, least: least}
	in.lower, in.upper = keys.AppendRangeBounds(nil, nil, id, r)
	return in
}

// Under has the ingest scheduled as the work of a context, and returns it. Add may fail once ctx has ended.
func (in *Ingest) Under(ctx context.Context) *Ingest {
	in.ctx = ctx
	return in
}

// Add takes a file, whose bytes it may change. Its rows are visible at any time from now on, and durable after Commit. After an error other than ErrBadFile, all since the last
// Commit has to be added again.
func (in *Ingest) Add(file []byte) error {
	e := in.e
	if len(file) == 0 {
		return nil
	}
	if err := e.Enter(); err != nil {
		return err
	}
	defer e.Leave()
	t, err := e.Tables.Load().Find(in.id)
	if err = errors.Join(err, e.Space.Admit(), e.AdmitTable(in.id)); err != nil {
		return err
	}
	c, err := in.check(file)
	if ended := in.ctx.Err(); ended != nil {
		return ended
	}
	if err != nil {
		return fmt.Errorf("%w: %s", storeapi.ErrBadFile, err.Error()) // not wrapped: it is no corruption of this store
	}
	if t.Series != nil {
		return e.applySeriesTable(in.ctx, t.ID, c.table)
	}
	if c.bytes < in.least || !takesFiles(t) || e.Tables.Load().InBlobs[t.ID] {
		return in.applyTable(c.table)
	}
	if c.header != nil && !t.HeadersLogged.Load() { // a write of one has readers look for headers, now and after a restart
		if err := e.ApplyParts(c.header.Split(nil)); err != nil {
			return err
		}
	}
	if bytes.Compare(c.first, in.last) <= 0 { // a partition goes on, behind its header: files that are ingested together must not overlap
		if err := in.Commit(); err != nil {
			return err
		}
	}
	in.last = c.last
	return in.stage(c.table)
}

// takesFiles reports whether a table's rows are all that a write leaves in the store.
func takesFiles(t *core.Table) bool {
	return t.Memory == nil && t.Series == nil && t.Indexes.Load() == nil
}

// checkedFile is what was seen in an SSTable.
type checkedFile struct {
	table       []byte
	first, last []byte
	bytes       int           // of keys and values
	header      *row.Mutation // its first
}

// check reads all of a file: what is no row would stop this node once a compaction merges it.
func (in *Ingest) check(file []byte) (c checkedFile, err error) {
	if c.table, err = sortedTable(file); err != nil {
		return c, err
	}
	var steps sched.Steps
	defer steps.End()
	err = eachOperand(c.table, inSlices(in.ctx, &steps, func(key, value []byte) error {
		n := keys.Split(key)
		if n == len(key) || bytes.Compare(key, in.lower) < 0 || bytes.Compare(key, in.upper) >= 0 || bytes.Compare(key, c.last) <= 0 {
			return fmt.Errorf("the key %v is out of range or order", keys.Formatter(key))
		}
		if c.first == nil {
			c.first = bytes.Clone(key)
		}
		c.last, c.bytes = append(c.last[:0], key...), c.bytes+len(key)+len(value)
		if key[n] == keys.MarkerRow && in.e.Series.Has(in.id) {
			return checkSortedPoints(value)
		}
		if key[n] == keys.MarkerRow {
			return row.View(value).Check()
		}
		if key[n] != keys.MarkerHeader || n+1 != len(key) {
			return keys.UnknownMarker(key)
		}
		if c.header == nil {
			c.header = new(operandMutation(key, value))
		}
		_, err := row.DecodeHeader(value)
		return err
	}))
	return c, err
}

// operandMutation is the write of a copy of one operand.
func operandMutation(key, value []byte) row.Mutation {
	token, partition, n := keys.Parse(nil, key)
	m := row.Mutation{Storage: keys.TableOf(key), Token: token, Key: partition}
	if key[n] == keys.MarkerHeader {
		m.Header = bytes.Clone(value)
	} else {
		m.Rows = []row.Entry{{Clustering: bytes.Clone(key[n+1:]), Fragment: bytes.Clone(value)}}
	}
	return m
}

// applyTable writes the rows of a checked file.
func (in *Ingest) applyTable(table []byte) error {
	var parts []row.Mutation
	var steps sched.Steps
	defer steps.End()
	size, most := 0, in.e.bulkWriteBytes()
	apply := func() error {
		steps.End()
		sched.From(in.ctx).Disk(in.ctx, size)
		full := parts
		parts, size = parts[:0], 0
		return in.e.ApplyParts(full)
	}
	err := eachOperand(table, inSlices(in.ctx, &steps, func(key, value []byte) error {
		m := operandMutation(key, value)
		parts = m.Split(parts)
		if size += len(key) + len(value); size < most {
			return nil
		}
		return apply()
	}))
	if err != nil {
		return err
	}
	return apply()
}

// stage puts an sstable into the store's directory, synced.
func (in *Ingest) stage(table []byte) error {
	e := in.e
	e.Pace.Await(len(table))
	path := e.FS.PathJoin(e.Dir, fmt.Sprintf("%s%x-%d", StagedPrefix, sha256.Sum224(in.lower), len(in.staged)))
	f, err := e.FS.Create(path, vfs.WriteCategoryUnspecified) // a file of this name is unlinked, not written over: it may be the store's by now
	if err != nil {
		return e.Verdict(err)
	}
	e.Space.Wrote(len(table))
	if err = writeInPieces(in.ctx, f, table); err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return e.Verdict(errors.Join(err, e.FS.Remove(path)))
	}
	in.staged = append(in.staged, path)
	return e.Verdict(nil)
}

// errIndexed says that staged files can't be ingested any more.
var errIndexed = errors.New("an index was created on the table in the meantime")

// errFlushFirst says that Pebble can't queue more files behind its memtables. It would wait for their flush, and so would
// all writers.
var errFlushFirst = errors.New("too many memtables wait for their flush")

// maxFlushesFirst bounds how often a Commit gives way to writers that fill the queue again.
const maxFlushesFirst = 4

// Commit returns once all that was added is visible and survives a power loss.
func (in *Ingest) Commit() error {
	e := in.e
	defer in.Discard()
	if err := e.Enter(); err != nil {
		return err
	}
	defer e.Leave()
	files := &stagedFiles{e: e, id: in.id, tokens: in.tokens, groups: [][]string{in.staged}, admit: func(t *core.Table) error {
		if !takesFiles(t) {
			return errIndexed
		}
		return nil
	}}
	err := files.commit(in.ctx)
	if errors.Is(err, errIndexed) {
		return cmp.Or(e.Verdict(in.applyStaged()), e.Sync())
	}
	return err
}

// stagedFiles is SSTables of one table and its indexes that become part of the store together.
type stagedFiles struct {
	e      Transfers
	id     row.StorageID
	tokens vnodes.Range
	groups [][]string // they are ingested in turn; the files of one don't overlap, and the last has the rows
	// admit may refuse them. It runs with all stripes and order held, once the earlier writes have been counted.
	admit func(*core.Table) error
}

// commit returns once the files are visible and survive a power loss. REQUIRES: the engine has been entered.
func (f *stagedFiles) commit(ctx context.Context) error {
	e := f.e
	if len(f.groups[len(f.groups)-1]) == 0 {
		return e.Sync()
	}
	t, err := e.Tables.Load().Find(f.id)
	if err != nil {
		return err
	}
	// Files are durable by the manifest. The log's word of headers has to be so before.
	if err := cmp.Or(e.Statistics.Withdraw(t), e.Sync()); err != nil {
		return err
	}
	defer e.Seals.BeginReplacing(t, f.tokens)()
	err = f.ingest(false)
	for flushes := 1; errors.Is(err, errFlushFirst); flushes++ {
		if err := e.Flush(ctx); err != nil {
			return err
		}
		err = f.ingest(flushes == maxFlushesFirst)
	}
	if err != nil {
		return e.Verdict(err)
	}
	return e.Sync()
}

// applyStaged writes the rows of the staged files.
func (in *Ingest) applyStaged() error {
	for _, path := range in.staged {
		table, err := storefile.ReadWhole(in.e.FS, path)
		if err == nil {
			err = in.applyTable(table)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// ingest makes files part of the store while nobody else changes a key.
func (f *stagedFiles) ingest(mayAwaitFlush bool) error {
	e := f.e
	defer e.LockForFiles()()
	e.Order.Lock()   // Writes that have left their stripes are counted once this is taken.
	e.Order.Unlock() //nolint:staticcheck // nothing is done under it
	e.Order.RLock()  // the build of an index that comes from here on waits, and finds these rows
	defer e.Order.RUnlock()
	t, err := e.Tables.Load().Find(f.id)
	if err != nil {
		return err
	}
	if !mayAwaitFlush && e.DB.Metrics().MemTable.Count >= core.StopWritesMemTables {
		return errFlushFirst
	}
	if err := f.admit(t); err != nil {
		return err
	}
	if r := t.Run.Load(); r != nil {
		r.Wrote(r.From)
	}
	// A compaction may merge the files before they are published, and hide what they were merged with (doubt/published.go). None merges across a snapshot.
	before := e.DB.NewSnapshot()
	defer e.Pace.Changed()
	for i := 0; i < len(f.groups) && err == nil; i++ {
		err = e.DB.Ingest(context.Background(), f.groups[i])
	}
	return errors.Join(err, before.Close())
}

// Discard gives up what is staged.
func (in *Ingest) Discard() {
	for _, path := range in.staged {
		_ = in.e.FS.Remove(path) // gone if it was ingested; else DiscardStaged tries again
	}
	in.staged, in.last = nil, nil
}

// DiscardStaged deletes the files that an earlier process staged. REQUIRES: no Ingest is under way.
func (e Transfers) DiscardStaged() error {
	names, err := e.FS.List(e.Dir)
	for _, name := range names {
		if strings.HasPrefix(name, StagedPrefix) {
			err = errors.Join(err, e.FS.Remove(e.FS.PathJoin(e.Dir, name)))
		}
	}
	return err
}

// writeInPieces writes a large file under the scheduler.
func writeInPieces(ctx context.Context, f vfs.File, p []byte) (err error) {
	task := sched.Begin(ctx)
	defer task.End()
	for n := 0; n < len(p) && err == nil; {
		piece := p[n:min(n+storefile.TableWriteBytes, len(p))]
		n += len(piece)
		task.Disk(len(piece))
		task.Checkpoint()
		if _, err = f.Write(piece); err == nil && sched.From(ctx).Scheduler().SyncsAwaited() {
			task.Wait(func() { _, err = f.SyncTo(int64(n)) })
		}
	}
	return err
}

// inSlices returns a function that calls each, and counts that as steps. It fails once ctx has ended.
func inSlices(ctx context.Context, steps *sched.Steps, each func(key, value []byte) error) func(key, value []byte) error {
	return func(key, value []byte) error {
		if err := steps.Add(ctx, 1+len(value)/core.StepBytes); err != nil {
			return err
		}
		return each(key, value)
	}
}
