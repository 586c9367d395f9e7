package coordinator

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

var (
	// A request of WriteBulk has at most bulkPartitions partitions, and little more than bulkBytes.
	bulkPartitions = sizes.Vary("coordinator.bulkPartitions", 512, 1)
	bulkBytes      = sizes.Vary("coordinator.bulkBytes", 1<<20, 64)
	// bulkRequests is how many of them are in flight.
	bulkRequests = sizes.Vary("coordinator.bulkRequests", 3, 1)
)

// maxRefusals is how often Persist repeats a write. The pauses double, and add up to about eight seconds.
const maxRefusals = 13

// Persist runs one write of a long statement or job, and repeats it while it is refused for overload. It also repeats it
// after the errors for which mayRepeat is true; that may be nil. It returns the write's last error, even if ctx has ended.
func Persist(ctx context.Context, mayRepeat func(error) bool, write func() error) error {
	for refusals := 0; ; refusals++ {
		err := write()
		if err == nil || refusals == maxRefusals {
			return err
		}
		refused := errors.As(err, new(*Overloaded)) || mayRepeat != nil && mayRepeat(err)
		if !refused || clock.Sleep(ctx, time.Millisecond<<refusals) != nil {
			return err
		}
	}
}

// WriteBulk sends any number of plain writes at QUORUM, in the order in which replicas store them. The writes must have
// their timestamps, so that a request can be repeated. After an error, any of them may have been applied.
func WriteBulk(ctx context.Context, write func(context.Context, *WriteRequest, func(error)), writes []Write) error {
	sorted := make([]*Write, len(writes))
	for i := range writes {
		sorted[i] = &writes[i]
	}
	slices.SortFunc(sorted, inStoredOrder)
	group, failed := errgroup.WithContext(ctx)
	group.SetLimit(bulkRequests)
	for len(sorted) > 0 && failed.Err() == nil {
		n, size := 0, 0
		for ; n < min(len(sorted), bulkPartitions) && size < bulkBytes; n++ {
			size += sorted[n].Mutation.Size()
		}
		some := sorted[:n]
		sorted = sorted[n:]
		group.Go(func() error { return sendBulk(ctx, write, some) })
	}
	if err := group.Wait(); err != nil || len(sorted) == 0 {
		return err
	}
	return ctx.Err()
}

func inStoredOrder(v, w *Write) int {
	a, b := &v.Mutation, &w.Mutation
	if order := cmp.Or(cmp.Compare(a.Storage, b.Storage), cmp.Compare(a.Token, b.Token)); order != 0 {
		return order
	}
	return bytes.Compare(a.Key, b.Key)
}

func sendBulk(ctx context.Context, write func(context.Context, *WriteRequest, func(error)), writes []*Write) error {
	timedOut := func(err error) bool { return errors.As(err, new(*Timeout)) }
	return Persist(ctx, timedOut, func() error {
		r := &WriteRequest{Level: consistency.Quorum, Kind: WriteUnloggedBatch, Writes: make([]Write, len(writes))}
		for i, w := range writes {
			r.Writes[i] = *w
		}
		return WriteAndWait(ctx, write, r)
	})
}
