package core

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
)

const (
	// The scheduler's names for Pebble's work.
	flushJob, compactionJob = "flush", "compaction"
	// overdue is the urgency from which a flush or compaction waits for nothing, because writes would soon be slowed.
	overdue = sched.MaxUrgency + 1
	// calmL0 is the depth of L0 up to which compactions have no urgency. They are overdue two sublevels before paceL0.
	calmL0 = paceL0 - 2 - overdue

	// sampledReads is how many reads there are for each that is timed.
	sampledReads = 8
	// pageCacheRate is the bytes per second above which blocks are taken to have come from the page cache.
	pageCacheRate = 500 << 20
)

// flushState is the progress of the running flush, and who waits for it.
type flushState struct {
	Running atomic.Bool
	written atomic.Int64 // bytes of its files
	awaited atomic.Int32 // see hurry

	mu        sync.Mutex
	unhurried context.Context // nil: none was asked for since the last hurry
	interrupt context.CancelFunc
}

func (f *flushState) begin() {
	f.written.Store(0)
	f.Running.Store(true)
}

// hurry is for a caller that may wait for a flush. Until the result is called, flushes have the highest urgency, and
// don't wait for the disk.
func (f *flushState) hurry() (done func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.awaited.Add(1)
	if f.unhurried != nil {
		f.interrupt()
		f.unhurried = nil
	}
	return func() { f.awaited.Add(-1) }
}

// untilHurried returns a context that the next hurry ends, or nil during one.
func (f *flushState) untilHurried(parent context.Context) context.Context {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.unhurried == nil && f.awaited.Load() == 0 {
		f.unhurried, f.interrupt = context.WithCancel(parent)
	}
	return f.unhurried
}

// flushLag returns by how many bytes the newest log, which began with the running flush, is ahead of half that flush.
func (e *storeState) flushLag() int64 {
	return e.log.Load().log.written.Load() - e.Flushing.written.Load()/2
}

// urgency returns how far flushes or compactions are behind, up to overdue.
func (e *storeState) urgency(job string) int {
	if e.Pace.rate.Load() != 0 || e.Closing.Load() || e.Space.Full.Load() {
		return overdue
	}
	least := 0
	if job == compactionJob {
		if e.Suspects.awaitsCompaction() {
			least = sched.RecoveryUrgency
		}
		return min(max(int(e.Pace.sublevels.Load())-calmL0, e.manual.urgency(), least), overdue)
	}
	if e.Flushing.awaited.Load() > 0 {
		least = sched.MaxUrgency
	}
	return min(max(int(overdue*e.flushLag()/(e.MemTableSize/4)), least), overdue)
}

// schedule puts the flush or compaction that writes a file under the scheduler.
func (e *Store) schedule(f vfs.File, category vfs.DiskWriteCategory) vfs.File {
	var job string
	switch category {
	case "pebble-memtable-flush":
		job = flushJob
	case "pebble-compaction", "pebble-blob-file-rewrite":
		job = compactionJob
	}
	if job == "" || !e.FS.opened.Load() {
		return f
	}
	ctx := e.Jobs.Scheduler().ForJob(e.Jobs.Context(), job)
	work := cmp.Or(e.Hooks.Blobs.Work(), NewScheduledWork())
	return &scheduledFile{File: f, e: &e.storeState, job: job, ctx: ctx, flow: sched.From(ctx), ScheduledWork: work}
}

// scheduledFile is an output of a flush or compaction. Pebble holds none of its mutexes while it writes one. It hands
// each block to the writing goroutine over an unbuffered channel. So the time between two writes is the work for a
// block, and a write that waits stops that work. It is not safe for concurrent use.
type scheduledFile struct {
	vfs.File
	e    *storeState
	job  string
	ctx  context.Context
	flow *sched.Flow
	size int64
	*ScheduledWork
}

// ScheduledWork is shared by an SSTable and its blob file, which two goroutines write. With a task each, one would count
// the other's waits as work.
type ScheduledWork struct {
	turn    chan struct{} // capacity 1; guards the rest
	task    sched.Task
	sliced  bool      // task has begun
	charged time.Time // unless sliced: up to when the work is accounted for
}

func NewScheduledWork() *ScheduledWork {
	return &ScheduledWork{turn: make(chan struct{}, 1), charged: time.Now()}
}

func (w *ScheduledWork) lock()   { w.turn <- struct{}{} }
func (w *ScheduledWork) unlock() { <-w.turn }

// Write implements vfs.File.
func (f *scheduledFile) Write(p []byte) (n int, err error) {
	f.lock()
	defer f.unlock()
	for n < len(p) && err == nil {
		f.checkpoint()
		var wrote int
		room := storefile.TableWriteBytes - int(f.size%storefile.TableWriteBytes)
		wrote, err = f.File.Write(p[n:min(n+room, len(p))])
		n, f.size = n+wrote, f.size+int64(wrote)
		if err == nil && wrote == room && f.announce(storefile.TableWriteBytes) && f.flow.Scheduler().SyncsAwaited() {
			_, err = f.syncTo(f.size)
		}
	}
	return n, err
}

// checkpoint waits for a slice if one is due, unless the work is overdue.
func (f *scheduledFile) checkpoint() {
	urgency := f.e.urgency(f.job)
	f.flow.Scheduler().SetUrgency(f.job, urgency)
	switch {
	case urgency < overdue && f.sliced:
		f.task.Checkpoint()
	case urgency < overdue:
		f.task, f.sliced = sched.Begin(f.ctx), true
	case f.sliced:
		f.task.End()
		f.sliced, f.charged = false, time.Now()
	default:
		used := time.Since(f.charged)
		f.flow.Charge(used, 0)
		f.charged = f.charged.Add(used)
	}
}

// announce accounts for bytes that are about to reach the disk. It reports whether the work had time to wait for them.
func (f *scheduledFile) announce(bytes int) bool {
	ctx := f.ctx
	if f.job == flushJob {
		f.e.Flushing.written.Add(int64(bytes))
		ctx = f.e.Flushing.untilHurried(ctx)
	}
	if !f.sliced || ctx == nil {
		f.flow.Charge(0, bytes)
		return false
	}
	f.task.Wait(func() { f.flow.Disk(ctx, bytes) })
	return true
}

// SyncTo implements vfs.File.
func (f *scheduledFile) SyncTo(length int64) (full bool, err error) {
	f.lock()
	defer f.unlock()
	return f.syncTo(length)
}

func (f *scheduledFile) syncTo(length int64) (full bool, err error) {
	f.task.Wait(func() { full, err = f.File.SyncTo(length) })
	f.charged = time.Now()
	return full, err
}

// SyncData implements vfs.File. Pebble calls it once the file is complete.
func (f *scheduledFile) SyncData() (err error) {
	f.lock()
	defer f.unlock()
	f.task.Wait(func() { err = f.File.SyncData() })
	f.charged = time.Now()
	return err
}

// Close implements vfs.File.
func (f *scheduledFile) Close() error {
	f.lock()
	defer f.unlock()
	f.announce(int(f.size % storefile.TableWriteBytes))
	f.task.End()
	f.sliced, f.charged = false, time.Now()
	f.flow.Scheduler().SetUrgency(f.job, 0) // the next write of any file sets it again
	return f.File.Close()
}

// announceScan accounts for the blocks that a client's scan took from the disk itself. Maintenance jobs announce
// their pages themselves.
func (r *reader) announceScan() {
	if !r.spec.Scans() || r.cur != &r.disk {
		return
	}
	flow, stats := sched.From(r.ctx), r.disk.it.Stats().InternalStats
	blobs := r.disk.blob.Cost()
	bytes, took := stats.BlockBytes-stats.BlockBytesInCache+blobs.Bytes, stats.BlockReadDuration+blobs.Time
	if flow.Tag().Class == sched.Bulk && float64(bytes) < pageCacheRate*took.Seconds() {
		r.steps.Disk(int(bytes))
	}
}
