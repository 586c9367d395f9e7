package replica

import (
	"cmp"
	"context"
	"time"

	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/readrepair"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
)

const (
	// maxRangesTime is how long a replica begins further ranges of one request.
	maxRangesTime = 500 * time.Millisecond
	// rangeCost is about what reading an empty range takes.
	rangeCost = 10 * time.Microsecond
)

var (
	// maxViewPartsBytes bounds the pages of one request for several partitions, or parts of a materialized view.
	maxViewPartsBytes = sizes.Vary("replica.maxViewPartsBytes", 4<<20, 128)

	// Smaller pages of a partition and of a range are not worth reducing.
	minReducedPartition = sizes.Vary("replica.minReducedPartition", 2<<10, 16)
	minReducedRange     = sizes.Vary("replica.minReducedRange", 128, 16)
	// maxInlineReduction is the longest reduction that is applied to a cached row on the connection's goroutine.
	maxInlineReduction = sizes.Vary("replica.maxInlineReduction", 256, 16)
)

// readRanges answers a read of several ranges, which share its byte limit. It answers only whole ranges, so a digest
// doesn't depend on the other ranges of the request. The reply ends before the first range that doesn't fit.
// Partitions and the parts of a materialized view have the limits each for itself, so their pages may stop early.
func (r *Replica) readRanges(ctx context.Context, m *message.ReadMessage, buf []byte) (*message.ReadReply, error) {
	one, begun, size := *m, time.Now(), 0
	patience := min(cmp.Or(m.Spec.TimeLimit, maxRangesTime), maxRangesTime)
	var work sched.Estimate
	var replies []*message.ReadReply
	for _, part := range m.Ranges {
		work.Add(ctx, rangeCost)
		one.Spec.Range, one.Spec.Among, one.Digest = part.Range, part.Among, part.Digest
		if part.Key != nil {
			one.Spec.Token, one.Spec.Key, one.Spec.Slices = part.Token, part.Key, part.Slices
			patience = message.PatienceForKeys(len(replies))
		}
		page, err := r.readPage(ctx, &one, nil)
		if err != nil && replies == nil {
			return nil, err
		}
		size += len(page)
		fits := size <= maxViewPartsBytes
		if part.Among == nil && part.Key == nil {
			one.Spec.ByteLimit -= len(page)
			fits = one.Spec.ByteLimit > 0 && row.IsWhole(page)
		}
		if err != nil || !fits { // the coordinator reads this range alone, and then gets its error
			break
		}
		if replies = append(replies, new(r.replyWith(ctx, &one, page))); time.Since(begun) > patience {
			break
		}
	}
	m.Trace.Addf("Read %d of %d token ranges", len(replies), len(m.Ranges))
	return &message.ReadReply{Page: message.AppendRangeReplies(buf, replies)}, nil
}

// replyWith returns a page, its digest, or its reduction. A digest is always that of the whole page.
func (r *Replica) replyWith(ctx context.Context, m *message.ReadMessage, page []byte) message.ReadReply {
	if m.Digest {
		return message.ReadReply{Digest: readrepair.Digest(page)}
	}
	reply, least := message.ReadReply{Page: page}, minReducedRange
	if m.Spec.Key != nil {
		least = minReducedPartition
	}
	if m.Reduction == nil || len(page) < least || r.Reduce == nil {
		return reply
	}
	t, ok := r.Cluster.View().Catalog.TableByStorage(m.Spec.Storage)
	if !ok {
		return reply
	}
	reduced, err := r.Reduce(ctx, t, m.Reduction, page, m.Spec.Now)
	if err != nil { // the coordinator computes the same from the whole page
		m.Trace.Addf("Sending whole rows: %v", err)
	}
	if err != nil || len(reduced) >= len(page) {
		return reply
	}
	if m.Compared {
		reply.Digest = readrepair.Digest(page)
	}
	reply.Page, reply.Unreduced = append(page[:0], reduced...), len(page) // the page's buffer is used again
	return reply
}
