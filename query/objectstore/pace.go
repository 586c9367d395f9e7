package objectstore

import (
	"context"
	"io"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/sched"
)

const (
	// busyChunkBytes is the size of the chunks of a part that begins beside many small writes. A small write that follows
	// a chunk in a replica's commit log waits until the disk has written that chunk.
	busyChunkBytes = 128 << 10
	// bulkBytes is the size from which a transfer is bulk work.
	bulkBytes = busyChunkBytes
	// The estimated CPU time that a coordinator takes for a byte.
	uploadByteTime, downloadByteTime = 3 * time.Nanosecond, time.Nanosecond
)

// forTransfer returns the context for a transfer of some bytes. A negative size is unknown.
func forTransfer(ctx context.Context, size int64) context.Context {
	if size < 0 || size >= bulkBytes {
		return sched.AsBulk(ctx)
	}
	return ctx
}

// chunkBytes returns the size of the chunks of a new part.
func chunkBytes(ctx context.Context) int {
	if sched.From(ctx).Scheduler().SyncsAwaited() {
		return busyChunkBytes
	}
	return ChunkBytes
}

// window returns how many of a part's chunks a transfer has in flight.
func (p *Part) window() int {
	if p.chunkBytes == busyChunkBytes {
		return smallWindow
	}
	return window
}

// slicedBody reads a request's body in slices, since reading computes its checksums.
type slicedBody struct {
	ctx  context.Context
	body io.Reader
	work sched.Estimate
}

// Read implements io.Reader.
func (b *slicedBody) Read(p []byte) (int, error) {
	n, err := b.body.Read(p[:min(len(p), busyChunkBytes)])
	b.work.Add(b.ctx, time.Duration(n)*uploadByteTime)
	return n, err
}

// transfer runs the read or write of one chunk when its turn has come. This node's disk stands for the replicas' disks.
func (s *Store) transfer(ctx context.Context, bytes int, move func() error) error {
	if flow := sched.From(ctx); flow.Tag().Class != sched.Short {
		began := time.Now()
		flow.Disk(ctx, bytes)
		s.waited.Add(time.Since(began).Seconds())
	}
	select {
	case s.inFlight <- struct{}{}:
		defer func() { <-s.inFlight }()
		return move()
	case <-ctx.Done():
		return ctx.Err()
	}
}
