package stream

import (
	"context"
	"sync"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/throttle"
	"github.com/nodedb/nodedb/vnodes/row"
)

const (
	// paceBurst is how much may be read at once after a pause, beside no requests: as much as a timer comes late at any rate.
	paceBurst = 5 * time.Millisecond
	// leastWait is what a timer is worth: shorter waits add up.
	leastWait = time.Millisecond
	// late is by how much a timer may be late before the machine counts as busy, and maxBrake how many times slower that makes us at most.
	late     = 3 * time.Millisecond
	maxBrake = 16
	// minBraked is the bytes a second below which it doesn't slow us: that is no load, and answers would come after their deadlines.
	minBraked = 1 << 20
)

// Pace bounds what a node reads to compare and repair, for itself and for others together. Three things slow it down:
//
//	throttle so many bytes a second, never exceeded
//	requests while the node has some, reading rests after each page, in proportion to what that took: a request waits for one short page, seldom
//	timers   that come late: the processors have more to do than they can, whoever asks it of them; up to maxBrake times slower, until they come in time again
//
// nil is no bound.
type Pace struct {
	// Live says what part of a table is neither deleted nor expired, 0 to 1; nil: all. Set it before the first use.
	Live func(row.StorageID) float64

	pacer *background.Pacer
	now   func() time.Time
	mu    struct {
		sync.Mutex
		brake int
		rate  int64 // that the brake was learned at
	}
}

// NewPace makes a pace under a node's throttle of repair.
func NewPace(pacer *background.Pacer) *Pace { return &Pace{pacer: pacer, now: time.Now} }

// Take accounts for n bytes, which took so long to read and to sum, and waits until they are due or the throttle changes.
func (p *Pace) Take(ctx context.Context, n int, took time.Duration) error {
	if p == nil {
		return ctx.Err()
	}
	delay, changed := p.reserve(n, took)
	if due := p.now().Add(delay); delay >= leastWait && throttle.Wait(ctx, delay, changed) {
		p.felt(p.now().Sub(due))
		return nil
	}
	return ctx.Err()
}

// takeOf is Take for a page of a table. Only its live part is paid for by rests: a purge waits for a comparison, so with rests for dead rows a round that is late
// would make the next one later, without end.
//
// took includes the waits for a processor and for the log's sync. On a busy machine those would multiply the rests, so
// rests alone never slow a scan of whole pages below minBraked.
func (p *Pace) takeOf(ctx context.Context, table row.StorageID, n int, took time.Duration) error {
	if p != nil && p.Live != nil {
		took = time.Duration(float64(took) * p.Live(table))
	}
	longestRest := time.Duration(max(n, pageBytes)) * time.Second / minBraked
	return p.Take(ctx, n, min(took, longestRest/background.RestFactor))
}

func (p *Pace) reserve(n int, took time.Duration) (time.Duration, <-chan struct{}) {
	burst, rest := paceBurst, time.Duration(0)
	if p.pacer.Requested() {
		burst, rest = 0, background.Rest(took, background.RestFactor)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.pacer.Repair.Book(p.now(), burst, func(perSecond float64) time.Duration {
		if p.mu.rate != int64(perSecond) {
			p.mu.rate, p.mu.brake = int64(perSecond), 1
		}
		return max(rest, throttle.Cost(n*p.mu.brake, perSecond))
	})
}

// felt learns from how late a timer was.
func (p *Pace) felt(lateness time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if lateness > late {
		p.mu.brake = min(2*p.mu.brake, maxBrake, max(1, int(p.mu.rate/minBraked)))
	} else if p.mu.brake > 1 {
		p.mu.brake--
	}
}
