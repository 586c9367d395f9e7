// Package stall times the store's reads, writes and syncs, and decides whether the disk is stalled. Start reading at
// Detector.
package stall

import (
	"log/slog"
	"math/bits"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/storeapi"
)

const (
	// slowDiskAfter is the duration from which a read, write or sync is logged and counted.
	slowDiskAfter = time.Second
	// slowCalls bounds the calls that are watched at a time. A disk that has more is judged by these.
	slowCalls = 64

	// slowSamples is how many samples must find the same call for it to be slow.
	slowSamples = 2
	// A disk is stalled once stallSamples of the last windowSamples have found a slow call.
	stallSamples, windowSamples = 8, 12
	// A stalled disk has recovered after minRecovery without a slow call. That time doubles, up to maxRecovery, for a
	// stall within relapseWithin of the last recovery: a disk may be fast only because its node is avoided.
	minRecovery, maxRecovery = 10 * time.Second, 5 * time.Minute
	relapseWithin            = 10 * time.Minute
)

// Detector watches the store's reads, writes and syncs, and decides whether the disk is stalled. Pebble's own watch
// costs a goroutine for each file, and does not see reads.
//
// A call's age is counted in samples, and not in time. A process without CPU takes no samples, so its calls do not age.
type Detector struct {
	logger *slog.Logger
	opened time.Time
	calls  [slowCalls]Call
	Slow   atomic.Uint64 // counts the slow calls that have ended

	// These belong to the goroutine that samples.
	sampled   time.Time
	history   uint64 // a bit for each sample, the newest lowest: it found a slow call
	stalled   bool
	recovery  time.Duration
	lastSlow  time.Time
	recovered time.Time
}

// Call is a read, write or sync in progress.
type Call struct {
	since atomic.Int64 // after opened, ns; 0: none
	file  atomic.Pointer[string]
	bulk  atomic.Bool // a flush or compaction writes, so no request waits for the call

	// These belong to the goroutine that samples.
	seen    int64 // since, at the last sample
	samples int

	_ [24]byte // keeps concurrent reads off each other's cache lines
}

// Start precedes all other calls.
func (s *Detector) Start(logger *slog.Logger) { s.logger, s.opened = logger, time.Now() }

// Begin notes a call, which End must follow. bulk says that no request waits for it. Begin returns nil if there are too
// many calls to watch.
func (s *Detector) Begin(file *string, bulk bool) *Call {
	now := s.now()
	for i := range int64(slowCalls) {
		if c := &s.calls[(now+i)%slowCalls]; c.since.Load() == 0 && c.since.CompareAndSwap(0, now) {
			c.file.Store(file)
			c.bulk.Store(bulk)
			return c
		}
	}
	return nil
}

// End returns the duration of a call, or 0 if it was not watched. It logs a call that took long.
func (s *Detector) End(c *Call) (took time.Duration) {
	if c == nil {
		return 0
	}
	file := c.file.Load()
	if took = time.Duration(s.now() - c.since.Swap(0)); took >= slowDiskAfter {
		s.Slow.Add(1)
		s.logger.Warn("storage: slow disk", "file", *file, "took", took.Round(time.Millisecond))
	}
	return took
}

// now is never 0.
func (s *Detector) now() int64 { return int64(time.Since(s.opened)) + 1 }

// Sample judges the disk by the calls in progress. Only one goroutine may call it.
func (s *Detector) Sample() (state storeapi.DiskState) {
	s.yieldToCalls()
	starved := time.Since(s.sampled) > storeapi.DiskSamplePause*3/2
	s.sampled = time.Now()
	oldest := 0
	for i := range s.calls {
		c := &s.calls[i]
		since, file := c.since.Load(), c.file.Load()
		if since != c.seen {
			c.seen, c.samples = since, 0
		}
		if since == 0 || file == nil {
			continue
		}
		required := slowSamples
		if starved || c.bulk.Load() { // only a call that hangs is evidence
			required = stallSamples
		}
		if c.samples++; c.samples >= required && c.samples > oldest {
			oldest, state.File, state.Waited = c.samples, *file, time.Duration(s.now()-since)
		}
	}
	s.judge(oldest)
	state.Stalled = s.stalled
	return state
}

// yieldToCalls queues behind the goroutines whose calls have returned, and which only wait for a processor. A timer
// wakes the sampler ahead of them.
func (s *Detector) yieldToCalls() {
	for i := range s.calls {
		if since := s.calls[i].since.Load(); since != 0 && since == s.calls[i].seen {
			runtime.Gosched()
			return
		}
	}
}

// judge records a sample. oldest is the number of samples that have found its oldest slow call, or 0.
func (s *Detector) judge(oldest int) {
	s.history = (s.history<<1 | (1<<min(oldest, windowSamples) - 1)) & (1<<windowSamples - 1)
	if oldest > 0 {
		s.lastSlow = s.sampled
	}
	switch {
	case !s.stalled && bits.OnesCount64(s.history) >= stallSamples:
		s.stalled, s.recovery = true, min(2*s.recovery, maxRecovery)
		if time.Since(s.recovered) > relapseWithin {
			s.recovery = minRecovery
		}
	case s.stalled && s.history == 0 && time.Since(s.lastSlow) >= s.recovery:
		s.stalled, s.recovered = false, s.sampled
	}
}

// watchedReads is an SSTable or blob file that requests read.
type watchedReads struct {
	vfs.File
	disk *Detector
	name string
}

// WatchReads returns a file whose reads are watched.
func (s *Detector) WatchReads(name string, f vfs.File) vfs.File { return &watchedReads{f, s, name} }

// ReadAt implements vfs.File.
func (f *watchedReads) ReadAt(p []byte, offset int64) (int, error) {
	defer f.disk.End(f.disk.Begin(&f.name, false))
	return f.File.ReadAt(p, offset)
}
