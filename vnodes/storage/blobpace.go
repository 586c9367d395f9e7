package storage

import (
	"context"
	"time"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
)

const (
	// flushPoll is how often a compaction looks whether a flush has ended.
	flushPoll = 8 * time.Millisecond
	// maxFlushWait bounds how long a write waits for a flush that is behind.
	maxFlushWait = 50 * time.Millisecond
	// maxCompactionWait bounds how long a compaction waits for a moment without a flush.
	maxCompactionWait = 10 * time.Second
)

// awaitFlush delays a write to a table with blob files while the flush is behind. The new memtable then fills to five
// sixths at most before the flush of a full one ends. Large rows take almost no CPU time, so the log could otherwise
// run at the full rate of the disk, and fill more memtables.
func (bs *blobs) awaitFlush() {
	behind := func() bool { return bs.flushing.running.Load() && bs.flushLag() > bs.memTable/3 }
	if !behind() {
		return
	}
	bs.pace.slept.Add(1)
	defer bs.flushing.hurry()()
	bs.braking.Lock()
	defer bs.braking.Unlock()
	for begun := time.Now(); behind() && time.Since(begun) < maxFlushWait; {
		time.Sleep(time.Millisecond)
	}
}

// compact compacts a table with blob files. That may begin with a flush, so it first lets a running one end:
// the second flush would take a third memtable.
func (bs *blobs) compact(ctx context.Context, id row.StorageID) error {
	for begun := time.Now(); bs.flushing.running.Load() && time.Since(begun) < maxCompactionWait; {
		if err := sleep(ctx, flushPoll); err != nil {
			return err
		}
	}
	lower, upper := keys.TableSpan(id)
	if !bs.holdsChunks(id) {
		return bs.compactor.compact(ctx, lower, upper)
	}
	return bs.compactSpan(ctx, lower, upper)
}
