package core

import (
	"fmt"
	"log/slog"
	"math"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/base/hardware"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/storage/direct"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/lostspan"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

const (
	memTableBytes = hardware.UsualMemTable
	BloomBits     = 10 // 1% false positives

	// StopWritesMemTables bounds memory: writers wait when so many memtables are unflushed.
	StopWritesMemTables = 4
	// l0StopWrites bounds read amplification: writers wait when L0 is so many levels deep.
	l0StopWrites = 24

	MinCacheBytes = 8 << 20
	// BytesPerSync is how much of an SSTable is written before the disk is told to begin with it.
	BytesPerSync = 1 << 20
	// freeDiskPerMemTable is how many times its size a memtable above memTableBytes requires in free disk space. The
	// disk's reserve grows with the memtables, and has to stay a small part of the disk.
	freeDiskPerMemTable = 256

	// FormatMajorVersion is pinned: raising it is a decision, made with a new FormatVersion. V6 has checksummed
	// footers, and WAL chunks that tell a torn tail from corruption.
	FormatMajorVersion = pebble.FormatTableFormatV6
)

var (
	// A point read loads one block, a scan many: measured in DESIGN.md.
	BlockBytes      = sizes.Vary("core.BlockBytes", 8<<10, 128)
	IndexBlockBytes = sizes.Vary("core.IndexBlockBytes", 128<<10, 128)

	// flushFileBytes is the size of a flush's files, and so of its blob files.
	flushFileBytes = 2 * BaseFileBytes
	// BaseFileBytes is the size of SSTables on the first level below L0. It doubles with each further level.
	BaseFileBytes = sizes.Vary[int64]("core.BaseFileBytes", 4<<20, leastFileBytes)

	// baseLevelBytes is the size of that level.
	baseLevelBytes = sizes.Vary[int64]("core.baseLevelBytes", 64<<20, leastFileBytes)
	// l0CompactFrom is the depth of L0 from which it is compacted.
	l0CompactFrom = sizes.Vary("core.l0CompactFrom", 4, 1)
	// maxMemTableBytes bounds a memtable if a test has lowered it.
	maxMemTableBytes = sizes.Vary[int64]("core.maxMemTableBytes", memTableBytes, 64<<10)

	// ManifestBytes is the size from which Pebble begins a new manifest, once the edits name more files than the store
	// has. A manifest thus follows the size of the store, and not its age. Pebble's default is 128 MiB, which each start
	// would read, and each snapshot and backup would copy.
	ManifestBytes = sizes.Vary[int64]("core.ManifestBytes", 128<<10, 1)
)

func (o Options) WithDefaults() Options {
	if o.FS == nil {
		o.FS = disk.Real()
	}
	if o.SyncPeriod <= 0 {
		o.SyncPeriod = DefaultSyncPeriod
	}
	if o.OpenTables <= 0 {
		o.OpenTables = 1000
	}
	o.setSizes()
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.ClassOf == nil {
		o.ClassOf = storeapi.ClassOf
	}
	if o.Fatal == nil {
		o.Fatal = func(err error) { panic(err) }
	}
	return o
}

// setSizes takes the sizes that nobody set from the machine's shares.
func (o *Options) setSizes() {
	o.shares = o.Machine.OrLocal().Shares()
	if o.CacheBytes <= 0 {
		o.CacheBytes = o.shares.BlockCache
	}
	if o.RowBytes == 0 {
		o.RowBytes = o.shares.RowCache
	}
	if o.HeadBytes <= 0 {
		o.HeadBytes = o.shares.SeriesHeads
	}
	o.memTable = o.shares.MemTable
	if maxMemTableBytes < memTableBytes {
		o.memTable = min(o.memTable, maxMemTableBytes)
	}
	if o.memTable > memTableBytes {
		o.memTable = min(o.memTable, max(memTableBytes, int64(freeSpaceFor(o.FS, o.Dir)/freeDiskPerMemTable)))
	}
	if o.Shrink > 0 {
		o.memTable = memTableBytes / o.Shrink
	}
}

// freeSpaceFor returns the free bytes of the disk on which a directory is or will be created, or 0 if that is unknown.
func freeSpaceFor(fs vfs.FS, dir string) uint64 {
	for {
		if usage, err := fs.GetDiskUsage(dir); err == nil {
			return usage.AvailBytes
		}
		parent := fs.PathDir(dir)
		if parent == dir {
			return 0
		}
		dir = parent
	}
}

// withMemTables scales a size that suits memtables of memTableBytes up to larger ones.
func (o *Options) withMemTables(bytes int64) int64 { return max(bytes, bytes*o.memTable/memTableBytes) }

// MemTableBytes returns the size of the engine's memtables.
func (c *storeState) MemTableBytes() int64 { return c.MemTableSize }

// leastFileBytes bounds how far tests shrink files and levels. With a target of some dozen bytes, compactions stall.
const leastFileBytes = 4 << 10

// pebbleOptions configures Pebble.
func (e *Store) pebbleOptions(o *Options, fs vfs.FS) *pebble.Options {
	shrink := min(max(o.Shrink, 1), min(BaseFileBytes, baseLevelBytes)/leastFileBytes)
	p := &pebble.Options{
		FS:                          fs,
		Lock:                        e.lock,
		Cache:                       e.cache,
		Comparer:                    keys.Comparer,
		Merger:                      keys.Merger,
		FormatMajorVersion:          FormatMajorVersion,
		Logger:                      pebbleLogger{e},
		EventListener:               e.eventListener(),
		MemTableSize:                uint64(o.memTable),
		MemTableStopWritesThreshold: StopWritesMemTables,
		L0CompactionThreshold:       l0CompactFrom,
		L0StopWritesThreshold:       l0StopWrites,
		LBaseMaxBytes:               o.withMemTables(baseLevelBytes) / shrink,
		MaxOpenFiles:                o.OpenTables,
		MaxManifestFileSize:         ManifestBytes,
		BytesPerSync:                BytesPerSync,
		FlushDelayDeleteRange:       FlushDelayDeleteRange,
	}
	for i := range p.Levels {
		p.Levels[i].BlockSize = BlockBytes
		p.Levels[i].IndexBlockSize = IndexBlockBytes
	}
	p.BlockPropertyCollectors = append(p.BlockPropertyCollectors,
		lostspan.NewContentsCollector, direct.MarkHeaders(keys.EndsWithHeaderMarker))
	p.Levels[LastLevel].FilterPolicy = bloom.FilterPolicy(BloomBits)
	e.Hooks.Configure(p)
	p.TargetFileSizes[0], p.TargetFileSizes[1] = flushFileBytes/shrink, BaseFileBytes/shrink
	p.FlushSplitBytes = BaseFileBytes / shrink
	p.Experimental.L0CompactionConcurrency = 4
	if o.Scrubbing || o.Still {
		p.DisableAutomaticCompactions, p.DisableTableStats, p.DisableConsistencyCheck, p.L0StopWritesThreshold = true, true, true, math.MaxInt
	}
	p.EnsureDefaults()
	e.Reading = p.MakeReaderOptions()
	return p
}

// eventListener watches for what must stop the node. Everything else Pebble reports would be noise.
func (e *Store) eventListener() *pebble.EventListener {
	return &pebble.EventListener{
		DataCorruption: func(info pebble.DataCorruptionInfo) {
			_ = e.metDamage(info.Path, info.Details) // Pebble returns its own error
		},
		BackgroundError: func(err error) {
			e.Suspects.retryDue.Store(false) // Pebble's mutex may be held, so asDamage must not pause
			switch {
			case e.asDamage(err) != nil: // Pebble tries again, and succeeds once the damage is cut out
				e.Suspects.retryDue.Store(!direct.Enabled())
			case isCorruption(err):
				e.fail(fmt.Errorf("%w: background work in %s: %w", storeapi.ErrCorrupt, corruptPath(err, e.Dir), err))
			case storefile.IsNoSpace(err):
				e.Hooks.Tablespaces.RanOut()
				e.Space.RanOut()
				if !e.FS.opened.Load() { // Pebble opens only once it has flushed the log
					e.reportNoSpace(err)
				}
			default:
				e.Logger.Error("storage: background work failed and will be retried", "err", err, "dir", e.Dir)
			}
			if direct.InRetriedJob() {
				time.Sleep(retryPause)
			}
		},
		WALCreated: func(pebble.WALCreateInfo) {
			e.ramp.logCreated()
			e.noteUnflushed((*unflushed).memTableBegins)
		},
		FlushBegin: func(pebble.FlushInfo) {
			e.Doubt.FlushBegins()
			e.Flushing.begin()
			e.noteUnflushed((*unflushed).flushBegins)
			e.Hooks.Blobs.Begin(pebble.CompactionInfo{})
		},
		FlushEnd: func(info pebble.FlushInfo) {
			if info.Err == nil {
				e.noteUnflushed((*unflushed).flushSucceeded)
			}
			e.Flushing.Running.Store(false)
			e.Hooks.WroteFiles(true)
			e.Pace.Changed()
		},
		CompactionBegin: func(info pebble.CompactionInfo) {
			e.manual.begin(info)
			e.Hooks.Blobs.Begin(info)
		},
		CompactionEnd: func(info pebble.CompactionInfo) {
			e.manual.end(info)
			e.Hooks.WroteFiles(false)
			e.Pace.Changed()
		},
		BlobFileDeleted: func(info pebble.BlobFileDeleteInfo) { e.Hooks.Blobs.Deleted(uint64(info.FileNum)) },
		WriteStallBegin: func(info pebble.WriteStallBeginInfo) {
			e.Counts.stalls.Inc()
			e.Logger.Debug("storage: writes are stalled", "reason", info.Reason)
		},
	}
}

// pebbleLogger adapts slog to Pebble.
type pebbleLogger struct{ e *Store }

// Infof implements pebble.Logger.
func (pebbleLogger) Infof(string, ...any) {}

// Errorf implements pebble.Logger.
func (l pebbleLogger) Errorf(format string, args ...any) {
	l.e.Logger.Error("storage: " + fmt.Sprintf(format, args...))
}

// Fatalf implements pebble.Logger: Pebble can't go on.
func (l pebbleLogger) Fatalf(format string, args ...any) {
	l.e.fail(fmt.Errorf("%w: %s: %s", ErrFailStop, l.e.Dir, fmt.Sprintf(format, args...)))
}

// LastLevel is Pebble's lowest level.
const LastLevel = 6
