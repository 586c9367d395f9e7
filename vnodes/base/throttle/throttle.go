// Package throttle limits the rate of work whose size is known only after it is done, such as a page that was read.
// It imports nothing of nodedb. Start reading at Bucket.
package throttle

import (
	"sync"
	"time"
)

// Bucket is a token bucket that saves no tokens while idle and allows any debt. The zero value is ready, and is safe
// for concurrent use. It never reads the clock.
//
// Invariant: callers that wait as long as Charge says never exceed the rate together, even after a pause.
//
// golang.org/x/time/rate does not fit: its burst is both the largest charge and the credit saved while idle.
type Bucket struct {
	mu   sync.Mutex
	paid time.Time // when all charges so far are within the rate
}

// Charge accounts for n units, and returns how long the caller must wait. A rate of 0 or less means no limit.
func (b *Bucket) Charge(now time.Time, n int, perSecond float64) time.Duration {
	if perSecond <= 0 {
		return 0
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	cost := time.Duration(float64(n) * float64(time.Second) / perSecond)
	wait := max(b.paid.Sub(now), 0) + cost
	b.paid = now.Add(wait)
	return wait
}
