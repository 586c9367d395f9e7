package storage

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/storage/direct"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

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

const (
	// maxAbandoned is the number of pieces that may prove too large before a compaction gives up.
	maxAbandoned = 8
	// abandonPause precedes the failure of a compaction, because Pebble retries its own compactions at once.
	abandonPause = 100 * time.Millisecond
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

// compactor compacts tables within the free disk space. FAILURES.md has the design.
type compactor struct {
	part
	flush func(context.Context) error

	turn      chan struct{} // capacity 1; see inTurn
	guarding  atomic.Int32  // see guard
	resumesAt atomic.Uint64 // the free bytes that compactions wait for since a piece lost space; 0: they don't wait
}

func (c *compactor) init(core *engineCore, flush func(context.Context) error) {
	c.engineCore, c.flush, c.turn = core, flush, make(chan struct{}, 1)
}

// guard keeps all compactions, Pebble's own too, out of the last part of the reserve until the result is called.
func (c *compactor) guard() (done func()) {
	c.guarding.Add(1)
	return func() { c.guarding.Add(-1) }
}

// compactionOutput is an SSTable that a compaction writes.
type compactionOutput struct {
	vfs.File
	owner *compactor
}

// Write implements vfs.File. After an error, Pebble deletes the compaction's output and keeps its input.
func (f compactionOutput) Write(p []byte) (int, error) {
	if c := f.owner; c.guarding.Load() > 0 && !c.space.hasEighths(eighthsForLogs) {
		time.Sleep(abandonPause)
		return 0, syscall.ENOSPC
	}
	return f.File.Write(p)
}

// compact compacts the keys between two bounds: at once if a copy of them fits beside the reserve, and otherwise in pieces.
func (c *compactor) compact(ctx context.Context, lower, upper []byte) error {
	size, err := c.db.EstimateDiskUsage(lower, upper)
	if err != nil {
		return err
	}
	if !c.space.watched || c.space.freeNow() >= c.space.floor+size {
		return c.compactSpan(ctx, lower, upper)
	}
	return c.inTurn(ctx, func() error { return c.compactPieces(ctx, lower, upper) })
}

// inTurn runs work that may use the reserve. Only one runs at a time, because each judges itself by the free space.
func (c *compactor) inTurn(ctx context.Context, work func() error) error {
	select {
	case c.turn <- struct{}{}:
		defer func() { <-c.turn }()
	case <-ctx.Done():
		return ctx.Err()
	}
	defer c.guard()()
	if err := c.admit(); err != nil {
		return err
	}
	if err := c.flush(ctx); err != nil { // or the work would seem to lose the space of earlier writes
		return err
	}
	return work()
}

// compactPieces compacts the keys between two bounds in pieces. REQUIRES: turn, and the memtables were just flushed.
func (c *compactor) compactPieces(ctx context.Context, lower, upper []byte) error {
	bounds, err := c.pieces(lower, upper)
	abandoned := 0
	for i := 1; i < len(bounds) && err == nil && abandoned < maxAbandoned; i++ {
		if err = c.compactPiece(ctx, bounds[i-1], bounds[i]); storefile.IsNoSpace(err) {
			abandoned, err = abandoned+1, nil
		}
	}
	if err == nil && abandoned > 0 {
		return fmt.Errorf("%w: no room under %s to compact all of the table; free some space", storeapi.ErrDiskFull, c.dir)
	}
	return err
}

// admit refuses to begin a piece.
func (c *compactor) admit() error {
	resumesAt := c.resumesAt.Load()
	if c.space.freeNow() < resumesAt {
		return fmt.Errorf("%w: compaction frees no space under %s, probably because snapshots keep the old files; "+
			"delete snapshots or free some space", storeapi.ErrDiskFull, c.dir)
	}
	c.resumesAt.CompareAndSwap(resumesAt, 0)
	return c.space.admitFreeing(eighthsToCompact)
}

// pieces returns ascending keys from lower to upper, with SSTables of about an eighth of the reserve between them.
func (c *compactor) pieces(lower, upper []byte) ([][]byte, error) {
	levels, err := c.db.SSTables(pebble.WithKeyRangeFilter(lower, upper))
	files := slices.Concat(levels...)
	slices.SortFunc(files, func(a, b pebble.SSTableInfo) int { return bytes.Compare(a.Largest.UserKey, b.Largest.UserKey) })
	bounds, size := [][]byte{lower}, uint64(0)
	for i := range files {
		size += files[i].Size
		for _, r := range direct.References(&files[i].TableInfo) { // a merge or a rewrite copies those rows
			size += uint64(r.Bytes)
		}
		end := files[i].Largest.UserKey
		if size >= c.space.floor/8 && bytes.Compare(end, bounds[len(bounds)-1]) > 0 && bytes.Compare(end, upper) < 0 {
			bounds, size = append(bounds, end), 0
		}
	}
	return append(bounds, upper), err
}

// runGuarded runs a compaction. Pebble goes on with it after ctx has ended, so the guard has to outlast the caller.
func (c *compactor) runGuarded(ctx context.Context, from, to []byte) error {
	result := make(chan error, 1)
	c.jobs.Go(func() {
		defer c.guard()()
		result <- c.compactSpan(c.jobs.Context(), from, to)
	})
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// compactPiece compacts the SSTables between two keys.
func (c *compactor) compactPiece(ctx context.Context, from, to []byte) error {
	if err := errors.Join(ctx.Err(), c.admit()); err != nil {
		return err
	}
	defer c.space.kick()
	before := c.space.freeNow()
	err := c.runGuarded(ctx, from, to)
	return cmp.Or(c.awaitSpace(ctx, before), err)
}

// awaitSpace waits until Pebble has deleted a compaction's old files, so that as much is free as before. If a full disk
// has lost space instead, no further piece begins until some of that space is back.
func (c *compactor) awaitSpace(ctx context.Context, before uint64) error {
	tolerated := c.space.floor / 32
	for wait := time.Millisecond; ; wait *= 2 {
		free := c.space.freeNow()
		if free+tolerated >= min(before, c.space.floor) {
			return nil
		}
		if wait > dropWait {
			c.resumesAt.Store(free + tolerated)
			return c.admit()
		}
		if err := sleep(ctx, wait); err != nil {
			return err
		}
	}
}
