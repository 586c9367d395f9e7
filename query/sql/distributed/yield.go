package distributed

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/query/sql/operators"
)

// A node is busy while it answers more than busyRequests of the application in busyLook.
const (
	busyLook     = 100 * time.Millisecond
	busyRequests = 20
)

// On a busy node a goroutine of a query works for a stint, then rests until all queries together have had no more than their share of the cores. A request
// that finds its core taken waits for the end of the stint, so the length of stints is what the slowest requests feel; the share decides how many do.
const (
	stint    = 30 * time.Microsecond
	busyPart = 5                      // queries get one in so many of the cores but one
	maxRest  = 100 * time.Millisecond // for one stint: reading a page of rows is one, however long it takes
)

// workers let queries have all cores of a node that has nothing else to do, and a share of those of a busy one.
type workers struct {
	all      chan struct{} // a place for each task that runs
	requests func() int64
	own      atomic.Int64 // of those, the reads by key that queries have made
	crowded  func()       // is told, once in busyLook, that queries run on a busy node
	look     atomic.Pointer[look]
	begun    time.Time
	paid     atomic.Int64 // the time after begun at which the rests for all stints so far end
}

type look struct {
	at       time.Time
	requests int64
	busy     bool
}

func newWorkers(cores int, requests func() int64, crowded func()) *workers {
	w := &workers{all: make(chan struct{}, cores), requests: requests, crowded: crowded, begun: time.Now()}
	w.look.Store(&look{at: w.begun})
	return w
}

// StopYielding lets queries run at full speed on a busy node. For tests only. REQUIRES: no query has begun.
func (r *Runner) StopYielding() { r.workers.requests = func() int64 { return 0 } }

func (w *workers) busy() bool {
	last := w.look.Load()
	if looks := int64(time.Since(last.at) / busyLook); looks > 0 {
		n := w.requests() - w.own.Load()
		now := &look{time.Now(), n, n-last.requests > looks*busyRequests}
		if w.look.CompareAndSwap(last, now) && now.busy {
			w.crowded()
		}
		return now.busy
	}
	return last.busy
}

// owe books a stint that has just ended, and gives the rest for it.
func (w *workers) owe(worked time.Duration) time.Duration {
	cost := min(worked*busyPart/time.Duration(max(1, cap(w.all)-1)), worked+maxRest)
	for {
		now, paid := time.Since(w.begun), w.paid.Load()
		until := max(now-worked, time.Duration(paid)) + cost
		if w.paid.CompareAndSwap(paid, int64(until)) {
			return until - now
		}
	}
}

// enter waits for a task's turn, and gives what ends it.
func (w *workers) enter(ctx context.Context) (leave func()) {
	select {
	case w.all <- struct{}{}:
	case <-ctx.Done():
		operators.Fail(context.Cause(ctx))
	}
	return func() { <-w.all }
}

// pace is the operators.Pace of one goroutine.
type pace struct {
	*workers
	since time.Time // the stint's beginning
	short bool
}

func (w *workers) newPace() *pace { return &pace{w, time.Now(), w.busy()} }

// Hurried implements operators.Pace.
func (p *pace) Hurried() bool { return p.short }

// Rest implements operators.Pace.
func (p *pace) Rest() {
	worked := time.Since(p.since)
	if worked < stint {
		return
	}
	if p.short = p.busy(); p.short {
		time.Sleep(p.owe(worked))
	}
	p.since = time.Now()
}

// Wait implements operators.Pace.
func (p *pace) Wait(f func()) {
	begun := time.Now()
	f()
	p.since = p.since.Add(time.Since(begun))
}
