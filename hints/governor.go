package hints

import (
	"slices"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/base/throttle"
)

// What a governor goes by.
const (
	// paceBurst is how much may be sent at once after a pause.
	paceBurst = 100 * time.Millisecond
	// firstRate is the bytes a second at which a replay begins, so that it builds no queue before a slow link.
	firstRate = 4 << 20
	// raiseEvery is how often the rate doubles.
	raiseEvery = 250 * time.Millisecond
	// minRate is the bytes a second below which shedding doesn't lower the rate.
	minRate = 128 << 10
	// firstShedPause doubles each time a peer sheds again, up to maxShedPause.
	firstShedPause = 100 * time.Millisecond
	maxShedPause   = 5 * time.Second
)

// governor keeps one peer's hints within the operator's limit. If the peer sheds hints, it pauses and halves the rate.
// It is pure. The schedulers of both nodes make way for requests.
type governor struct {
	limit float64 // bytes a second
	rate  float64 // bytes a second, at most limit
	chunk int64   // Options.BatchBytes

	bucket throttle.Bucket
	raised time.Time // when the rate last doubled

	shedPause time.Duration
	shedUntil time.Time
}

func newGovernor(limit, chunk int64, now time.Time) *governor {
	return &governor{limit: float64(limit), rate: min(firstRate, float64(limit)), chunk: chunk, raised: now}
}

// adjust applies a changed limit at once, and forgives what was owed to the old one. It also raises the rate.
func (g *governor) adjust(now time.Time, limit int64) {
	if float64(limit) != g.limit {
		g.limit, g.rate = float64(limit), min(max(g.rate, firstRate), float64(limit))
		g.bucket.Forgive()
	}
	if min(now.Sub(g.raised), now.Sub(g.shedUntil)) >= raiseEvery {
		g.rate, g.raised = min(2*g.rate, g.limit), now
	}
}

// shed is told that the peer had no room.
func (g *governor) shed(now time.Time) {
	if now.Before(g.shedUntil) {
		return // batches that were under way together
	}
	g.rate = max(g.rate/2, min(minRate, g.limit))
	if now.Sub(g.shedUntil) > maxShedPause {
		g.shedPause = 0 // long ago
	}
	g.shedPause = min(max(2*g.shedPause, firstShedPause), maxShedPause)
	g.shedUntil = now.Add(g.shedPause)
}

// batch is how many bytes may go in one message: a tenth of a second's, so that a low rate has no bursts.
func (g *governor) batch() int64 { return min(g.chunk, int64(g.rate*paceBurst.Seconds())) }

// delay is how long to wait before the next message.
func (g *governor) delay(now time.Time) time.Duration {
	return max(g.bucket.Debt(now), g.shedUntil.Sub(now), 0)
}

// sent takes bytes from the bucket, which may go below zero: the next message waits for it.
func (g *governor) sent(now time.Time, n int64) {
	g.bucket.Book(now, throttle.Cost(int(n), g.rate), paceBurst)
}

// deliveryJob is the name of the job that replays hints.
const deliveryJob = "hint_delivery"

// Tag returns the tag under which replicas apply this store's hints.
func (s *Store) Tag() sched.Tag {
	return sched.Tag{Class: sched.Maintenance, Owner: deliveryJob, Urgency: uint8(s.urgency.Load())}
}

// updateUrgency raises the job's share as the hints of a running replay near their maximum age or size: from half of a
// limit on, and fully at seven eighths. Hints for a peer that is down don't count, since no share would help them.
func (s *Store) updateUrgency(scheduler *sched.Scheduler) {
	limits, now, used := s.limits.Load(), s.o.Now(), 0.0
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.mu.peers {
		first := slices.IndexFunc(p.segments, func(seg *segment) bool { return seg.settled < seg.records })
		if p.replaying && first >= 0 {
			age := now.Sub(time.UnixMilli(p.segments[first].oldestMs))
			used = max(used, float64(p.bytes)/float64(limits.MaxBytes), float64(age)/float64(limits.MaxAge))
		}
	}
	const calm, urgent = 0.5, 0.875
	urgency := int(sched.MaxUrgency * min(max((used-calm)/(urgent-calm), 0), 1))
	s.urgency.Store(int32(urgency))
	scheduler.SetUrgency(deliveryJob, urgency)
}
