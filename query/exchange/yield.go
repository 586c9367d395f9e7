package exchange

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/query/flow"
)

// A node is busy while it answers more than busyRequests of the application in busyLook.
const (
	busyLook     = 100 * time.Millisecond
	busyRequests = 20
	stint        = 150 * time.Microsecond
	maxStintRest = 2 * time.Millisecond
	maxRest      = 100 * time.Millisecond
)

// workers let scans have all cores of a node that has nothing else to do, and of a busy one half of them for half of the time.
type workers struct {
	all, half chan struct{}
	requests  func() int64
	look      atomic.Pointer[look]
}

type look struct {
	at       time.Time
	requests int64
	busy     bool
}

func newWorkers(cores int, requests func() int64) *workers {
	w := &workers{all: make(chan struct{}, cores), half: make(chan struct{}, max(1, cores/2)), requests: requests}
	w.look.Store(&look{at: time.Now()})
	return w
}

func (w *workers) busy() bool {
	last := w.look.Load()
	if looks := int64(time.Since(last.at) / busyLook); looks > 0 {
		n := w.requests()
		last = &look{time.Now(), n, n-last.requests > looks*busyRequests}
		w.look.Store(last)
	}
	return last.busy
}

// rests gives what one goroutine of a query calls between batches. While all cores compute, nobody looks for requests: so on a busy node it works in short stints.
func (w *workers) rests() func() {
	since := time.Now()
	return func() {
		if worked := time.Since(since); worked > stint {
			if w.busy() {
				time.Sleep(min(worked, maxStintRest))
			}
			since = time.Now()
		}
	}
}

// enter waits for a turn, and gives what ends it.
func (w *workers) enter(ctx context.Context) (leave func()) {
	places := w.all
	if w.busy() {
		places = w.half
	}
	select {
	case places <- struct{}{}:
	case <-ctx.Done():
		flow.Fail(context.Cause(ctx))
	}
	begun := time.Now()
	return func() {
		if places == w.half {
			time.Sleep(min(time.Since(begun), maxRest))
		}
		<-places
	}
}
