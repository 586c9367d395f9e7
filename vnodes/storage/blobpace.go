package storage

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/row"
)

const (
	// blobPieceBytes is how much of a blob file a flush writes at a time. A sync of the log may wait for that much.
	blobPieceBytes = 128 << 10
	// flushLead is how many times as fast as the log a flush has to be before it rests.
	flushLead = 1.5
	// flushRest follows each piece of such a flush. A full memtable then takes about five seconds.
	flushRest = 8 * time.Millisecond
	// maxFlushWait bounds how long a write waits for a flush that is behind.
	maxFlushWait = 50 * time.Millisecond
	// maxCompactionWait bounds how long a compaction waits for a moment without a flush.
	maxCompactionWait = 10 * time.Second
)

// blobFlush keeps the flush of blob files in step with the log. Large rows take almost no CPU time, so either could run
// at the disk's full rate. A flush that does so makes every sync of the log wait, and a log that does so fills more
// memtables.
type blobFlush struct {
	running atomic.Bool
	written atomic.Int64 // bytes of blob files, by the running flush
	awaited atomic.Int32 // see hurry
}

func (f *blobFlush) begin() {
	f.written.Store(0)
	f.running.Store(true)
}

// hurry has flushes run at full speed until the result is called, for a caller that may wait for one.
func (f *blobFlush) hurry() (done func()) {
	f.awaited.Add(1)
	return func() { f.awaited.Add(-1) }
}

// logged returns the size of the newest log, which began with the running flush.
func (bs *blobs) logged() int64 { return bs.log.Load().log.written.Load() }

// awaitFlush delays a write to a table with blob files while the flush is behind. The new memtable then fills to five
// sixths at most before the flush of a full one ends.
func (bs *blobs) awaitFlush() {
	flush := &bs.flush
	behind := func() bool { return flush.running.Load() && bs.logged() > bs.memTable/3+flush.written.Load()/2 }
	if !behind() {
		return
	}
	bs.pace.slept.Add(1)
	for begun := time.Now(); behind() && time.Since(begun) < maxFlushWait; {
		time.Sleep(time.Millisecond)
	}
}

// flushedBlob is a blob file that a flush writes.
type flushedBlob struct {
	vfs.File
	owner *blobs
	size  int64
}

// Write implements vfs.File.
func (f *flushedBlob) Write(p []byte) (n int, err error) {
	for n < len(p) && err == nil {
		var wrote int
		wrote, err = f.File.Write(p[n:min(n+blobPieceBytes, len(p))])
		n, f.size = n+wrote, f.size+int64(wrote)
		if err == nil && wrote == blobPieceBytes {
			err = f.pace()
		}
	}
	return n, err
}

// pace follows a piece. Unless somebody waits for the flush or soon will, it hands that piece to the disk by itself.
func (f *flushedBlob) pace() error {
	bs, flush := f.owner, &f.owner.flush
	written, logged := flush.written.Add(blobPieceBytes), bs.logged()
	if flush.awaited.Load() > 0 || bs.closing.Load() || bs.pace.rate.Load() != 0 || logged-written > bs.memTable/16 {
		return nil
	}
	_, err := f.SyncTo(f.size)
	if float64(written) > flushLead*float64(logged) {
		time.Sleep(flushRest)
	}
	return err
}

// compact compacts a table with blob files. That may begin with a flush, so it first lets a running one end:
// the second flush would take a third memtable.
func (bs *blobs) compact(ctx context.Context, id row.StorageID) error {
	for begun := time.Now(); bs.flush.running.Load() && time.Since(begun) < maxCompactionWait; {
		if err := sleep(ctx, flushRest); err != nil {
			return err
		}
	}
	lower, upper := tableSpan(id)
	return bs.db.Compact(ctx, lower, upper, false)
}
