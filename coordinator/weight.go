package coordinator

import (
	"context"
	"time"
)

// The weight of a round says how much longer it may take than an ordinary one, which has weight 0. Its timeout grows
// with it, and so does the time for which others leave it alone. They would otherwise preempt every attempt.
const (
	bytesPerWeight        = 2 << 20
	participantsPerWeight = 32
	bytesPerSlice         = 64 // reading a slice takes about as long as proposing so many bytes
	maxWeight             = MaxTransactionBytes/bytesPerWeight + MaxParticipants/participantsPerWeight

	// GracePerWeight is added to a turn at a partition, and to the age at which a replica recovers a vote.
	GracePerWeight = 500 * time.Millisecond
)

// weigh returns the weight of a round that proposes so many bytes in all.
func weigh(participants, bytes int) int {
	weight := min(bytes, MaxTransactionBytes) / bytesPerWeight
	if participants > largeVote {
		weight += participants / participantsPerWeight
	}
	return weight
}

// Weight estimates the weight of the vote's transaction from the size of one of its proposals.
func (v *Vote) Weight(proposal int) int {
	return weigh(len(v.Participants), len(v.Participants)*proposal)
}

// allowance moves a request's deadline as its weight becomes known: by one timeout for each unit, but never beyond the
// client's own deadline.
type allowance struct {
	client  context.Context
	timeout time.Duration
	weight  int
	cancel  context.CancelFunc // of the last context that raise made
}

// raise returns the context that replaces ctx, which nothing may be using meanwhile.
func (a *allowance) raise(ctx context.Context, weight int) context.Context {
	if weight <= a.weight {
		return ctx
	}
	until, _ := ctx.Deadline()
	until = endOf(a.client, until, time.Duration(weight-a.weight)*a.timeout)
	a.release()
	a.weight = weight
	ctx, a.cancel = context.WithDeadline(context.WithoutCancel(ctx), until)
	return ctx
}

func (a *allowance) release() {
	if a.cancel != nil {
		a.cancel()
	}
}

// allow gives the transaction the time for its participants and reads, and for proposals of so many bytes.
func (t *transactor) allow(bytes int) {
	t.ctx = t.allowance.raise(t.ctx, weigh(len(t.parts), bytes+t.slices*bytesPerSlice))
	for _, p := range t.parts {
		p.ctx, p.allowance.weight = t.ctx, t.allowance.weight
	}
}
