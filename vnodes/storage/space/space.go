// Package space watches the free space of a disk, and says which work may use its reserve. Start reading at Guard.
package space

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

const (
	// DefaultFloor is the free space below which writes are refused, however small the disk. It is what Pebble gets for its logs (each as
	// large as a memtable, and some are kept to be used again), to flush and compact with, and system entries to be written to: with less it meets a full disk in
	// its log, which stops the node, or retries flushes in a loop.
	DefaultFloor = 256 << 20
	// Period and spaceBytes say how often the free space is looked at.
	Period     = time.Second
	spaceBytes = 32 << 20
)

// Guard refuses writes before the disk is full: Pebble itself can't meet ENOSPC in its log and live.
type Guard struct {
	fs    disk.FS
	Dir   string
	Floor uint64 // bytes

	Borrowed atomic.Bool // a salvage has returned its space, so the next check requires only the floor

	Watched bool // the file system tells its free space
	Full    atomic.Bool
	Free    atomic.Uint64
	total   atomic.Uint64
	written atomic.Int64 // bytes since the last look
	Look    chan struct{}
}

// Start looks for the first time. If the guard is watched then, its owner has to check it every Period, and at look.
func (s *Guard) Start(fs disk.FS, dir string, floor uint64) {
	s.fs, s.Dir, s.Look = fs, dir, make(chan struct{}, 1)
	if _, err := s.fs.GetDiskUsage(s.Dir); err != nil {
		return // a file system in memory
	}
	s.Watched = true
	s.Floor = floor
	s.Check()
}

// Check measures. Writes are taken again only a quarter above the floor, so as not to flicker.
func (s *Guard) Check() (full bool) {
	s.written.Store(0)
	usage, err := s.fs.GetDiskUsage(s.Dir)
	if err != nil {
		return s.Full.Load() // keep what we know
	}
	s.Free.Store(usage.AvailBytes)
	s.total.Store(usage.TotalBytes)
	threshold := s.Floor
	if !s.Borrowed.Swap(false) && s.Full.Load() {
		threshold += s.Floor / 4
	}
	full = usage.AvailBytes < threshold
	s.Full.Store(full)
	return full
}

// Admit refuses a write while the disk is full.
func (s *Guard) Admit() error {
	if !s.Full.Load() {
		return nil
	}
	return fmt.Errorf("%w: %d MiB are free under %s, %d MiB are kept in reserve; "+
		"free some space and writes will resume automatically",
		storeapi.ErrDiskFull, s.Free.Load()>>20, s.Dir, (s.Floor+s.Floor/4)>>20)
}

// Wrote counts bytes on their way to the disk.
func (s *Guard) Wrote(n int) {
	if s.Watched && s.written.Add(int64(n)) >= spaceBytes {
		s.Kick()
	}
}

// RanOut is told that the disk answered ENOSPC.
func (s *Guard) RanOut() {
	if s.Watched {
		s.Full.Store(true)
		s.Kick()
	}
}

func (s *Guard) Kick() { background.Signal(s.Look) }

// NewGuard returns the guard of a further disk, which its owner has to check now and then.
func NewGuard(fs disk.FS, dir string, floor uint64) *Guard {
	g := &Guard{fs: fs, Dir: dir, Floor: floor}
	g.Check()
	return g
}

func (s *Guard) Usage(name, dir string) storeapi.TablespaceUsage {
	free := s.Free.Load()
	return storeapi.TablespaceUsage{Name: name, Dir: dir, Free: free, Total: s.total.Load(), Spare: max(free, s.Floor) - s.Floor, Full: s.Full.Load()}
}

// Work that frees space continues on a full disk while so many eighths of the reserve are free. Each stage may use more
// of the reserve than the stage before it, whose work it finishes.
const (
	EighthsToRetry   = 7 // on command, after a compaction has lost space
	EighthsToHeal    = 6
	eighthsToDelete  = 5
	EighthsToSweep   = 4
	EighthsToCompact = 3 // to begin, which flushes a memtable
	EighthsForLogs   = 2 // a compaction is abandoned here, and Decided writes are refused
)

// AdmitFreeing is admit for work that frees space.
func (s *Guard) AdmitFreeing(eighths uint64) error {
	if !s.Full.Load() || s.HasEighths(eighths) {
		return nil
	}
	return s.Admit()
}

func (s *Guard) HasEighths(n uint64) bool { return s.FreeNow() >= s.Floor/8*n }

// FreeNow asks the file system for the free space.
func (s *Guard) FreeNow() uint64 {
	if usage, err := s.fs.GetDiskUsage(s.Dir); err == nil {
		return usage.AvailBytes
	}
	return s.Free.Load()
}

// AdmitClass is admit for a write that may use the reserve.
func (s *Guard) AdmitClass(class storeapi.WriteClass) error {
	switch class {
	case storeapi.Deleting:
		return s.AdmitFreeing(eighthsToDelete)
	case storeapi.Decided:
		return s.AdmitFreeing(EighthsForLogs)
	}
	return s.Admit()
}
