package core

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
	"github.com/nodedb/nodedb/vnodes/storage/doubt"
	"github.com/nodedb/nodedb/vnodes/storage/lostspan"
	"github.com/nodedb/nodedb/vnodes/storage/space"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
	"github.com/nodedb/nodedb/vnodes/storage/stripes"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// storeState is what all structs of a Store share: Pebble, the tables, the locks that order writes, admission, and the
// state of closing and failure. Store lists the invariants.
type storeState struct {
	DB       *pebble.DB
	Direct   *direct.Reader
	FS       *guardFS
	Dir      string
	Logger   *slog.Logger
	fatal    func(error)
	Mode     SyncMode
	Format   atomic.Int32          // what the format file says
	formatMu sync.Mutex            // held while it is raised
	Reading  sstable.ReaderOptions // of files, for scrubs

	Failed  atomic.Pointer[error] // why nothing goes on; set once
	Closing atomic.Bool
	Active  atomic.Int64  // callers inside, plus writes not done yet, plus one for the engine itself
	drained chan struct{} // closed when Active reaches 0

	Tables       atomic.Pointer[TableSet]
	Stripes      stripes.Locks
	HeaderCache  headerCache
	Space        space.Guard
	classOf      func(*row.Mutation) storeapi.WriteClass
	noSpace      atomic.Pointer[time.Time] // when the log last said that the store waits for space
	Doubt        doubt.Tracker
	Pace         pace
	Flushing     flushState
	manual       manualCompactions
	MemTableSize int64 // bytes of one
	Shares       hardware.Shares
	Hooks        Hooks
	log          atomic.Pointer[logState] // the newest log

	loss     atomic.Pointer[lostspan.Loss] // the end of the list of Loss values
	Copied   entryCopy
	Suspects suspects
	Dead     deadrun.Tables

	snapshots openSnapshots

	temporary     func() (sorter.File, error) // see Options.Temporary
	PreparedFiles atomic.Uint64               // numbers them

	Counts counters
	Order  sync.RWMutex // shared from before a write is visible until it is in syncer.syncing

	Jobs     *background.Runner // owns all goroutines, those of the parts too
	Stopping <-chan struct{}    // closed when they are to end
}

// raiseFormat stores a new format version, which older releases refuse, unless the store has it or a later one.
func (e *storeState) raiseFormat(version int) error {
	e.formatMu.Lock()
	defer e.formatMu.Unlock()
	if int(e.Format.Load()) >= version {
		return nil
	}
	if err := storefile.WriteFormat(e.FS, e.Dir, version); err != nil {
		return err
	}
	e.FS.Witness.RecordFormat(version)
	e.Format.Store(int32(version))
	return nil
}

// UnlessEnding returns a job's error, or nil if the engine is closing or has failed, which explains any error.
func (e *storeState) UnlessEnding(err error) error {
	if e.Closing.Load() || e.Failed.Load() != nil {
		return nil
	}
	return err
}

// ApplyBuilt makes entries visible, unless the index is gone: a drop waits for this, and deletes them too.
func (e *storeState) ApplyBuilt(gone *atomic.Bool, batch *pebble.Batch) error {
	defer e.Stripes.LockAny()()
	if gone.Load() {
		return storeapi.ErrDropped
	}
	defer e.Dead.BeginBatch(batch).End()
	e.Doubt.BeginIndexed()
	err := e.DB.Apply(batch, pebble.NoSync)
	e.Doubt.EndIndexed()
	return e.Verdict(err)
}

func (e *storeState) BlobPath(number uint64) string {
	return e.FS.PathJoin(e.Dir, storefile.BlobName(number))
}

// pieceStore has what the Store interfaces of seriesstore and vectors have in common.
type pieceStore struct{ e *Store }

func (s pieceStore) Enter() error                         { return s.e.Enter() }
func (s pieceStore) Leave()                               { s.e.Leave() }
func (s pieceStore) Closing() bool                        { return s.e.Closing.Load() }
func (s pieceStore) UnlessEnding(err error) error         { return s.e.UnlessEnding(err) }
func (s pieceStore) ReadError(op string, err error) error { return s.e.ReadError(op, err) }
func (s pieceStore) DB() *pebble.DB                       { return s.e.DB }
func (s pieceStore) Rewrite(b *pebble.Batch) error        { return s.e.Rewrite(b) }

// Enter keeps the engine open until Leave. It gives why it can't.
func (e *storeState) Enter() error {
	if f := e.Failed.Load(); f != nil {
		return *f
	}
	if e.Closing.Load() {
		return storeapi.ErrClosed
	}
	if !e.Hold() {
		return storeapi.ErrClosed
	}
	return nil
}

// Hold is Enter for the engine's own work, which is done while the engine closes, too; false: there is none any more.
func (e *storeState) Hold() bool {
	for {
		n := e.Active.Load()
		if n == 0 {
			return false
		}
		if e.Active.CompareAndSwap(n, n+1) {
			return true
		}
	}
}

// Leave ends what Enter began.
func (e *storeState) Leave() {
	if e.Active.Add(-1) == 0 {
		close(e.drained)
	}
}

// fail stops the engine for good; err names the file. The first caller's error counts.
func (e *storeState) fail(err error) {
	if !e.Failed.CompareAndSwap(nil, &err) {
		return
	}
	e.Logger.Error("storage: the engine is stopping after an error", "err", err, "dir", e.Dir)
	e.fatal(err)
}

// ReadError turns an error of a read into what callers see; corruption that can't be healed stops the engine.
func (e *storeState) ReadError(op string, err error) error {
	if f := e.Failed.Load(); f != nil {
		return *f
	}
	if damage := e.asDamage(err); damage != nil {
		return damage
	}
	if !isCorruption(err) {
		return fmt.Errorf("storage: %s: %w", op, err)
	}
	err = fmt.Errorf("%w: %s: %s: %w", storeapi.ErrCorrupt, op, corruptPath(err, e.Dir), err)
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
func (e *storeState) Flush(ctx context.Context) error {
	if err := e.Enter(); err != nil {
		return err
	}
	defer e.Leave()
	defer e.Flushing.hurry()()
	flushed, err := e.DB.AsyncFlush()
	if err != nil {
		return err
	}
	select {
	case <-flushed:
		return e.Verdict(nil)
	case <-ctx.Done():
		return fmt.Errorf("storage: flush: %w", ctx.Err())
	}
}

func (e *storeState) SSTables() ([]pebble.SSTableInfo, error) {
	if err := e.Enter(); err != nil {
		return nil, err
	}
	defer e.Leave()
	levels, err := e.DB.SSTables()
	return slices.Concat(levels...), err
}

// PathOf returns the path of an SSTable's file.
func (e *storeState) PathOf(f *pebble.SSTableInfo) string {
	return e.FS.PathJoin(e.Dir, f.BackingSSTNum.String()+".sst")
}
