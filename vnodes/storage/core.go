package storage

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"

	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/hardware"
	"github.com/nodedb/nodedb/vnodes/base/sorter"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/deadrun"
	"github.com/nodedb/nodedb/vnodes/storage/direct"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// engineCore is what all structs of a Store share: Pebble, the tables, the locks that order writes, admission, and the
// state of closing and failure. Store lists the invariants.
type engineCore struct {
	db       *pebble.DB
	direct   *direct.Reader
	fs       *guardFS
	dir      string
	logger   *slog.Logger
	fatal    func(error)
	mode     SyncMode
	format   atomic.Int32          // what the format file says
	formatMu sync.Mutex            // held while it is raised
	reading  sstable.ReaderOptions // of files, for scrubs

	failed  atomic.Pointer[error] // why nothing goes on; set once
	closing atomic.Bool
	active  atomic.Int64  // callers inside, plus writes not done yet, plus one for the engine itself
	drained chan struct{} // closed when active reaches 0

	tables   atomic.Pointer[tableSet]
	hot      hotKeys
	headers  headerCache
	space    spaceGuard
	classOf  func(*row.Mutation) storeapi.WriteClass
	noSpace  atomic.Pointer[time.Time] // when the log last said that the store waits for space
	doubt    inDoubt
	pace     pace
	flushing flushState
	manual   manualCompactions
	memTable int64 // bytes of one
	shares   hardware.Shares
	hooks    Hooks
	log      atomic.Pointer[logState] // the newest log

	loss     atomic.Pointer[Loss] // the end of the list of Loss values
	copied   entryCopy
	suspects suspects
	dead     deadrun.Tables

	snapshots openSnapshots

	temporary     func() (sorter.File, error) // see Options.Temporary
	preparedFiles atomic.Uint64               // numbers them

	counts counters
	order  sync.RWMutex // shared from before a write is visible until it is in syncer.syncing

	jobs *background.Runner // owns all goroutines, those of the parts too
	stop <-chan struct{}    // closed when they are to end
}

// raiseFormat stores a new format version, which older releases refuse, unless the store has it or a later one.
func (e *engineCore) raiseFormat(version int) error {
	e.formatMu.Lock()
	defer e.formatMu.Unlock()
	if int(e.format.Load()) >= version {
		return nil
	}
	if err := writeFormat(e.fs, e.dir, version); err != nil {
		return err
	}
	e.fs.witness.RecordFormat(version)
	e.format.Store(int32(version))
	return nil
}

// unlessEnding returns a job's error, or nil if the engine is closing or has failed, which explains any error.
func (e *engineCore) unlessEnding(err error) error {
	if e.closing.Load() || e.failed.Load() != nil {
		return nil
	}
	return err
}

// applyBuilt makes entries visible, unless the index is gone: a drop waits for this, and deletes them too.
func (e *engineCore) applyBuilt(gone *atomic.Bool, batch *pebble.Batch) error {
	defer e.hot.lockAny()()
	if gone.Load() {
		return storeapi.ErrDropped
	}
	defer e.dead.BeginBatch(batch).End()
	e.doubt.beginIndexed()
	err := e.db.Apply(batch, pebble.NoSync)
	e.doubt.endIndexed()
	return e.verdict(err)
}

func (e *engineCore) blobPath(number uint64) string {
	return e.fs.PathJoin(e.dir, storefile.BlobName(number))
}

// partStore has what the Store interfaces of the parts in other packages have in common.
type partStore struct{ e *Store }

func (s partStore) Enter() error                         { return s.e.enter() }
func (s partStore) Leave()                               { s.e.leave() }
func (s partStore) Closing() bool                        { return s.e.closing.Load() }
func (s partStore) UnlessEnding(err error) error         { return s.e.unlessEnding(err) }
func (s partStore) ReadError(op string, err error) error { return s.e.readError(op, err) }
func (s partStore) DB() *pebble.DB                       { return s.e.db }
func (s partStore) Rewrite(b *pebble.Batch) error        { return s.e.rewrite(b) }

// enter keeps the engine open until leave. It gives why it can't.
func (e *engineCore) enter() error {
	if f := e.failed.Load(); f != nil {
		return *f
	}
	if e.closing.Load() {
		return storeapi.ErrClosed
	}
	if !e.hold() {
		return storeapi.ErrClosed
	}
	return nil
}

// hold is enter for the engine's own work, which is done while the engine closes, too; false: there is none any more.
func (e *engineCore) hold() bool {
	for {
		n := e.active.Load()
		if n == 0 {
			return false
		}
		if e.active.CompareAndSwap(n, n+1) {
			return true
		}
	}
}

// leave ends what enter began.
func (e *engineCore) leave() {
	if e.active.Add(-1) == 0 {
		close(e.drained)
	}
}

// fail stops the engine for good; err names the file. The first caller's error counts.
func (e *engineCore) fail(err error) {
	if !e.failed.CompareAndSwap(nil, &err) {
		return
	}
	e.logger.Error("storage: the engine is stopping after an error", "err", err, "dir", e.dir)
	e.fatal(err)
}

// readError turns an error of a read into what callers see; corruption that can't be healed stops the engine.
func (e *engineCore) readError(op string, err error) error {
	if f := e.failed.Load(); f != nil {
		return *f
	}
	if damage := e.asDamage(err); damage != nil {
		return damage
	}
	if !isCorruption(err) {
		return fmt.Errorf("storage: %s: %w", op, err)
	}
	err = fmt.Errorf("%w: %s: %s: %w", storeapi.ErrCorrupt, op, corruptPath(err, e.dir), err)
	e.fail(err)
	return err
}

// isCorruption reports whether stored data is damaged. Pebble marks every error of a compaction's merge as corruption,
// also that it has no descriptor to open a blob file.
func isCorruption(err error) bool {
	return pebble.IsCorruptionError(err) && !storefile.IsNoFile(err) || errors.Is(err, row.ErrCorrupt)
}

// corruptPath names the file a corruption error is about, as far as it is known.
func corruptPath(err error, dir string) string {
	if info := pebble.ExtractDataCorruptionInfo(err); info != nil {
		return info.Path
	}
	return dir
}

// Flush returns once all that was written before is in SSTables.
func (e *engineCore) Flush(ctx context.Context) error {
	if err := e.enter(); err != nil {
		return err
	}
	defer e.leave()
	defer e.flushing.hurry()()
	flushed, err := e.db.AsyncFlush()
	if err != nil {
		return err
	}
	select {
	case <-flushed:
		return e.verdict(nil)
	case <-ctx.Done():
		return fmt.Errorf("storage: flush: %w", ctx.Err())
	}
}

func (e *engineCore) files() ([]pebble.SSTableInfo, error) {
	if err := e.enter(); err != nil {
		return nil, err
	}
	defer e.leave()
	levels, err := e.db.SSTables()
	return slices.Concat(levels...), err
}

// pathOf returns the path of an SSTable's file.
func (e *engineCore) pathOf(f *pebble.SSTableInfo) string {
	return e.fs.PathJoin(e.dir, f.BackingSSTNum.String()+".sst")
}
