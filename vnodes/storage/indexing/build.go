package indexing

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// A new index is built from the rows that are there, while they are read and written. Until it is ready, who asks by it is answered by a scan.
//
//	set    writers add entries from now on: ChangeTables has shown them the index. Those that had encoded before look again (admitAgain)
//	wait   until writes in flight are visible, by taking order once
//	walk   page after page of the table; the entries of a run of pages are written in their order, and then the place where it ends, so a crash goes on there
//	ready  is the last batch's
//
// Entries are only added, so nobody has to be kept out meanwhile. Unsynced batches do: the log keeps their order, and a crash that takes entries takes the place behind them.

// The engine's own entry of an index:
//
//	| version u8 = 1 | ready u8: 0 or 1 | position, as row.Position writes it; nothing: the beginning, or ready |
const indexVersion = 1

var (
	// buildBytes and BuildRows bound a page of a build, and a batch of its entries. Neither has a checkpoint,
	// so beside requests they have hurriedBuildRows.
	buildBytes       = sizes.Vary("indexing.buildBytes", 64<<10, 64)
	hurriedBuildRows = sizes.Vary("indexing.hurriedBuildRows", 96, 1)
)

// A run ends when its sorter is full. buildRunGrowth also bounds it by a multiple of the rows before it, so a build that
// often fails still makes progress.
const buildRunGrowth = 16

// buildPage is hit before a page is read; an error has the build wait and read its run again.
var buildPage = fault.New("storage/build-page")

// buildIndexes builds one index after the other. It runs whenever ChangeTables asks, and after a failure.
func (si *Indexes) buildIndexes(ctx context.Context, run *background.Run) error {
	if len(si.Tables.Load().Indexes) > 0 {
		si.lookForWalks() // an earlier process may have begun a walk
	}
	var left []*Build
	for _, x := range si.Tables.Load().Indexes { // first those that an earlier process built: they needn't wait for others
		if b := (&Build{Owner: si, X: x}); x.Vector == nil && !x.Ready.Load() && !b.built() {
			left = append(left, b)
		}
	}
	slices.SortFunc(left, func(a, b *Build) int { return cmp.Compare(a.X.ID, b.X.ID) }) // the oldest first
	if len(left) == 0 && si.failing == 0 {
		run.Skip()
	}
	for _, b := range left {
		if err := b.Run(ctx); err != nil {
			if si.failing != b.X.ID {
				si.Logger.Warn("storage: an index build failed and will be retried", "index", b.X.ID, "err", err)
			}
			si.failing = b.X.ID
			run.After(core.BuildRetry)
			return err
		}
	}
	si.failing = 0
	return nil
}

// Run builds an index, or goes on with it, until it is ready or gone, a page fails, or the engine closes.
func (b *Build) Run(ctx context.Context) error {
	si, x := b.Owner, b.X
	si.Order.Lock()   // writes that did not see the index are visible once this is taken
	si.Order.Unlock() //nolint:staticcheck // nothing is done under it
	ctx, task, end := sched.Join(ctx)
	defer end()
	b.ctx, b.task, b.unwritten = ctx, task, si.NewEntrySorter()
	defer b.unwritten.Close()
	for begun := time.Now(); ; {
		background.Progress(ctx, int64(x.Progress.Load()>>32*100>>32), 100, "percent")
		done, err := b.page()
		switch {
		case done:
			si.Logger.Info("storage: an index is ready", "index", x.ID, "table", x.Table, "rows", b.rows, "took", time.Since(begun))
			return nil
		case x.Gone.Load() || ctx.Err() != nil:
			return nil
		case err != nil:
			return si.UnlessEnding(err)
		}
	}
}

// Build is one index being built.
type Build struct {
	Owner *Indexes
	X     *core.Index
	ctx   context.Context // has task
	task  *sched.Task
	begun bool          // after is known
	after *row.Position // where the walk goes on; nil: at the beginning
	rows  int
	buf   []byte
	key   []byte

	entries   pebble.Batch      // of the present page; it is never applied
	unwritten *core.EntrySorter // the entries of the present run
	savedRows int               // those of rows that came before this run
}

// page adds the entries of the next page of rows. done: the index is ready.
func (b *Build) page() (done bool, err error) {
	si := b.Owner
	if err := si.Enter(); err != nil {
		return false, err
	}
	defer si.Leave()
	if !b.begun {
		if done, err = b.resume(); done || err != nil {
			return done, err
		}
	}
	if err = errors.Join(si.Space.Admit(), buildPage.Hit()); err != nil {
		return false, err
	}
	t, err := si.Tables.Load().Find(b.X.Table)
	if err != nil {
		return false, err
	}
	if err = b.read(t); err != nil {
		return false, err
	}
	b.entries.Reset()
	stop, err := b.add(&b.entries)
	endsRun := stop == nil || b.rows-b.savedRows >= buildRunGrowth*b.savedRows
	for r := b.entries.Reader(); len(r) > 0 && err == nil; {
		if _, key, value, _, _ := r.Next(); b.unwritten.AddEntry(key, value) { // This process has encoded the batch.
			endsRun, err = true, b.writeRun(nil)
		}
	}
	state := indexEntry(stop)
	if endsRun && err == nil {
		b.savedRows, err = b.rows, b.writeRun(state)
	}
	if err != nil {
		return false, err
	}
	return b.reached(state)
}

// writeRun writes the sorted entries, and then the state of the build unless that is nil.
func (b *Build) writeRun(state []byte) (err error) {
	batch, room := b.Owner.DB.NewBatch(), b.stepRows()
	defer func() { err = errors.Join(err, batch.Close()) }()
	err = b.unwritten.DrainEntries(func(key, value []byte) (err error) {
		_ = batch.Set(key, value, nil) // fails only for indexed batches
		if int(batch.Count()) >= room || batch.Len() >= buildBytes {
			err, room = b.write(batch), b.stepRows()
		}
		return err
	})
	if err != nil {
		return err
	}
	if state != nil {
		_ = batch.Set(keys.AppendSystem(nil, keys.SpaceEngine, core.IndexName(b.X.ID)), state, nil) // as above
	}
	return b.write(batch)
}

// write applies a batch, and empties it.
func (b *Build) write(batch *pebble.Batch) error {
	si := b.Owner
	if err := cmp.Or(b.ctx.Err(), si.Space.Admit()); err != nil {
		return err
	}
	defer batch.Reset()
	si.Space.Wrote(batch.Len())
	b.task.Wait(func() { si.Pace.Await(batch.Len()) })
	b.task.Checkpoint()
	return si.ApplyBuilt(&b.X.Gone, batch)
}

// stepRows passes a checkpoint, and returns how many rows or entries may come before the next one.
func (b *Build) stepRows() int {
	if b.task.Checkpoint(); b.task.Hurried() {
		return hurriedBuildRows
	}
	return core.BuildRows
}

// read reads the next page of rows.
func (b *Build) read(t *core.Table) (err error) {
	spec := storeapi.ReadSpec{Storage: t.ID, Range: vnodes.Range{Start: vnodes.MinToken, End: vnodes.MaxToken}, After: b.after, ByteLimit: buildBytes}
	spec.WorkLimit = b.stepRows()
	b.buf, _, err = b.Owner.ReadWhole(b.ctx, b.Owner.DB, t, &spec, b.buf)
	b.task.Disk(len(b.buf))
	return err
}

// reached takes how far the build has come. done: to the end.
func (b *Build) reached(entry []byte) (done bool, err error) {
	done, b.after, err = parseIndexEntry(entry)
	if done {
		b.X.Ready.Store(true)
	} else if b.after != nil {
		b.X.Progress.Store(uint64(b.after.Token - vnodes.MinToken))
	}
	return done, err
}

// built reports whether the index is ready, by what the store says of it.
func (b *Build) built() bool {
	done, err := b.resume()
	return done && err == nil
}

// resume finds out how far an earlier process came. done: to the end.
func (b *Build) resume() (done bool, err error) {
	if !b.Owner.Hold() { // or the scan could wait for what nobody does any more
		return false, storeapi.ErrClosed
	}
	defer b.Owner.Leave()
	name := core.IndexName(b.X.ID)
	scan := b.Owner.ScanSpace(keys.SpaceEngine, name, "", func(_ string, value []byte) bool {
		done, err = b.reached(bytes.Clone(value))
		return false
	})
	if err = errors.Join(scan, err); err != nil {
		return false, fmt.Errorf("storage: the entry %x: %w", name, err)
	}
	b.begun = true
	return done, nil
}

// add adds the entries of the page's rows to a batch, and gives where the page ends.
func (b *Build) add(batch *pebble.Batch) (stop *row.Position, err error) {
	var r row.PageReader
	r.Reset(b.buf)
	var prefix []byte
	for {
		event, err := r.Next()
		if err != nil {
			return nil, err
		}
		switch event {
		case row.PagePartition:
			prefix = keys.AppendPrefix(prefix[:0], b.X.Table, r.Token, r.Key)
			if a := b.after; a == nil || !bytes.Equal(a.Key, r.Key) { // else the page before had these statics
				b.key = core.AddEntries(batch, []*core.Index{b.X}, true, b.key, prefix, r.Key, nil, r.Header.Static)
			}
		case row.PageRow:
			b.rows++
			b.key = core.AddEntries(batch, []*core.Index{b.X}, false, b.key, prefix, r.Key, r.Clustering, r.Row)
		case row.PageEnd:
			return r.Stop(), nil
		}
	}
}

// indexEntry encodes how far a build has come; nil: to the end.
func indexEntry(stop *row.Position) []byte {
	if stop == nil {
		return []byte{indexVersion, 1}
	}
	return stop.Append([]byte{indexVersion, 0})
}

// parseIndexEntry reads what indexEntry wrote.
func parseIndexEntry(b []byte) (ready bool, after *row.Position, err error) {
	if len(b) < 2 || b[0] != indexVersion || b[1] > 1 {
		return false, nil, fmt.Errorf("%w: %x is not a valid index state", row.ErrCorrupt, b)
	}
	if len(b) == 2 {
		return b[1] == 1, nil, nil
	}
	p, rest, err := row.DecodePosition(b[2:])
	if err == nil && len(rest) > 0 {
		err = fmt.Errorf("%w: %d extra bytes after the position of an index", row.ErrCorrupt, len(rest))
	}
	return false, &p, err
}
