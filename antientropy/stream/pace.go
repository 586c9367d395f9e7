package stream

import (
	"context"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/base/throttle"
)

const (
	// paceBurst is how much may be read at once after a pause: as much as a timer comes late at any rate.
	paceBurst = 5 * time.Millisecond
	// leastWait is what a timer is worth: shorter waits add up.
	leastWait = time.Millisecond
	// turnsPerSecond bounds what one reader takes at a time, because all others wait until that is paid for.
	turnsPerSecond = 32
)

// Pace applies anti_entropy_throttle to all that a node reads to repair, purge and scrub, for itself and for others.
// It is only a ceiling: the scheduler makes that work yield to requests. nil is no bound.
type Pace struct{ limit *throttle.Limit }

// NewPace makes a pace under a node's throttle of repair.
func NewPace(limit *throttle.Limit) *Pace { return &Pace{limit} }

// bound returns how many of n bytes should be read at once.
func (p *Pace) bound(n int) int {
	if p != nil {
		if rate, _ := p.limit.Rate(); rate > 0 {
			return int(min(int64(n), rate/turnsPerSecond))
		}
	}
	return n
}

// Take accounts for n bytes, and waits until they are due or the throttle changes.
func (p *Pace) Take(ctx context.Context, n int) error {
	if p == nil {
		return ctx.Err()
	}
	now := time.Now()
	delay, changed := p.limit.Book(now, paceBurst, func(rate float64) time.Duration { return throttle.Cost(n, rate) })
	if delay >= leastWait {
		throttle.Wait(ctx, delay, changed)
		sched.From(ctx).NoteThrottled(time.Since(now))
	}
	return ctx.Err()
}
