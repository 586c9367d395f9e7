// Package storage keeps one node's rows in Pebble: it has the tables, the write path and the read path, and calls the
// parts in the packages under it. Start reading at Engine.
package storage

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/hardware"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/base/sorter"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/direct"
	"github.com/nodedb/nodedb/vnodes/storage/stall"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
	"github.com/nodedb/nodedb/vnodes/storage/vectors"
	"github.com/nodedb/nodedb/vnodes/storage/witness"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// Sentinel errors; operations wrap them with what they did. Package storeapi has those that reach a coordinator.
var (
	ErrLocked   = errors.New("storage: data directory is in use by another process")
	ErrTooNew   = errors.New("storage: data directory was written by a newer nodedb")
	ErrFailStop = errors.New("storage: stopped after a failed write or sync")
)

// SyncMode says when a write is acknowledged.
type SyncMode uint8

const (
	// SyncBatch acknowledges after fsync (group commit). The default.
	SyncBatch SyncMode = iota
	// SyncPeriodic acknowledges once the operating system has the write, and syncs every SyncPeriod: the end of the process takes nothing that was acknowledged, a power
	// loss up to a period of it.
	SyncPeriodic
)

// DefaultSyncPeriod is Cassandra's commitlog_sync_period.
const DefaultSyncPeriod = 10 * time.Second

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
	// SalvageDir is where a cut keeps the files of its spans, as hard links (salvage.go); "": they are not kept.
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
	shrink         int64 // for tests: divides the sizes of memtables, files and levels
	blobDepth      int   // for tests: replaces maxBlobDepth

	scrubbing bool
	rescue    *rescue // nil outside of Rescue
	// DiskFloor is the free space in bytes below which writes are refused; 0: four memtables, at least 256 MiB.
	DiskFloor uint64
}

// Engine is one node's store. Safe for concurrent use.
//
// Invariants:
//  1. done(nil) is called only after the write is visible and a sync that covers it succeeded; in SyncPeriodic that is a write to the log's file.
//  2. A write reads nothing: rows and headers are merge operands, and the merger makes rows of them when somebody reads or compacts.
//     The exceptions are chunks and sorted indexes (WriteReads). They read before they take a lock that other partitions need.
//  3. Whoever rewrites content under a key holds the key's stripe exclusively until its write is visible; plain writers hold it shared
//     until theirs is. The read comes before the lock: writers leave a copy of what they write meanwhile (watch.go), or they say what
//     they wrote, and that is spared (run.go). A writer that makes a new row a Set claims only that key (claims.go).
//  4. After the first failed sync or vital write nothing reaches the disk any more and nothing is acknowledged (guardfs.go).
//  5. A read shows only what is durable, as the mode has it: what a crash could take back, it waits for (indoubt.go).
//  6. What the row cache gives is what a read would give, without what is not synced yet; a write is in it before the write is acknowledged, and before
//     any read that saw it returns (rowfollow.go).
//  7. Who changes content under a key counts that in inDoubt's words while Pebble has the batch: else a flush could hide it from readers (published.go).
//
// A write takes this way: admit (tables, limits, space) -> one Pebble batch -> its turn where compactions are behind (pace.go) -> stripes shared -> order shared -> ApplyNoSyncWait,
// visible -> stripes free -> the sync queue, bounded by maxInFlight -> order free; and the one sync waiter, in the
// queue's order -> the row cache follows -> out of doubt -> done. Stripes are taken before order, never while it is held.
//
// Rejected: a goroutine per write that waits for its sync (2 to 3 times the CPU), batching by timer (the group commit
// of Pebble's log writer batches by itself while a sync is under way), and Sets after a read (a read before each
// write).
type Engine struct {
	engineCore
	lock  *pebble.Lock
	cache *pebble.Cache

	sweeps atomic.Int32 // under way: only then do writers look for runs (run.go)
	slow   stall.Detector
	rows   *rowCache // nil: none

	// The parts, each with its own state and goroutines (core.go).
	Indexes     Indexes
	Integrity   Integrity
	Tablespaces Tablespaces
	Statistics  Statistics
	Vectors     *vectors.Searcher
	seals       seals
	series      seriesTables
	blobs       blobs
	compression compression
	syncer      syncer
	collapser   collapser
	ramp        memTableRamp
	compactor   compactor
	dropper     dropper

	cacheRoom cacheRoom

	mu engineState
}

// engineState is what the engine changes under Engine.mu.
type engineState struct {
	sync.Mutex
	headers  map[row.StorageID]bool         // which tables have a header entry in the engine's own space
	rowSizes map[row.StorageID]*sizeBuckets // of the tables that had large rows when the engine opened
}

// Open opens or creates the store and locks the directory.
func Open(o Options) (*Engine, error) {
	o = o.withDefaults()
	jobs := o.Jobs.Child()
	e := &Engine{
		engineCore: engineCore{
			dir: o.Dir, logger: o.Logger, fatal: o.Fatal, mode: o.Sync, temporary: o.Temporary,
			drained: make(chan struct{}), jobs: jobs, stop: jobs.Context().Done(),
		},
	}
	e.active.Store(1)
	e.slow.Start(o.Logger)
	e.memTable, e.shares = o.memTable, o.shares
	e.rows, e.headers.limit = newRowCache(o.RowBytes), min(maxHeaderCacheBytes, o.shares.HeaderCache)
	e.tables.Store(&tableSet{})
	e.snapshots.taken = map[*Snapshot]time.Time{}
	e.doubt.wake = make(chan struct{}, 1)
	e.pace.look = make(chan struct{}, 1)
	e.suspects = suspects{heal: o.Heal, added: make(chan struct{}, 1), files: map[uint64]bool{}}
	core := &e.engineCore
	e.copied.core, e.copied.writing = core, make(storefile.IOLock, 1)
	e.syncer = syncer{part: part{engineCore: core}, rows: e.rows, sets: &e.blobs.sets, syncing: make(chan pendingSync, maxInFlight)}
	e.collapser.init(core)
	e.ramp = memTableRamp{part: part{engineCore: core}, rotated: make(chan struct{}, 1)}
	e.dropper = dropper{
		part: part{engineCore: core}, mu: &e.mu, seals: &e.seals, indexes: &e.Indexes, series: &e.series,
		drop: make(chan struct{}, 1), flushed: make(chan struct{}, 1),
	}
	e.Vectors = vectors.New(vectors.Options{
		Store: vectorStore{partStore{e}}, Logger: o.Logger, CacheBytes: o.shares.VectorCache,
		PageRows: buildRows, MaxStale: maxStaleEntries, RetryAfter: buildRetry,
	})
	e.Indexes.init(core, e, e.Vectors, e.Sync)
	e.seals.init(core)
	e.Statistics = Statistics{part: part{engineCore: core}, seals: &e.seals}
	e.series.init(e, o.HeadBytes)
	e.blobs.init(core, &o, e.compression.touch, &e.compactor)
	e.compactor.init(core, e.Flush)
	e.Integrity.init(core, e, &e.series, &e.blobs, &e.seals, &o)
	e.Tablespaces.init(core, e.compression.touch, e.FileBytes)
	e.compression.init(core, &e.series, &e.blobs)
	e.counts.stalls = o.Metrics.Counter("nodedb_storage_write_stalls_total", "Times that writes were stopped until a flush or compaction finished.")
	if err := e.open(&o); err != nil {
		return nil, err
	}
	e.space.start(e, &o)
	e.showCounts(o.Metrics)
	e.rows.show(o.Metrics)
	e.showPebble(o.Metrics)
	e.Vectors.Show(o.Metrics)
	e.seals.merger.show(o.Metrics)
	e.series.Show(o.Metrics)
	e.Tablespaces.show(o.Metrics)
	e.startJobs(&o)
	return e, nil
}

// startJobs starts the goroutines of all parts.
func (e *Engine) startJobs(o *Options) {
	jobs := e.jobs
	if !o.Still && !o.scrubbing {
		e.Tablespaces.start()
	}
	jobs.Go(e.syncer.waitForSyncs)
	jobs.Go(e.syncer.settleDoubts)
	if !o.Still {
		jobs.Start(background.Job{Name: "table_drop", Wake: e.dropper.drop, Step: e.dropper.dropTables})
	}
	e.compression.start()
	e.Indexes.start(o.Still || o.scrubbing)
	jobs.Start(e.Vectors.Builder())
	e.collapser.start()
	jobs.Go(e.ramp.run)
	jobs.Go(e.watchPace)
	e.seals.start()
	if !o.Still && !o.scrubbing {
		e.series.Start()
		e.blobs.start(e.direct)
		jobs.Start(background.Job{Name: "table_drop_compaction", Wake: e.dropper.flushed, Step: e.dropper.compactDropped})
	}
	e.pace.changed() // an earlier process may have left a deep L0
	if o.Sync == SyncPeriodic {
		jobs.Go(func() { e.syncer.syncPeriodically(o.SyncPeriod) })
	}
}

// open prepares the directory and opens Pebble in it.
func (e *Engine) open(o *Options) (err error) {
	fs := &guardFS{FS: o.FS, e: e}
	e.fs, fs.witness = fs, fs.openWitness()
	if err := direct.CheckPebble(); err != nil {
		return err
	}
	if err := disk.MakeDir(fs, o.Dir); err != nil {
		return err
	}
	if e.lock, err = pebble.LockDirectory(o.Dir, fs); err != nil {
		return lockError(o.Dir, err)
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, e.copied.close(), e.fs.witness.Close(), e.lock.Close())
		}
	}()
	e.cache = e.cacheRoom.newCache(o.CacheBytes, o.memTable)
	defer e.cache.Unref()
	options := e.pebbleOptions(o, fs)
	values, err := inspect(o, options)
	if err != nil {
		return err
	}
	fs.witness.Resume(values)
	fs.copyManifest, e.copied.sequence = o.CopyManifest, values[witness.Entries]
	e.format.Store(int32(values[witness.Format]))
	if err = e.placement.open(o); err != nil {
		return err
	}
	if err = e.blobs.checkExist(o); err != nil {
		return err
	}
	kept := sealsWereKept(fs, o.Dir)
	e.direct = direct.New(options, o.CacheBytes, fs.openSharedBlob)
	defer e.direct.Blobs.Close() // in case the store doesn't open
	if e.db, err = pebble.Open(o.Dir, options); err != nil {
		if f := e.failed.Load(); f != nil {
			return fmt.Errorf("storage: open %s: %w", o.Dir, *f)
		}
		return openError(o, err)
	}
	fs.opened.Store(true)
	fs.witness.Sync()
	e.direct.Attach(e.db)
	if f := e.failed.Load(); f != nil {
		return errors.Join(fmt.Errorf("storage: open %s: %w", o.Dir, *f), e.db.Close())
	}
	if o.rescue != nil && !o.rescue.restored {
		e.seals.off = true
		return nil
	}
	err = errors.Join(e.loadHeaderFlags(), e.loadRowSizes(), e.Statistics.load(o, kept),
		e.seals.load(o, kept), e.series.load(o), e.Integrity.loadLoss(o), e.copied.resume())
	if err != nil {
		return errors.Join(err, e.db.Close())
	}
	if len(e.Statistics.loaded) > 0 {
		e.seals.recordKeeper()
	}
	return nil
}

// lockError tells a directory in use from one that can't be written.
func lockError(dir string, err error) error {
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
func (e *Engine) Close() error {
	if e.closing.Swap(true) {
		return storeapi.ErrClosed
	}
	e.leave()
	<-e.drained
	close(e.syncer.syncing)
	e.jobs.Stop()
	e.jobs.Wait()
	e.seals.seal(e.seals.unsealed())
	e.snapshots.Lock()
	open := e.snapshots.taken
	e.snapshots.taken = nil
	e.snapshots.Unlock()
	errs := []error{e.Indexes.close()}
	for s := range open {
		errs = append(errs, s.snap.Close())
	}
	flushed := false
	if e.failed.Load() == nil {
		err := errors.Join(e.Statistics.saveAll(), e.db.LogData(nil, pebble.Sync))
		if err == nil {
			flushed, err = e.flushAtClose()
		}
		errs = append(errs, err)
	}
	errs = append(errs, e.db.Close())
	e.direct.Blobs.Close()
	if flushed && errors.Join(errs...) == nil {
		errs = append(errs, e.removeLogs())
	}
	errs = append(errs, e.copied.close(), e.fs.witness.Close(), e.lock.Close())
	if f := e.failed.Load(); f != nil {
		return *f
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("storage: close %s: %w", e.dir, err)
	}
	return nil
}

// closeFlush bounds the flush at the end.
const closeFlush = 5 * time.Second

// flushAtClose leaves nothing of the log to replay at the next start, and sstables, whose checksums cover all of their
// bytes, rather than a log. It is a courtesy: what it does not get done lies in the log, synced. It reports whether all got done.
//
// REQUIRES: nothing is written any more.
func (e *Engine) flushAtClose() (all bool, err error) {
	if e.space.full.Load() {
		return false, nil
	}
	flushed, err := e.db.AsyncFlush()
	if err != nil {
		return false, err
	}
	timeout := time.NewTimer(closeFlush)
	defer timeout.Stop()
	select {
	case <-flushed:
		return true, nil
	case <-timeout.C:
		e.logger.Warn("storage: closing before the last flush ended; the next start replays the log", "dir", e.dir)
		return false, nil
	}
}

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
