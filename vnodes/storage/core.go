package storage

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"

	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/hardware"
	"github.com/nodedb/nodedb/vnodes/base/sorter"
	"github.com/nodedb/nodedb/vnodes/storage/deadrun"
	"github.com/nodedb/nodedb/vnodes/storage/direct"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// engineCore is what the engine shares with its parts: Pebble, the tables, the locks that order writes, admission, and
// the state of closing and failure. Its methods call no part, and not the Engine. Engine lists the invariants.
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

	tables    atomic.Pointer[tableSet]
	hot       hotKeys
	headers   headerCache
	space     spaceGuard
	doubt     inDoubt
	pace      pace
	flushing  flushState
	manual    manualCompactions
	memTable  int64 // bytes of one
	shares    hardware.Shares
	placement placement
	log       atomic.Pointer[logState] // the newest log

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
	stripe := &e.hot.stripes[0] // any: a drop takes all
	stripe.RLock()
	defer stripe.RUnlock()
	if gone.Load() {
		return storeapi.ErrDropped
	}
	defer e.dead.BeginBatch(batch).End()
	e.doubt.all.Add(1)
	err := e.db.Apply(batch, pebble.NoSync)
	e.doubt.all.Add(doubtAge - 1)
	return e.verdict(err)
}

func (e *engineCore) blobPath(number uint64) string {
	return e.fs.PathJoin(e.dir, storefile.BlobName(number))
}

// part is embedded in each struct that implements one feature of the engine. Such a struct has no *Engine: whatever it
// needs beyond the core is an argument of its init.
//
// Open calls init before Pebble opens, and start afterwards. start gives the part's jobs to the runner.
type part struct{ *engineCore }

// pageReader is the engine's read path, as indexes use it.
type pageReader interface {
	readWhole(ctx context.Context, from source, t *table, spec *storeapi.ReadSpec, buf []byte) ([]byte, *matcher, error)
}

// partStore has what the Store interfaces of the parts in other packages have in common.
type partStore struct{ e *Engine }

func (s partStore) Enter() error                         { return s.e.enter() }
func (s partStore) Leave()                               { s.e.leave() }
func (s partStore) Closing() bool                        { return s.e.closing.Load() }
func (s partStore) UnlessEnding(err error) error         { return s.e.unlessEnding(err) }
func (s partStore) ReadError(op string, err error) error { return s.e.readError(op, err) }
func (s partStore) DB() *pebble.DB                       { return s.e.db }
func (s partStore) Rewrite(b *pebble.Batch) error        { return s.e.rewrite(b) }
