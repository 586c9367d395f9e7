package coordinator

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/coordinator/pressure"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
)

// Relief spares the replicas of hot partitions. Package hot implements it; this file decides which requests go there.
type Relief interface {
	// ShareRead and CombineWrite let a request travel in a group with others for its partition. They do not block.
	ShareRead(WaitingRead)
	CombineWrite(WaitingWrite)
}

// WaitingRead is an admitted read that may share a trip.
type WaitingRead struct {
	Context context.Context
	Request *ReadRequest
	Until   time.Time
	Done    func([]byte, error)
}

// WaitingWrite is an admitted write that may be combined with others.
type WaitingWrite struct {
	Context context.Context
	Request *WriteRequest
	Until   time.Time

	c     *Coordinator
	begun time.Time
	done  func(error)
}

// Done ends the write, and answers its client.
func (w WaitingWrite) Done(err error) { w.c.answer(w.Request, w.begun, w.done, err) }

// hotPartitions finds the partitions for which many requests are in flight on this coordinator.
type hotPartitions struct {
	threshold atomic.Int64
	inFlight  pressure.InFlight
	ends      pressure.Ends
}

// SetHotThreshold sets how many requests for one partition may be in flight before further ones travel in groups. With
// 0, which a new coordinator has, every request travels alone.
func (c *Coordinator) SetHotThreshold(requests int) { c.crowded.threshold.Store(int64(requests)) }

// WrittenEnds returns the n most written ordered tables without shards: see pressure.Ends.
func (c *Coordinator) WrittenEnds(n int) []pressure.Hot { return c.crowded.ends.Top(n) }

// noteEnd counts a write for WrittenEnds.
func (c *Coordinator) noteEnd(w *Write) {
	if o := w.Table.Ordered; o != nil && o.Shards == 1 {
		c.crowded.ends.NoteWrite(w.Table.Storage, w.Mutation.Key)
	}
}

// mayWait reports whether a request waits in a queue, given the number in flight for its partition. A group has one
// deadline, so a request that ends sooner than its timeout, or has a timeout of its own, travels alone.
func (h *hotPartitions) mayWait(ctx context.Context, inFlight int32, begun time.Time, timeout time.Duration) bool {
	threshold := h.threshold.Load()
	if threshold == 0 || int64(inFlight) <= threshold || TimeoutOf(ctx) != 0 {
		return false
	}
	until, limited := ctx.Deadline()
	return !limited || until.Sub(begun) >= timeout
}

// Shareable reports whether a read of one partition is described completely by its message to the replicas.
func (r *ReadRequest) Shareable() bool {
	s := &r.Spec
	searches := s.Match != nil || s.Local.Also != nil || s.Nearest != nil || s.Keys != nil || s.Among != nil || s.Samples != 0
	return !searches && s.Local.Until == nil && r.Trace == [16]byte{} && !r.settled && r.Extra == 0
}

// maxCombinedWrite is the size of the largest write that is combined with others. A group then has at most 4 MiB.
var maxCombinedWrite = sizes.Vary("coordinator.maxCombinedWrite", 16<<10, 64)

// combinable reports whether a write may travel with others. Series tables have batches of points instead. The leader
// of a counter orders deletions among increments, so those travel alone.
func (r *WriteRequest) combinable() bool {
	w := &r.Writes[0]
	if len(r.Writes) > 1 || len(r.Points) > 0 || r.logged() || r.Trace != [16]byte{} || w.Table.Series != nil {
		return false
	}
	if w.Mutation.Size() > maxCombinedWrite {
		return false
	}
	return r.Kind != WriteCounter || w.Table.Log == nil && w.Mutation.OnlyIncrements()
}

// reopens reports whether a write's timestamp is so old that it has to wait for a change of the metadata. The others of
// a group must not depend on that.
func (c *Coordinator) reopens(w *Write) bool {
	_, err := admitTimestamp(c.Cluster.View(), w.Table, row.OnlyToken(w.Mutation.Token), w.Mutation.MinTimestamp())
	return err != nil
}
