package sched

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/metrics"
)

// disk is the scheduler's state for the disk.
//
// Invariant: a timer for releaseDisk is set exactly while the queue has waiters.
type disk struct {
	writes atomic.Int64 // short writes since the last sync

	sync.Mutex
	diskPolicy
}

// AwaitsSync notes a short request that will wait for a sync of the commit log.
func (s *Scheduler) AwaitsSync() {
	if s != nil {
		s.disk.writes.Add(1)
	}
}

// AwaitsSync is Scheduler.AwaitsSync, if the flow is that of short requests.
func (f *Flow) AwaitsSync() {
	if f != nil && f.tag.Class == Short {
		f.scheduler.AwaitsSync()
	}
}

// Synced reports a sync of the commit log. It counts only if short requests have waited since the last one.
func (s *Scheduler) Synced(took time.Duration) {
	if s == nil {
		return
	}
	if writes := s.disk.writes.Swap(0); writes > 0 {
		s.disk.Lock()
		defer s.disk.Unlock()
		s.disk.synced(s.now(), took, int(writes))
	}
}

// SampledRead reports how long the store took for one of some reads. It counts only for a short request.
func (f *Flow) SampledRead(took time.Duration, reads int) {
	if f != nil && f.tag.Class == Short {
		s := f.scheduler
		s.disk.Lock()
		defer s.disk.Unlock()
		s.disk.read(s.now(), took, reads)
	}
}

// SyncsAwaited reports whether many short requests wait for syncs. Long work then writes in small pieces, because a
// sync waits for the piece before it, whatever the rate.
func (s *Scheduler) SyncsAwaited() bool {
	if s == nil {
		return false
	}
	s.disk.Lock()
	defer s.disk.Unlock()
	s.disk.advance(s.now())
	return s.disk.manyWrites
}

// Disk announces that long work reads or writes some bytes, and waits while that would delay short requests.
// Pieces of 64 KiB to 1 MiB suit it. It stops waiting when ctx ends, and leaves it to its caller to notice that.
// The caller must hold no mutex that other work needs. Work that has a Task calls Task.Disk instead.
func (f *Flow) Disk(ctx context.Context, bytes int) {
	if f == nil || bytes <= 0 {
		return
	}
	s, tag := f.scheduler, f.Tag()
	if tag.Class = max(tag.Class, Bulk); tag.Class == Control {
		f.Charge(0, bytes)
		return
	}
	w := s.queueForDisk(tag, bytes)
	if w == nil {
		return
	}
	began, limit := s.now(), time.NewTimer(maxDiskWait)
	defer limit.Stop()
	select {
	case <-w.ready:
	case <-limit.C:
		s.leaveDiskQueue(w)
	case <-ctx.Done():
		s.leaveDiskQueue(w)
	}
	f.account.classes[tag.Class].waited.Add(int64(s.now() - began))
}

// Disk is Flow.Disk during a pause.
func (t *Task) Disk(bytes int) {
	t.Pause()
	defer t.Resume()
	t.flow.Disk(t.ctx, bytes)
}

// Disk is Task.Disk. A loop that is too short to have a task doesn't wait.
func (s *Steps) Disk(bytes int) { cmp.Or(s.shared, &s.task).Disk(bytes) }

// Charge accounts for the CPU time and the disk bytes of long work that could not wait.
func (f *Flow) Charge(cpu time.Duration, bytes int) {
	if f == nil {
		return
	}
	f.account.classes[f.tag.Class].cpu.Add(int64(min(cpu, maxSlice)))
	if d := &f.scheduler.disk; bytes > 0 {
		d.Lock()
		defer d.Unlock()
		d.bytes += bytes
	}
}

// queueForDisk returns nil if the bytes are granted at once.
func (s *Scheduler) queueForDisk(tag Tag, bytes int) *diskWaiter {
	s.disk.Lock()
	defer s.disk.Unlock()
	now := s.now()
	if s.disk.tryGrant(now, bytes, tag.Urgency) {
		return nil
	}
	w := &diskWaiter{path: s.pathOf(tag), urgency: tag.Urgency, bytes: bytes, ready: make(chan struct{})}
	if s.disk.push(w); s.disk.queue.len() == 1 {
		time.AfterFunc(s.disk.due()-now, s.releaseDisk)
	}
	return w
}

func (s *Scheduler) leaveDiskQueue(w *diskWaiter) {
	s.disk.Lock()
	defer s.disk.Unlock()
	w.gone = true
	s.disk.bytes += w.bytes
}

// releaseDisk wakes the waiters whose turn has come.
func (s *Scheduler) releaseDisk() {
	s.disk.Lock()
	defer s.disk.Unlock()
	now := s.now()
	for w := s.disk.next(now); w != nil; w = s.disk.next(now) {
		close(w.ready)
	}
	if s.disk.queue.len() > 0 {
		time.AfterFunc(s.disk.due()-now, s.releaseDisk)
	}
}

// diskLimit returns the rate of long work in bytes per second, or 0.
func (s *Scheduler) diskLimit() float64 {
	s.disk.Lock()
	defer s.disk.Unlock()
	s.disk.advance(s.now())
	return s.disk.rate
}

func (s *Scheduler) registerDisk(m *metrics.Registry) {
	m.GaugeFunc("nodedb_scheduler_disk_limit_bytes",
		"Bytes per second that bulk work and maintenance may read and write now. 0 means no limit.", s.diskLimit)
}
