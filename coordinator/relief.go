package coordinator

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/coordinator/pressure"
)

// hotPartitions relieves the replicas of partitions for which many requests are in flight on this coordinator. Such
// requests wait in a line, and travel in groups: sharedread.go has the reads, and combine.go the writes.
//
// Invariant: a request's trip begins after the request has arrived, ends before it is answered, and has its consistency
// level. The request could have made the same trip alone, so no guarantee changes (DESIGN.md, "Hot partitions").
type hotPartitions struct {
	threshold atomic.Int64
	inFlight  pressure.Crowds
	reads     pressure.Lines[readLine, waitingRead]
	writes    pressure.Lines[writeLine, waitingWrite]
	recent    pressure.Recent
	ends      pressure.Ends
}

// SetHotThreshold sets how many requests for one partition may be in flight before further ones travel in groups. With
// 0, which a new coordinator has, every request travels alone.
func (c *Coordinator) SetHotThreshold(requests int) { c.crowded.threshold.Store(int64(requests)) }

// Relieved returns the n partitions with the most requests that travelled in groups, or used a copy, in the last minute or two.
func (c *Coordinator) Relieved(n int) []pressure.Hot { return c.crowded.recent.Top(n) }

// WrittenEnds returns the n most written ordered tables without shards: see pressure.Ends.
func (c *Coordinator) WrittenEnds(n int) []pressure.Hot { return c.crowded.ends.Top(n) }

// noteEnd counts a write for WrittenEnds.
func (c *Coordinator) noteEnd(w *Write) {
	if o := w.Table.Ordered; o != nil && o.Shards == 1 {
		c.crowded.ends.NoteWrite(w.Table.Storage, w.Mutation.Key)
	}
}

// mayWait reports whether a request waits in a line, given the number in flight for its partition. A group has one
// deadline, so a request that ends sooner than its timeout travels alone.
func (h *hotPartitions) mayWait(ctx context.Context, inFlight int32, begun time.Time, timeout time.Duration) bool {
	threshold := h.threshold.Load()
	if threshold == 0 || int64(inFlight) <= threshold {
		return false
	}
	until, limited := ctx.Deadline()
	return !limited || until.Sub(begun) >= timeout
}
