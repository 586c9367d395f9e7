package txn

import (
	"context"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/message"
)

// bytesPerSlice counts reads in a round's weight: reading a slice takes about as long as proposing so many bytes.
const bytesPerSlice = 64

// allowance moves a request's deadline as its weight becomes known: by one timeout for each unit, but never beyond the
// client's own deadline.
type allowance struct {
	client   context.Context
	timeout  time.Duration
	weight   int
	distance time.Duration
	cancel   context.CancelFunc // of the last context that until made
}

// raise returns the context that replaces ctx, which nothing may be using meanwhile.
func (a *allowance) raise(ctx context.Context, weight int) context.Context {
	if weight <= a.weight {
		return ctx
	}
	until, _ := ctx.Deadline()
	until = coordinator.EndOf(a.client, until, time.Duration(weight-a.weight)*a.timeout)
	a.weight = weight
	return a.until(ctx, until)
}

// reach is raise for the distance of a request's partitions.
func (a *allowance) reach(ctx context.Context, distance time.Duration) context.Context {
	if distance <= a.distance {
		return ctx
	}
	until, _ := ctx.Deadline()
	until = coordinator.EndOf(a.client, until, timeoutTrips*(distance-a.distance))
	a.distance = distance
	return a.until(ctx, until)
}

// until returns a context that replaces ctx, and ends only at a deadline.
func (a *allowance) until(ctx context.Context, deadline time.Time) context.Context {
	a.release()
	ctx, a.cancel = context.WithDeadline(context.WithoutCancel(ctx), deadline)
	return ctx
}

func (a *allowance) release() {
	if a.cancel != nil {
		a.cancel()
	}
}

// allow gives the transaction the time for its participants and reads, and for proposals of so many bytes.
func (t *transactor) allow(bytes int) {
	t.ctx = t.allowance.raise(t.ctx, message.Weigh(len(t.parts), bytes+t.slices*bytesPerSlice))
	t.ctx = t.allowance.reach(t.ctx, farthest(t.parts))
	for _, p := range t.parts {
		p.ctx, p.allowance.weight = t.ctx, t.allowance.weight
	}
}
