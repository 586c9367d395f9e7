package storage

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

const (
	// defaultDiskFloor is the free space below which writes are refused, however small the disk. It is what Pebble gets for its logs (each as
	// large as a memtable, and some are kept to be used again), to flush and compact with, and system entries to be written to: with less it meets a full disk in
	// its log, which stops the node, or retries flushes in a loop.
	defaultDiskFloor = 256 << 20
	// spacePeriod and spaceBytes say how often the free space is looked at.
	spacePeriod = time.Second
	spaceBytes  = 32 << 20
)

// spaceGuard refuses writes before the disk is full: Pebble itself can't meet ENOSPC in its log and live.
type spaceGuard struct {
	fs    disk.FS
	dir   string
	floor uint64 // bytes

	borrowed atomic.Bool // a salvage has returned its space, so the next check requires only the floor

	watched bool // the file system tells its free space
	full    atomic.Bool
	free    atomic.Uint64
	total   atomic.Uint64
	written atomic.Int64 // bytes since the last look
	look    chan struct{}
}

// start looks for the first time. If the guard is watched then, its owner has to check it every spacePeriod, and at look.
func (s *spaceGuard) start(fs disk.FS, dir string, floor uint64) {
	s.fs, s.dir, s.look = fs, dir, make(chan struct{}, 1)
	if _, err := s.fs.GetDiskUsage(s.dir); err != nil {
		return // a file system in memory
	}
	s.watched = true
	s.floor = floor
	s.check()
}

// check measures. Writes are taken again only a quarter above the floor, so as not to flicker.
func (s *spaceGuard) check() (full bool) {
	s.written.Store(0)
	usage, err := s.fs.GetDiskUsage(s.dir)
	if err != nil {
		return s.full.Load() // keep what we know
	}
	s.free.Store(usage.AvailBytes)
	s.total.Store(usage.TotalBytes)
	threshold := s.floor
	if !s.borrowed.Swap(false) && s.full.Load() {
		threshold += s.floor / 4
	}
	full = usage.AvailBytes < threshold
	s.full.Store(full)
	return full
}

// admit refuses a write while the disk is full.
func (s *spaceGuard) admit() error {
	if !s.full.Load() {
		return nil
	}
	return fmt.Errorf("%w: %d MiB are free under %s, %d MiB are kept in reserve; "+
		"free some space and writes will resume automatically",
		storeapi.ErrDiskFull, s.free.Load()>>20, s.dir, (s.floor+s.floor/4)>>20)
}

// wrote counts bytes on their way to the disk.
func (s *spaceGuard) wrote(n int) {
	if s.watched && s.written.Add(int64(n)) >= spaceBytes {
		s.kick()
	}
}

// ranOut is told that the disk answered ENOSPC.
func (s *spaceGuard) ranOut() {
	if s.watched {
		s.full.Store(true)
		s.kick()
	}
}

func (s *spaceGuard) kick() {
	select {
	case s.look <- struct{}{}:
	default: // a look is due already
	}
}

// newSpaceGuard returns the guard of a further disk, which its owner has to check now and then.
func newSpaceGuard(fs disk.FS, dir string, floor uint64) *spaceGuard {
	g := &spaceGuard{fs: fs, dir: dir, floor: floor}
	g.check()
	return g
}

func (s *spaceGuard) usage(name, dir string) storeapi.TablespaceUsage {
	free := s.free.Load()
	return storeapi.TablespaceUsage{Name: name, Dir: dir, Free: free, Total: s.total.Load(), Spare: max(free, s.floor) - s.floor, Full: s.full.Load()}
}

// Work that frees space continues on a full disk while so many eighths of the reserve are free. Each stage may use more
// of the reserve than the stage before it, whose work it finishes.
const (
	eighthsToRetry   = 7 // on command, after a compaction has lost space
	eighthsToHeal    = 6
	eighthsToDelete  = 5
	eighthsToSweep   = 4
	eighthsToCompact = 3 // to begin, which flushes a memtable
	eighthsForLogs   = 2 // a compaction is abandoned here, and Decided writes are refused
)

// admitFreeing is admit for work that frees space.
func (s *spaceGuard) admitFreeing(eighths uint64) error {
	if !s.full.Load() || s.hasEighths(eighths) {
		return nil
	}
	return s.admit()
}

func (s *spaceGuard) hasEighths(n uint64) bool { return s.freeNow() >= s.floor/8*n }

// freeNow asks the file system for the free space.
func (s *spaceGuard) freeNow() uint64 {
	if usage, err := s.fs.GetDiskUsage(s.dir); err == nil {
		return usage.AvailBytes
	}
	return s.free.Load()
}

// admitClass is admit for a write that may use the reserve.
func (s *spaceGuard) admitClass(class storeapi.WriteClass) error {
	switch class {
	case storeapi.Deleting:
		return s.admitFreeing(eighthsToDelete)
	case storeapi.Decided:
		return s.admitFreeing(eighthsForLogs)
	}
	return s.admit()
}
