// Package throttle limits the rate of work whose size is known only after it is done, such as a page that was read.
// It imports nothing of nodedb. Start reading at Bucket.
package throttle

import (
	"context"
	"sync"
	"time"
)

// Bucket is a token bucket that allows any debt. The zero value is ready, and is safe for concurrent use.
// It never reads the clock.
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
	return b.Book(now, Cost(n, perSecond), 0)
}

// Cost returns how long n units take at a positive rate.
func Cost(n int, perSecond float64) time.Duration {
	return time.Duration(float64(n) * float64(time.Second) / perSecond)
}

// Book accounts for a cost, and returns how long the caller must wait. Up to burst of earlier idle time pays for it.
func (b *Bucket) Book(now time.Time, cost, burst time.Duration) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	if earliest := now.Add(-burst); b.paid.Before(earliest) {
		b.paid = earliest
	}
	b.paid = b.paid.Add(cost)
	return max(b.paid.Sub(now), 0)
}

// Debt returns how long it takes until all charges so far are within the rate.
func (b *Bucket) Debt(now time.Time) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	return max(b.paid.Sub(now), 0)
}

// Forgive drops the debt.
func (b *Bucket) Forgive() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.paid = time.Time{}
}

// Limit is a rate that may change at any time, and the bucket of all work under it. The zero value has the rate 0, and
// is safe for concurrent use.
type Limit struct {
	mu      sync.Mutex
	rate    int64
	changed chan struct{}
	bucket  Bucket
}

// Set changes the rate. It forgives what was owed at the old rate, and ends the waits for that.
func (l *Limit) Set(perSecond int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if perSecond == l.rate {
		return
	}
	l.bucket.Forgive()
	if l.changed != nil {
		close(l.changed)
	}
	l.rate, l.changed = perSecond, nil
}

// Rate returns the rate, and a channel that is closed when it changes.
func (l *Limit) Rate() (perSecond int64, changed <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.rate, l.watch()
}

// watch returns the channel that the next change closes. REQUIRES: mu.
func (l *Limit) watch() <-chan struct{} {
	if l.changed == nil {
		l.changed = make(chan struct{})
	}
	return l.changed
}

// Book is Bucket.Book for a cost that depends on the rate, and returns the arguments of Wait. A rate of 0 or less
// means no limit. The rate does not change during cost, so no debt of an old rate survives.
func (l *Limit) Book(now time.Time, burst time.Duration, cost func(perSecond float64) time.Duration) (
	wait time.Duration, changed <-chan struct{},
) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.rate <= 0 {
		return 0, nil
	}
	return l.bucket.Book(now, cost(float64(l.rate)), burst), l.watch()
}

// Wait waits for a duration, unless the rate changes or ctx ends first. It reports whether it waited in full.
func Wait(ctx context.Context, d time.Duration, changed <-chan struct{}) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-changed:
	case <-ctx.Done():
	}
	return false
}
