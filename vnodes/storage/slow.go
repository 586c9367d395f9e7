package storage

import (
	"log/slog"
	"sync/atomic"
	"time"
)

const (
	// slowDiskAfter is how long a write or a sync of a file takes at least that the log tells of.
	slowDiskAfter = time.Second
	// slowCalls bounds those that are watched at a time; Pebble has a log, a manifest and some tables that it writes.
	slowCalls = 32
)

// slowDisk watches the store's writes and syncs, so that a disk that stalls is seen as what it is. (Pebble's own watch is part of the file system that guardFS stands for,
// and costs a goroutine a file.)
type slowDisk struct {
	logger *slog.Logger
	opened time.Time
	calls  [slowCalls]diskCall
	slow   atomic.Uint64 // that have ended
}

// diskCall is a write or sync under way.
type diskCall struct {
	since atomic.Int64 // after opened, ns; 0: none
	file  atomic.Pointer[guardFile]
	told  atomic.Int64 // since, of the last one that the log told of before its end
}

func (s *slowDisk) start(logger *slog.Logger) { s.logger, s.opened = logger, time.Now() }

// begin notes a call; nil: there are too many to watch.
func (s *slowDisk) begin(f *guardFile) *diskCall {
	now := s.now()
	for i := range s.calls {
		if c := &s.calls[i]; c.since.Load() == 0 && c.since.CompareAndSwap(0, now) {
			c.file.Store(f)
			return c
		}
	}
	return nil
}

// end tells of a call that took long.
func (s *slowDisk) end(c *diskCall) {
	if c == nil {
		return
	}
	if took := time.Duration(s.now() - c.since.Load()); took >= slowDiskAfter {
		s.slow.Add(1)
		s.logger.Warn("storage: slow disk", "file", c.file.Load().name, "took", took.Round(time.Millisecond))
	}
	c.since.Store(0)
}

// now is never 0.
func (s *slowDisk) now() int64 { return int64(time.Since(s.opened)) + 1 }

// look tells of calls that have not ended yet, each once.
func (s *slowDisk) look() {
	for i := range s.calls {
		c := &s.calls[i]
		since := c.since.Load()
		age := time.Duration(s.now() - since)
		if since == 0 || age < slowDiskAfter || c.told.Swap(since) == since {
			continue
		}
		if f := c.file.Load(); f != nil {
			s.logger.Warn("storage: the disk is not responding; "+
				"writes are stalled", "file", f.name, "since", age.Round(time.Millisecond))
		}
	}
}
