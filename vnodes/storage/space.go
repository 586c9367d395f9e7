package storage

import (
	"cmp"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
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
	// noSpaceReport is how often the log repeats that the store waits for space.
	noSpaceReport = 30 * time.Second
)

// spaceGuard refuses writes before the disk is full: Pebble itself can't meet ENOSPC in its log and live.
type spaceGuard struct {
	fs    disk.FS
	dir   string
	floor uint64 // bytes

	borrowed atomic.Bool // a salvage has returned its space, so the next check requires only the floor

	classOf func(*row.Mutation) storeapi.WriteClass

	watched bool   // the file system tells its free space
	room    func() // is told when there is room again
	full    atomic.Bool
	free    atomic.Uint64
	total   atomic.Uint64
	written atomic.Int64 // bytes since the last look
	look    chan struct{}

	reported atomic.Pointer[time.Time] // when the log last said that the store waits for space
}

func (o *Options) diskFloor() uint64 {
	return cmp.Or(o.DiskFloor, uint64(o.withMemTables(defaultDiskFloor)))
}

// start looks for the first time and keeps looking, where the file system can tell.
func (s *spaceGuard) start(e *Engine, o *Options) {
	s.fs, s.dir, s.room, s.look = o.FS, o.Dir, o.Room, make(chan struct{}, 1)
	if s.classOf = o.ClassOf; s.classOf == nil {
		s.classOf = storeapi.ClassOf
	}
	if _, err := s.fs.GetDiskUsage(s.dir); err != nil {
		return // a file system in memory
	}
	s.watched = true
	s.floor = o.diskFloor()
	if s.check() {
		e.logger.Warn("storage: the disk is nearly full", "why", s.admit())
	}
	e.jobs.Go(func() { s.watch(e) })
}

func (s *spaceGuard) watch(e *Engine) {
	ticker := time.NewTicker(spacePeriod)
	defer ticker.Stop()
	var idle idleFlush
	for {
		select {
		case <-e.stop:
			return
		case <-ticker.C:
			idle.look(e)
		case <-s.look:
		}
		if was, now := s.full.Load(), s.check(); was != now {
			e.logger.Warn("storage: free disk space crossed the "+
				"reserve threshold", "writes_refused", now, "free_bytes", s.free.Load(), "floor_bytes", s.floor, "dir", s.dir)
			if !now && s.room != nil {
				s.room()
			}
		}
	}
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

// Room says why nothing that can be done without may be written to this disk now; nil: there is room.
func (e *Engine) Room() error { return e.space.admit() }

// FreeBytes is what was free on the disk a moment ago.
func (e *Engine) FreeBytes() uint64 { return e.space.free.Load() }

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

// reportNoSpace logs that the store can't go on until some space is free.
func (e *engineCore) reportNoSpace(err error) {
	last, now := e.space.reported.Load(), time.Now()
	if (last == nil || now.Sub(*last) >= noSpaceReport) && e.space.reported.CompareAndSwap(last, &now) {
		e.logger.Error("storage: the disk is full; waiting for space: delete other files, or enlarge the disk", "dir", e.dir, "err", err)
	}
}

func (s *spaceGuard) kick() {
	select {
	case s.look <- struct{}{}:
	default: // a look is due already
	}
}
