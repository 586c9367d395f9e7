package storage

import (
	"sync"
	"sync/atomic"
	"time"
)

const (
	// syncGap is the pause between two syncs of the log while they are spaced. In an idle process Go's timers round it
	// up to a millisecond.
	syncGap = 500 * time.Microsecond
	// spacingWindow is how long syncs and writes are counted before each decision.
	spacingWindow = 200 * time.Millisecond
	// Spacing begins when syncs of stalledSync or longer took stalledShare of a window that had at least minSyncRate
	// syncs a second, and from one to maxLoneWrites writes a sync.
	stalledSync   = 3 * time.Millisecond
	stalledShare  = 0.04
	minSyncRate   = 1000
	maxLoneWrites = 4
	// keptRate is the part of the earlier rate of writes below which clients evidently wait for each sync.
	keptRate = 0.75
	// spacingLasts is how long spacing goes on before the disk is tried without it again.
	spacingLasts = 20 * time.Second
	// minSpacingRest and maxSpacingRest bound the time without spacing after it slowed clients down. It doubles each time.
	minSpacingRest = 10 * time.Second
	maxSpacingRest = 5 * time.Minute
)

// syncSpacing makes writes that arrive one by one share syncs, on a disk that is asked for more syncs than it manages.
// Such a disk, often a throttled virtual one, stalls for many milliseconds at a time. A short pause between syncs asks
// less of it. A write is still acknowledged only after its sync.
//
// A pause only gathers writes of clients that send without waiting for earlier answers. It slows other clients down,
// so spacing ends as soon as the rate of writes falls.
type syncSpacing struct {
	writes  atomic.Int64 // partitions written in this window; a write of anything else counts as one
	stalled atomic.Int64 // nanoseconds of this window, in syncs that stalled

	mu struct {
		sync.Mutex
		begun     time.Time // of the window
		syncs     int64
		spaced    bool
		rate      float64   // writes a second, before spacing began
		next      time.Time // when spacing ends, or may begin again
		nextPause time.Duration
	}
}

// synced notes how long a sync of the log took.
func (s *syncSpacing) synced(took time.Duration) {
	if took >= stalledSync {
		s.stalled.Add(int64(took))
	}
}

// gap is called after each sync of the log, and returns how long to wait before the next.
func (s *syncSpacing) gap(now time.Time) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.syncs++
	if window := now.Sub(s.mu.begun); window >= spacingWindow {
		s.decide(now, window.Seconds())
		s.mu.begun, s.mu.syncs = now, 0
	}
	if s.mu.spaced {
		return syncGap
	}
	return 0
}

// decide ends a window. REQUIRES: mu is held.
func (s *syncSpacing) decide(now time.Time, seconds float64) {
	writes, stalled, m := s.writes.Swap(0), time.Duration(s.stalled.Swap(0)), &s.mu
	rate := float64(writes) / seconds
	switch {
	case m.spaced && rate < keptRate*m.rate:
		m.nextPause = min(max(2*m.nextPause, minSpacingRest), maxSpacingRest)
		m.spaced, m.next = false, now.Add(m.nextPause)
	case now.Before(m.next):
	case m.spaced:
		m.spaced, m.nextPause = false, 0
	case stalled.Seconds() < stalledShare*seconds || float64(m.syncs) < minSyncRate*seconds:
	case writes >= m.syncs && writes <= maxLoneWrites*m.syncs:
		m.spaced, m.rate, m.next = true, rate, now.Add(spacingLasts)
	}
}
