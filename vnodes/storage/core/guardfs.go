package core

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
	"github.com/nodedb/nodedb/vnodes/storage/wal"
	"github.com/nodedb/nodedb/vnodes/storage/witness"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// Fault points: an error from them is what the disk would have answered.
var (
	walWrite = fault.New("storage/wal-write")
	walSync  = fault.New("storage/wal-sync")
	fileSync = fault.New("storage/file-sync")
	newTable = fault.New("storage/new-table") // a flush or compaction begins an sstable
)

const (
	// noSpaceWait is how long a WAL or manifest write waits for space, or a new file for others to be closed, between two tries.
	noSpaceWait = 100 * time.Millisecond
	// noSpaceTries bounds them (a minute); then the store stops.
	noSpaceTries = 600
)

// guardFS stands between Pebble and the disk. The first failed sync, or failed write of a file Pebble can't do without,
// freezes it: the engine fails, and from then on nothing reaches the disk any more. Pebble itself is told that all went
// well, because on v2.1.7 it panics or deadlocks on WAL errors; the engine refuses everything, and acknowledges
// nothing, from before Pebble is told.
//
// Running out of space is different: Pebble retries flushes and compactions by itself, and WAL and manifest writes wait
// here.
//
// While Pebble opens the store it gets the errors: it gives them back.
type guardFS struct {
	vfs.FS
	e       *Store
	opened  atomic.Bool
	Witness *witness.File

	failures     storefile.BlobFailures
	copyManifest bool // set before Pebble opens the store
}

// openWitness returns the writer of the witness file. Its errors fail the engine.
func (g *guardFS) openWitness() *witness.File {
	dir := g.e.Dir
	syncDir := func() error {
		return g.change("sync the directory of", g.PathJoin(dir, witness.FileName), func() error { return disk.SyncDir(g, dir) })
	}
	return witness.New(g, dir, syncDir, func(err error) { g.e.fail(fmt.Errorf("%w: %w", ErrFailStop, err)) })
}

// release precedes the deletion or reuse of a file.
func (g *guardFS) release(path string) {
	if !g.inCheckpoint(path) {
		g.Witness.Release(path)
	}
}

// frozen reports whether nothing may reach the disk any more.
func (g *guardFS) frozen() bool { return g.e.Failed.Load() != nil }

// vital reports whether Pebble can't go on without this file's writes, or the engine without a witness (package witness)
// or the format that a new table requires.
func vital(g vfs.FS, name string) bool {
	base := g.PathBase(name)
	return strings.HasSuffix(base, ".log") || strings.HasPrefix(base, "MANIFEST-") || strings.HasPrefix(base, "marker.") ||
		strings.HasPrefix(base, witness.FileName) || strings.HasPrefix(base, storefile.FormatFile) ||
		storefile.IsManifestCopy(base) || strings.HasPrefix(base, EntryCopyFile)
}

// file makes a file, and wraps it.
func (g *guardFS) file(name string, open func() (vfs.File, error)) (f vfs.File, err error) {
	if err = g.change("create", name, func() (err error) {
		f, err = open()
		return err
	}); err != nil {
		return nil, err
	}
	if f == nil { // it could not be made, and Pebble must not know
		return storefile.BlackHole{}, nil
	}
	w := &guardFile{File: f, g: g, name: name, vital: vital(g.FS, name)}
	if number, ok := storefile.LogNumber(g.PathBase(name)); ok {
		w.log, w.state = true, &logState{number: number, log: w}
		w.ahead.Begin(f)
		g.e.log.Store(w.state)
	}
	if number, ok := storefile.ManifestNumber(g.PathBase(name)); ok {
		w.state = &logState{number: number}
	}
	return w, nil
}

// change makes or renames a file. For one that Pebble can't do without it waits for space and for free file numbers, and any other error fails the engine and is kept from Pebble.
func (g *guardFS) change(op, name string, do func() error) error {
	if g.frozen() {
		return nil
	}
	err := do()
	if err == nil || !vital(g.FS, name) || !g.opened.Load() {
		return err
	}
	for try := 0; (storefile.IsNoSpace(err) || storefile.IsNoFile(err)) && try < noSpaceTries; try++ {
		if storefile.IsNoSpace(err) {
			g.e.Space.RanOut()
			g.e.reportNoSpace(err)
		} else if try == 0 {
			g.e.Logger.Error("storage: too many files are open; waiting to "+op, "file", name, "err", err)
		}
		time.Sleep(noSpaceWait)
		err = do()
	}
	if err != nil {
		g.e.fail(fmt.Errorf("%w: %s %s: %w", ErrFailStop, op, name, err))
	}
	return nil
}

// Create implements vfs.FS.
func (g *guardFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if g.inCheckpoint(name) {
		return g.createInCheckpoint(name, c)
	}
	if strings.HasPrefix(g.PathBase(name), "marker.") {
		return g.createMarker(name, c)
	}
	if g.manifestCopy(name) != "" {
		return g.createWithCopy(name, c)
	}
	create := func() (vfs.File, error) { return g.FS.Create(name, c) }
	if !storefile.IsData(name) {
		return g.file(name, create)
	}
	if err := newTable.Hit(); err != nil {
		return nil, err
	}
	f, err := g.file(name, func() (vfs.File, error) {
		if f := g.e.Hooks.Tablespaces.Create(name, c); f != nil {
			return f, nil
		}
		return create()
	})
	if err != nil {
		return nil, err
	}
	if c == "pebble-compaction" {
		f = compactionOutput{File: f, owner: &g.e.Compactor}
	}
	return g.e.schedule(storefile.BufferTable(g.failures.Watch(name, f)), c), nil
}

// createMarker makes the empty file whose name says which manifest counts. Pebble v2.1.7 syncs the directory only once the new marker is there and the old one gone:
// on a file system that doesn't keep the order of such changes, a power loss in between leaves a marker without its manifest, or none. So what
// the marker names is made durable before it, and the marker before the old one goes.
func (g *guardFS) createMarker(name string, c vfs.DiskWriteCategory) (f vfs.File, err error) {
	var dir vfs.File
	if err = g.change("open the directory of", name, func() (err error) {
		dir, err = g.OpenDir(g.PathDir(name))
		return err
	}); err != nil {
		return nil, err
	}
	if dir == nil {
		return storefile.BlackHole{}, nil
	}
	defer func() { _ = dir.Close() }()
	if err := dir.Sync(); err != nil {
		return nil, err
	}
	if f, err = g.file(name, func() (vfs.File, error) { return g.FS.Create(name, c) }); err != nil {
		return nil, err
	}
	if err := dir.Sync(); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	if g.Witness.RecordMarker(g.PathBase(name)) && g.opened.Load() { // Open syncs once, at its end
		g.Witness.Sync()
	}
	return f, nil
}

// OpenReadWrite implements vfs.FS.
func (g *guardFS) OpenReadWrite(name string, c vfs.DiskWriteCategory, o ...vfs.OpenOption) (vfs.File, error) {
	return g.file(name, func() (vfs.File, error) { return g.FS.OpenReadWrite(name, c, o...) })
}

// ReuseForWrite implements vfs.FS.
func (g *guardFS) ReuseForWrite(oldname, newname string, c vfs.DiskWriteCategory) (vfs.File, error) {
	g.release(oldname)
	return g.file(newname, func() (vfs.File, error) { return g.FS.ReuseForWrite(oldname, newname, c) })
}

// OpenDir implements vfs.FS: a directory's sync counts like a file's.
func (g *guardFS) OpenDir(name string) (vfs.File, error) {
	f, err := g.FS.OpenDir(name)
	if err != nil {
		return nil, err
	}
	return &guardFile{File: f, g: g, name: name}, nil
}

// Remove implements vfs.FS.
func (g *guardFS) Remove(name string) error {
	g.release(name)
	if g.frozen() {
		return nil
	}
	if number, ok := g.blobNumber(name); ok {
		defer g.e.Direct.Blobs.Deleted(number)
	}
	if second := g.manifestCopy(name); second != "" {
		_ = g.FS.Remove(second) // the next start deletes a copy that stays
	}
	return g.FS.Remove(name)
}

// RemoveAll implements vfs.FS.
func (g *guardFS) RemoveAll(name string) error {
	if g.frozen() {
		return nil
	}
	return g.FS.RemoveAll(name)
}

// Rename implements vfs.FS.
func (g *guardFS) Rename(oldname, newname string) error {
	return g.change("rename to", newname, func() error { return g.FS.Rename(oldname, newname) })
}

// Link implements vfs.FS.
func (g *guardFS) Link(oldname, newname string) error {
	if g.frozen() {
		return nil
	}
	return g.FS.Link(oldname, newname)
}

// Unwrap implements vfs.FS.
func (g *guardFS) Unwrap() vfs.FS { return g.FS }

// guardFile is a file of a guardFS.
type guardFile struct {
	vfs.File
	g     *guardFS
	name  string
	vital bool

	log     bool
	closing sync.Mutex   // of a log
	closed  bool         // under closing
	ahead   wal.Ahead    // of a log
	state   *logState    // of a log or manifest
	written atomic.Int64 // bytes, of a log or manifest
	whole   atomic.Int64 // written, without the first part of a write that waits for space
}

// Write implements vfs.File.
func (f *guardFile) Write(p []byte) (n int, err error) {
	if f.g.frozen() {
		return len(p), nil
	}
	for try := 0; ; try++ {
		var wrote int
		wrote, err = f.write(p[n:])
		n += wrote
		if err == nil || (storefile.IsNoSpace(err) && !f.vital) {
			f.whole.Store(f.written.Load())
			return n, err
		}
		if storefile.IsNoSpace(err) && try < noSpaceTries {
			f.g.e.Space.RanOut()
			f.g.e.reportNoSpace(err)
			time.Sleep(noSpaceWait)
			continue
		}
		f.g.e.fail(fmt.Errorf("%w: write %s: %w", ErrFailStop, f.name, err))
		return len(p), nil
	}
}

func (f *guardFile) write(p []byte) (int, error) {
	if f.log {
		if err := walWrite.Hit(); err != nil {
			return 0, err
		}
		f.ahead.Reach(f.File, f.written.Load()+int64(len(p)))
	}
	call := f.g.e.slow.Begin(&f.name, !f.vital)
	n, err := f.File.Write(p)
	f.g.e.slow.End(call)
	f.written.Add(int64(n))
	return n, err
}

// Preallocate implements vfs.File. Logs are written ahead (wal.Ahead): blocks that Pebble takes for them, as many as a memtable and a tenth have, would lie there unused in
// logs of small memtables, and for as long as those are kept.
func (f *guardFile) Preallocate(offset, length int64) error {
	if f.log || f.g.frozen() {
		return nil
	}
	return f.File.Preallocate(offset, length)
}

// sync answers for all kinds of sync. full: all that was written is durable afterwards.
func (f *guardFile) sync(full bool, do func() error) error {
	if f.g.frozen() {
		return nil
	}
	point, written := fileSync, f.whole.Load()
	if f.log {
		point = walSync
	}
	err := point.Hit()
	if err == nil {
		call := f.g.e.slow.Begin(&f.name, !f.vital)
		err = do()
		if took := f.g.e.slow.End(call); f.log && full && f.g.e.Mode == SyncBatch {
			f.g.e.Jobs.Scheduler().Synced(took)
		}
	}
	if err != nil {
		f.g.e.fail(fmt.Errorf("%w: sync %s: %w", ErrFailStop, f.name, err))
		return nil
	}
	if f.state != nil && full {
		f.state.synced.Store(written)
		if f.log {
			f.g.Witness.Record(witness.OfLog(f.state.number), written)
		} else {
			f.g.Witness.RecordManifest(f.state.number, written)
		}
	}
	return nil
}

// Sync implements vfs.File.
func (f *guardFile) Sync() error {
	if f.syncedLater() {
		return nil
	}
	return f.sync(true, f.File.Sync)
}

// SyncData implements vfs.File.
func (f *guardFile) SyncData() error {
	if f.syncedLater() {
		return nil
	}
	return f.sync(true, f.File.SyncData)
}

// syncedLater reports whether a sync that Pebble asks for, which is behind the write of all that it covers, is left to syncLog: so in SyncPeriodic writes are grouped as in
// SyncBatch, and wait for no disk.
func (f *guardFile) syncedLater() bool { return f.log && f.g.e.Mode == SyncPeriodic }

// syncLog makes durable what the log's file has, in SyncPeriodic; in SyncBatch it is. A failure stops the engine. Older logs were synced when they were closed.
func (e *storeState) syncLog() {
	if state := e.log.Load(); state != nil && e.Mode == SyncPeriodic {
		f := state.log
		f.closing.Lock()
		defer f.closing.Unlock()
		f.syncUnlessClosed()
	}
}

// syncUnlessClosed gives no error: sync keeps it from Pebble. REQUIRES: closing.
func (f *guardFile) syncUnlessClosed() {
	if !f.closed {
		_ = f.sync(true, f.File.SyncData)
	}
}

// Close implements vfs.File.
func (f *guardFile) Close() error {
	if f.syncedLater() {
		f.closing.Lock()
		defer f.closing.Unlock()
		f.syncUnlessClosed()
		f.closed = true
	}
	return f.File.Close()
}

// SyncTo implements vfs.File.
func (f *guardFile) SyncTo(length int64) (full bool, err error) {
	err = f.sync(false, func() (err error) {
		full, err = f.File.SyncTo(length)
		return err
	})
	return full, err
}

// Open implements vfs.FS. Only Pebble's cache of open SSTables asks for random reads.
func (g *guardFS) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	if number, ok := g.blobNumber(name); ok && len(options) > 0 {
		return g.openBlob(number, options)
	}
	f, err := g.FS.Open(name, options...)
	if err == nil && len(options) > 0 { // Pebble's reads, and not a scrub's
		f = g.e.suspectOnError(name, f)
	} else if len(options) > 0 && storefile.IsData(name) && errors.Is(err, storeapi.ErrCorrupt) { // its encryption header
		err = g.e.metDamage(name, err)
	}
	digits, isTable := strings.CutSuffix(g.PathBase(name), ".sst")
	number, notNumber := strconv.ParseUint(digits, 10, 64)
	if err != nil || !isTable || notNumber != nil || !slices.Contains(options, vfs.RandomReadsOption) ||
		name != g.PathJoin(g.e.Dir, g.PathBase(name)) {
		return f, err
	}
	return g.e.Direct.Share(number, g.e.slow.WatchReads(name, f)), nil
}

// SampleDisk judges the disk by the calls in progress. It takes no lock, and neither touches the disk nor logs. One
// goroutine must call it, with DiskSamplePause between the calls.
func (e *Store) SampleDisk() storeapi.DiskState { return e.slow.Sample() }

// ProbeDisk writes, syncs and reads a file in a directory at intervals, until ctx ends.
func (e *Store) ProbeDisk(ctx context.Context, fs disk.FS, dir string) { e.slow.Probe(ctx, fs, dir) }
