package distributed

import (
	"context"
	"time"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/base/budget"
)

const (
	// usualOutcome is the size up to which a task's rows aren't charged: their number is bounded by maxAhead.
	usualOutcome = 4 << 20
	// maxKeptCost bounds the Cost of another node's plan that is kept for its next task.
	maxKeptCost = 2 << 20
	// A cursor that holds largeCursor bytes, and whose client has been away for abandonedAfter, gives way to other requests.
	largeCursor    = 16 << 20
	abandonedAfter = time.Second
)

// chargeOutcome charges for the rows of a task that wait to be taken, or fails.
func chargeOutcome(ctx context.Context, m *budget.Meter, o *outcome) (size int) {
	for _, b := range o.batches {
		size += b.Bytes()
	}
	m.Open(ctx, nil)
	eval.Check(m.Charge(max(0, size-usualOutcome)))
	return size
}

// chargeStatement charges for the plan and the values, which a cursor keeps after its request has ended, or fails.
func (c *cursor) chargeStatement() {
	size := c.plan.Cost
	for _, v := range c.terms.Values {
		size += len(v)
	}
	eval.Check(c.memory.Charge(int64(size)))
}

// Reclaim ends the query that holds the most memory while it waits for its client, if that is much.
func (r *Runner) Reclaim() {
	r.mu.Lock()
	defer r.mu.Unlock()
	var largest *cursor
	most := int64(largeCursor)
	for _, c := range r.mu.cursors {
		since := c.idle.Load()
		if held := c.memory.Held(); held >= most && since != 0 && time.Since(time.Unix(0, since)) >= abandonedAfter {
			largest, most = c, held
		}
	}
	if largest != nil {
		largest.cancel(errGone)
		delete(r.mu.cursors, largest.id)
	}
}
