package distributed

import (
	"context"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/base/budget"
)

const (
	// usualOutcome is the size up to which a task's rows aren't charged: their number is bounded by maxAhead.
	usualOutcome = 4 << 20
	// maxKeptCost bounds the Cost of another node's plan that is kept for its next task.
	maxKeptCost = 2 << 20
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
