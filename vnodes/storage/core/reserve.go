package core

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

	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/storage/direct"
	"github.com/nodedb/nodedb/vnodes/storage/space"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

const (
	// maxAbandoned is the number of pieces that may prove too large before a compaction gives up.
	maxAbandoned = 8
	// abandonPause precedes the failure of a compaction, because Pebble retries its own compactions at once.
	abandonPause = 100 * time.Millisecond
)

// compactor compacts tables within the free disk space. space/DESIGN.md has the design.
type compactor struct {
	*storeState

	Turn      chan struct{} // capacity 1; see InTurn
	guarding  atomic.Int32  // see guard
	ResumesAt atomic.Uint64 // the free bytes that compactions wait for since a piece lost space; 0: they don't wait
}

// Guard keeps all compactions, Pebble's own too, out of the last part of the reserve until the result is called.
func (c *compactor) Guard() (done func()) {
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
	if c := f.owner; c.guarding.Load() > 0 && !c.Space.HasEighths(space.EighthsForLogs) {
		time.Sleep(abandonPause)
		return 0, syscall.ENOSPC
	}
	return f.File.Write(p)
}

// Compact compacts the keys between two bounds: at once if a copy of them fits beside the reserve, and otherwise in pieces.
func (c *compactor) Compact(ctx context.Context, lower, upper []byte) error {
	size, err := c.DB.EstimateDiskUsage(lower, upper)
	if err != nil {
		return err
	}
	if !c.Space.Watched || c.Space.FreeNow() >= c.Space.Floor+size {
		return c.CompactSpan(ctx, lower, upper)
	}
	return c.InTurn(ctx, func() error { return c.CompactPieces(ctx, lower, upper) })
}

// InTurn runs work that may use the reserve. Only one runs at a time, because each judges itself by the free space.
func (c *compactor) InTurn(ctx context.Context, work func() error) error {
	select {
	case c.Turn <- struct{}{}:
		defer func() { <-c.Turn }()
	case <-ctx.Done():
		return ctx.Err()
	}
	defer c.Guard()()
	if err := c.admit(); err != nil {
		return err
	}
	if err := c.Flush(ctx); err != nil { // or the work would seem to lose the space of earlier writes
		return err
	}
	return work()
}

// CompactPieces compacts the keys between two bounds in pieces. REQUIRES: turn, and the memtables were just flushed.
func (c *compactor) CompactPieces(ctx context.Context, lower, upper []byte) error {
	bounds, err := c.pieces(lower, upper)
	abandoned := 0
	for i := 1; i < len(bounds) && err == nil && abandoned < maxAbandoned; i++ {
		if err = c.compactPiece(ctx, bounds[i-1], bounds[i]); storefile.IsNoSpace(err) {
			abandoned, err = abandoned+1, nil
		}
	}
	if err == nil && abandoned > 0 {
		return fmt.Errorf("%w: no room under %s to compact all of the table; free some space", storeapi.ErrDiskFull, c.Dir)
	}
	return err
}

// admit refuses to begin a piece.
func (c *compactor) admit() error {
	resumesAt := c.ResumesAt.Load()
	if c.Space.FreeNow() < resumesAt {
		return fmt.Errorf("%w: compaction frees no space under %s, probably because snapshots keep the old files; "+
			"delete snapshots or free some space", storeapi.ErrDiskFull, c.Dir)
	}
	c.ResumesAt.CompareAndSwap(resumesAt, 0)
	return c.Space.AdmitFreeing(space.EighthsToCompact)
}

// pieces returns ascending keys from lower to upper, with SSTables of about an eighth of the reserve between them.
func (c *compactor) pieces(lower, upper []byte) ([][]byte, error) {
	levels, err := c.DB.SSTables(pebble.WithKeyRangeFilter(lower, upper))
	files := slices.Concat(levels...)
	slices.SortFunc(files, func(a, b pebble.SSTableInfo) int { return bytes.Compare(a.Largest.UserKey, b.Largest.UserKey) })
	bounds, size := [][]byte{lower}, uint64(0)
	for i := range files {
		size += files[i].Size
		for _, r := range direct.References(&files[i].TableInfo) { // a merge or a rewrite copies those rows
			size += uint64(r.Bytes)
		}
		end := files[i].Largest.UserKey
		if size >= c.Space.Floor/8 && bytes.Compare(end, bounds[len(bounds)-1]) > 0 && bytes.Compare(end, upper) < 0 {
			bounds, size = append(bounds, end), 0
		}
	}
	return append(bounds, upper), err
}

// runGuarded runs a compaction. Pebble goes on with it after ctx has ended, so the guard has to outlast the caller.
func (c *compactor) runGuarded(ctx context.Context, from, to []byte) error {
	result := make(chan error, 1)
	c.Jobs.Go(func() {
		defer c.Guard()()
		result <- c.CompactSpan(c.Jobs.Context(), from, to)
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
	defer c.Space.Kick()
	before := c.Space.FreeNow()
	err := c.runGuarded(ctx, from, to)
	return cmp.Or(c.AwaitSpace(ctx, before), err)
}

// AwaitSpace waits until Pebble has deleted a compaction's old files, so that as much is free as before. If a full disk
// has lost space instead, no further piece begins until some of that space is back.
func (c *compactor) AwaitSpace(ctx context.Context, before uint64) error {
	tolerated := c.Space.Floor / 32
	for wait := time.Millisecond; ; wait *= 2 {
		free := c.Space.FreeNow()
		if free+tolerated >= min(before, c.Space.Floor) {
			return nil
		}
		if wait > dropWait {
			c.ResumesAt.Store(free + tolerated)
			return c.admit()
		}
		if err := background.Sleep(ctx, wait); err != nil {
			return err
		}
	}
}

// FreeSpan compacts the files that deleted keys share with others, if they take much of them, once their own are gone.
func (c *compactor) FreeSpan(ctx context.Context, lower, upper []byte) error {
	deleted := time.Now() // Later snapshots keep none of the keys.
	worth := func() bool {
		size, err := c.DB.EstimateDiskUsage(lower, upper)
		return err == nil && int64(size) >= WorthCompacting && c.snapshots.outwait(ctx, deleted) && !c.Space.Full.Load()
	}
	if !worth() {
		return nil
	}
	if err := c.DropFiles(ctx, lower, upper); err != nil || !worth() {
		return err
	}
	return c.CompactSpan(ctx, lower, upper)
}

// DropFiles has Pebble drop the files inside a range that was deleted, and with them those of earlier ones: a compaction would read them first. Pebble does that by itself once
// the deletion is in a file, unless a snapshot is open; nothing tells when.
func (c *compactor) DropFiles(ctx context.Context, from, to []byte) error {
	inside := func(f pebble.SSTableInfo) bool {
		return bytes.Compare(f.Smallest.UserKey, from) >= 0 && bytes.Compare(f.Largest.UserKey, to) < 0
	}
	for wait := time.Millisecond; wait <= dropWait; wait *= 2 {
		levels, err := c.DB.SSTables(pebble.WithKeyRangeFilter(from, to))
		if err != nil || !slices.ContainsFunc(slices.Concat(levels[1:]...), inside) {
			return err
		}
		if wait == time.Millisecond {
			if _, err := c.DB.AsyncFlush(); err != nil {
				return err
			}
		}
		if err := background.Sleep(ctx, wait); err != nil {
			return err
		}
	}
	return nil
}

// dropWait is the longest of the waits for Pebble to drop files, each of which is twice the one before.
const dropWait = 2 * time.Second

// WorthCompacting is the least garbage for which a compaction follows a deletion. Less is left to Pebble's own.
var WorthCompacting = sizes.Vary[int64]("core.WorthCompacting", 1<<20, 1<<10)
