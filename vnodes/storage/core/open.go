package core

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/hardware"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/base/sorter"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/disk/tablespace"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/direct"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/lostspan"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
	"github.com/nodedb/nodedb/vnodes/storage/vectors"
	"github.com/nodedb/nodedb/vnodes/storage/witness"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// Options of Open.
type Options struct {
	FS         disk.FS // disk.Real() by default
	Dir        string
	Sync       SyncMode
	SyncPeriod time.Duration // default 10 s, as Cassandra's commitlog_sync_period
	CacheBytes int64         // block cache; 0: the machine's share
	RowBytes   int64         // row cache; 0: the machine's share; less than 1 MiB: none
	HeadBytes  int64         // heads of series tables; 0: the machine's share
	OpenTables int           // sstables kept open; default 1,000. Pebble keeps 64 at least
	Logger     *slog.Logger
	// Fatal is called once, from any goroutine, when the engine can't go on (corruption, failed fsync): the process
	// must stop. It names the file.
	Fatal func(error)

	// Machine decides the sizes that are not set here. Its zero fields are those of the local machine.
	Machine hardware.Machine
	shares  hardware.Shares

	// Siblings names files and folders beside Dir that are written only once the store exists. After that, a missing
	// store is ErrCorrupt.
	Siblings []string

	// Heal keeps the engine running when an SSTable or a blob file of rows is damaged. The caller must then watch
	// Suspected, and cut the damage out or stop.
	Heal bool
	// SalvageDir is where a cut keeps the files of its spans, as hard links (integrity/salvage.go); "": they are not kept.
	SalvageDir string
	// CopyManifest writes each manifest twice, for Rescue. A store that has such a copy maintains it in any case.
	CopyManifest bool

	// Room is called when a disk that was too full for writes has room again; nil: nobody is told.
	Room func()
	// ClassOf classifies a write to a full disk; nil: the function ClassOf.
	ClassOf func(*row.Mutation) storeapi.WriteClass

	// Temporary creates the files in which index entries are sorted; nil: they are sorted in parts that fit into memory.
	Temporary func() (sorter.File, error)

	// Jobs is the node's runner, which lists the engine's jobs; nil: they are listed nowhere.
	Jobs *background.Runner

	Metrics  *metrics.Registry // nil: metrics are shown nowhere
	memTable int64             // bytes of one
	// Still has no file compacted: the store is only read, once.
	Still bool

	// EagerBlobBytes is for tests: all ordinary tables keep rows of that size in blob files, once AllowRowBlobs is called.
	EagerBlobBytes int
	Shrink         int64 // for tests: divides the sizes of memtables, files and levels
	BlobDepth      int   // for tests: replaces maxBlobDepth

	Scrubbing bool
	Unloaded  bool // the system entries may be unreadable, so nothing is loaded from them
	// DiskFloor is the free space in bytes below which writes are refused; 0: four memtables, at least 256 MiB.
	DiskFloor uint64
}

// New returns a store that is not open yet, and completes its options. Set its Hooks, and call Open and Start.
func New(o *Options) *Store {
	*o = o.WithDefaults()
	jobs := o.Jobs.Child()
	e := &Store{
		storeState: storeState{
			Dir: o.Dir, Logger: o.Logger, fatal: o.Fatal, Mode: o.Sync, temporary: o.Temporary, classOf: o.ClassOf,
			drained: make(chan struct{}), Jobs: jobs, Stopping: jobs.Context().Done(),
		},
	}
	e.Active.Store(1)
	e.slow.Start(o.Logger)
	e.MemTableSize, e.Shares = o.memTable, o.shares
	e.rows, e.HeaderCache.limit = newRowCache(o.RowBytes), min(maxHeaderCacheBytes, o.shares.HeaderCache)
	e.Tables.Store(&TableSet{})
	e.loss.Store(&lostspan.Loss{})
	e.snapshots.taken = map[*Snapshot]time.Time{}
	e.Doubt.Wake = make(chan struct{}, 1)
	e.Pace.look = make(chan struct{}, 1)
	e.Suspects = suspects{heal: o.Heal, Added: make(chan struct{}, 1), files: map[uint64]bool{}}
	e.Suspects.fs, _ = o.FS.(*tablespace.FS)
	shared := &e.storeState
	e.Copied.core, e.Copied.writing = shared, make(storefile.IOLock, 1)
	e.syncer = syncer{storeState: shared, rows: e.rows, sets: &e.BlobSets, syncing: make(chan pendingSync, maxInFlight)}
	e.collapser.init(shared)
	e.ramp = memTableRamp{storeState: shared, rotated: make(chan struct{}, 1)}
	e.Vectors = vectors.New(vectors.Options{
		Store: vectorStore{pieceStore{e}}, Logger: o.Logger, CacheBytes: o.shares.VectorCache,
		PageRows: BuildRows, MaxStale: MaxStaleEntries, RetryAfter: BuildRetry,
	})
	e.Seals.init(shared)
	e.Statistics = Statistics{storeState: shared, seals: &e.Seals}
	e.Series.init(e, o.HeadBytes)
	e.BlobSets.init(shared, o.EagerBlobBytes)
	e.Compactor = compactor{storeState: shared, Turn: make(chan struct{}, 1)}
	e.Counts.stalls = o.Metrics.Counter("nodedb_storage_write_stalls_total", "Times that writes were stopped until a flush or compaction finished.")
	return e
}

// Start shows the store's metrics, and starts its goroutines.
func (e *Store) Start(o *Options) {
	if e.Space.Start(o.FS, o.Dir, o.Floor()); e.Space.Watched {
		if err := e.Space.Admit(); err != nil {
			e.Logger.Warn("storage: the disk is nearly full", "why", err)
		}
		e.Jobs.Go(func() { e.watchSpace(o.Room) })
	}
	e.showCounts(o.Metrics)
	e.rows.show(o.Metrics)
	e.Vectors.Show(o.Metrics)
	e.Seals.merger.show(o.Metrics)
	e.Series.Show(o.Metrics)
	jobs := e.Jobs
	jobs.Go(e.syncer.waitForSyncs)
	jobs.Go(e.syncer.settleDoubts)
	jobs.Start(e.Vectors.Builder())
	e.collapser.start()
	jobs.Go(e.ramp.run)
	jobs.Go(e.watchPace)
	e.Seals.start()
	if !o.Still && !o.Scrubbing {
		e.Series.Start()
		e.BlobSets.start()
	}
	e.Pace.Changed() // an earlier process may have left a deep L0
	if o.Sync == SyncPeriodic {
		jobs.Go(func() { e.syncer.syncPeriodically(o.SyncPeriod) })
	}
}

// Open prepares the directory and opens Pebble in it.
func (e *Store) Open(o *Options) (err error) {
	fs := &guardFS{FS: o.FS, e: e}
	e.FS, fs.Witness = fs, fs.openWitness()
	if err := direct.CheckPebble(); err != nil {
		return err
	}
	if err := disk.MakeDir(fs, o.Dir); err != nil {
		return err
	}
	if e.lock, err = pebble.LockDirectory(o.Dir, fs); err != nil {
		return LockError(o.Dir, err)
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, e.Copied.close(), e.FS.Witness.Close(), e.lock.Close())
		}
	}()
	e.cache = e.cacheRoom.newCache(o.CacheBytes, o.memTable)
	defer e.cache.Unref()
	options := e.pebbleOptions(o, fs)
	values, err := e.Hooks.Inspect(options)
	if err != nil {
		return err
	}
	fs.Witness.Resume(values)
	fs.copyManifest, e.Copied.sequence = o.CopyManifest, values[witness.Entries]
	e.Format.Store(int32(values[witness.Format]))
	if err = e.Hooks.Tablespaces.Open(o); err != nil {
		return err
	}
	if err = e.checkBlobsExist(o); err != nil {
		return err
	}
	kept := sealsWereKept(fs, o.Dir)
	e.Direct = direct.New(options, o.CacheBytes, fs.openSharedBlob)
	defer e.Direct.Blobs.Close() // in case the store doesn't open
	if e.DB, err = pebble.Open(o.Dir, options); err != nil {
		if f := e.Failed.Load(); f != nil {
			return fmt.Errorf("storage: open %s: %w", o.Dir, *f)
		}
		return openError(o, err)
	}
	fs.opened.Store(true)
	fs.Witness.Sync()
	e.Direct.Attach(e.DB)
	if f := e.Failed.Load(); f != nil {
		return errors.Join(fmt.Errorf("storage: open %s: %w", o.Dir, *f), e.DB.Close())
	}
	if o.Unloaded {
		e.Seals.off = true
		return nil
	}
	err = errors.Join(e.loadHeaderFlags(), e.loadRowSizes(), e.Statistics.load(o, kept),
		e.Seals.load(o, kept), e.Series.load(o), e.loadLoss(o), e.Copied.resume())
	if err != nil {
		return errors.Join(err, e.DB.Close())
	}
	if len(e.Statistics.loaded) > 0 {
		e.Seals.recordKeeper()
	}
	return nil
}

// LockError tells a directory in use from one that can't be written.
func LockError(dir string, err error) error {
	if path := (*os.PathError)(nil); errors.As(err, &path) {
		return fmt.Errorf("storage: lock %s: %w", dir, err)
	}
	return fmt.Errorf("%w: %s: %w; stop the other process or choose another --data", ErrLocked, dir, err)
}

// openError says what is wrong with the directory.
func openError(o *Options, err error) error {
	if pebble.IsCorruptionError(err) || errors.Is(err, pebble.ErrDBNotPristine) || lacksSSTable(o) {
		return fmt.Errorf("%w: open %s: %w", storeapi.ErrCorrupt, o.Dir, err)
	}
	return fmt.Errorf("storage: open %s: %w", o.Dir, err)
}

// Close syncs and closes. Outstanding Apply calls complete first.
func (e *Store) Close() error {
	if e.Closing.Swap(true) {
		return storeapi.ErrClosed
	}
	e.Leave()
	<-e.drained
	close(e.syncer.syncing)
	e.Jobs.Stop()
	e.Jobs.Wait()
	e.Seals.seal(e.Seals.unsealed())
	e.snapshots.Lock()
	open := e.snapshots.taken
	e.snapshots.taken = nil
	e.snapshots.Unlock()
	errs := []error{e.Hooks.Indexes.Close()}
	for s := range open {
		errs = append(errs, s.snap.Close())
	}
	flushed := false
	if e.Failed.Load() == nil {
		err := errors.Join(e.Statistics.saveAll(), e.DB.LogData(nil, pebble.Sync))
		if err == nil {
			flushed, err = e.flushAtClose()
		}
		errs = append(errs, err)
	}
	errs = append(errs, e.DB.Close())
	e.Direct.Blobs.Close()
	if flushed && errors.Join(errs...) == nil {
		errs = append(errs, e.removeLogs())
	}
	errs = append(errs, e.Copied.close(), e.FS.Witness.Close(), e.lock.Close())
	if f := e.Failed.Load(); f != nil {
		return *f
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("storage: close %s: %w", e.Dir, err)
	}
	return nil
}

// closeFlush bounds the flush at the end.
const closeFlush = 5 * time.Second

// flushAtClose leaves nothing of the log to replay at the next start, and sstables, whose checksums cover all of their
// bytes, rather than a log. It is a courtesy: what it does not get done lies in the log, synced. It reports whether all got done.
//
// REQUIRES: nothing is written any more.
func (e *Store) flushAtClose() (all bool, err error) {
	if e.Space.Full.Load() {
		return false, nil
	}
	flushed, err := e.DB.AsyncFlush()
	if err != nil {
		return false, err
	}
	timeout := time.NewTimer(closeFlush)
	defer timeout.Stop()
	select {
	case <-flushed:
		return true, nil
	case <-timeout.C:
		e.Logger.Warn("storage: closing before the last flush ended; the next start replays the log", "dir", e.Dir)
		return false, nil
	}
}

// ManifestFiles returns the sizes that a locked store's manifest gives its SSTables, and the data files that are missing.
func ManifestFiles(o *Options) (sizes map[string]int64, missing []string, err error) {
	needed, sizes, err := direct.LiveFiles(o.Dir, InspectionOptions(withoutLogs{o.FS}))
	if err != nil {
		return nil, nil, err
	}
	names, err := o.FS.List(o.Dir)
	if err != nil {
		return nil, nil, err
	}
	slices.Sort(names)
	return sizes, slices.DeleteFunc(needed, func(name string) bool {
		_, found := slices.BinarySearch(names, name)
		return found
	}), nil
}

// lacksSSTable reports whether an SSTable is missing or has the wrong size. Pebble does not mark that as corruption.
func lacksSSTable(o *Options) bool {
	if o.Scrubbing || o.Still { // such a store opens without that check
		return false
	}
	sizes, missing, _ := ManifestFiles(o) // the caller has an error to report already
	for name, size := range sizes {
		if info, err := o.FS.Stat(o.FS.PathJoin(o.Dir, name)); err == nil && info.Size() != size {
			return true
		}
	}
	return len(missing) > 0
}

// withoutLogs lets Pebble read the manifest of a locked store, and replay no WAL.
type withoutLogs struct{ vfs.FS }

// List implements vfs.FS.
func (fs withoutLogs) List(dir string) ([]string, error) {
	names, err := fs.FS.List(dir)
	return slices.DeleteFunc(names, func(name string) bool { return strings.HasSuffix(name, ".log") }), err
}

// Lock implements vfs.FS.
func (withoutLogs) Lock(string) (io.Closer, error) { return storefile.BlackHole{}, nil }

// checkBlobsExist refuses a store that lacks a blob file, as Pebble does for SSTables. It runs before Pebble opens the store,
// because that starts compactions, and Pebble 2.1.7 panics if one needs such a file.
func (e *storeState) checkBlobsExist(o *Options) error {
	if o.Scrubbing || !e.HasBlobFormat() {
		return nil
	}
	_, missing, err := ManifestFiles(o)
	if len(missing) > 0 {
		err = fmt.Errorf("%w: %s is missing", pebble.ErrCorruption, missing[0])
	}
	if err != nil {
		return openError(o, err)
	}
	return nil
}

// InspectionOptions make Pebble read a store's manifest, and none of its SSTables.
func InspectionOptions(fs vfs.FS) *pebble.Options {
	silent := &Store{storeState: storeState{Logger: slog.New(slog.DiscardHandler), fatal: func(error) {}}}
	o := &pebble.Options{
		FS: fs, Comparer: keys.Comparer, Merger: keys.Merger, Logger: pebbleLogger{silent},
		ReadOnly: true, DisableConsistencyCheck: true, DisableTableStats: true,
	}
	o.EnsureDefaults()
	return o
}
