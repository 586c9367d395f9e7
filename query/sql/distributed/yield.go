package distributed

import (
	"context"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/base/background"
)

const (
	// While queries run, the node looks at the latency of its requests every lookEvery. If the last look is longer ago
	// than quietAfter, no query ran in between.
	lookEvery  = 100 * time.Millisecond
	quietAfter = time.Second
	// scanningTasks from one look to the next are more than queries of tiny tables have.
	scanningTasks = 8

	// stint is how long a query's goroutine works before it lets waiting requests run.
	stint = 30 * time.Microsecond
	// The garbage collector and compactions take cores too, so every pollEvery-th stint assumes that all are taken.
	pollEvery = 4
	// restCredit is how much of a rest that was too long is made up for. Go's timers can be a millisecond late.
	restCredit = 2 * time.Millisecond
	// maxRest limits the rest for one stint. Reading a page of rows is one stint, however long it takes.
	maxRest = 100 * time.Millisecond
	// maxDebt limits the rests that are booked ahead. Stints that waited for a slow replica overlap, and would otherwise
	// add up to a sleep of many times that wait, for all queries.
	maxDebt = quietAfter / 2
)

// workers gives queries the CPU time that requests don't need. Beside requests, queries work in short stints and yield
// after each. If requests are late all the same, queries also rest, to stay within their share of the cores.
type workers struct {
	all      chan struct{} // a slot for each running task
	latency  func() Latencies
	requests *background.Watch
	yield    func(allCoresTaken bool)
	garbage  func(besideRequests bool)
	begun    time.Time

	nextLook atomic.Int64  // since begun
	busy     atomic.Bool   // there were requests before the last look
	part     atomic.Uint64 // the bits of share.part
	entered  atomic.Int64  // tasks since the last look
	stints   atomic.Int64  // that ended beside requests
	paid     atomic.Int64  // the time since begun at which the rests for all stints so far end
	rested   atomic.Int64  // ns

	mu struct {
		sync.Mutex
		share  share
		looked time.Duration // since begun
		seen   Latencies
	}
}

func newWorkers(cores int, o *Options) *workers {
	w := &workers{all: make(chan struct{}, cores), latency: o.Latency, yield: o.Yield, garbage: o.Garbage, begun: time.Now()}
	w.requests = o.Jobs.Pacer.Watch(background.ShortRequests, 0, int64(time.Second/lookEvery))
	w.mu.share.part = 1
	w.part.Store(math.Float64bits(1))
	return w
}

// StopYielding lets queries run at full speed on a busy node. For tests only. REQUIRES: no query has begun.
func (r *Runner) StopYielding() { r.workers.nextLook.Store(math.MaxInt64) }

// CPUShare returns the part of the cores that queries were last allowed to use, from 0.1 to 1.
func (r *Runner) CPUShare() float64 { return r.workers.allowed() }

// Rested returns how long the goroutines of queries have slept to stay within their share, all together.
func (r *Runner) Rested() time.Duration { return time.Duration(r.workers.rested.Load()) }

func (w *workers) allowed() float64 { return math.Float64frombits(w.part.Load()) }

// besideRequests reports whether the node is serving requests, and adjusts the share when a look is due.
func (w *workers) besideRequests(now time.Duration) bool {
	if due := w.nextLook.Load(); int64(now) >= due && w.nextLook.CompareAndSwap(due, int64(now+lookEvery)) {
		w.look(now)
	}
	return w.busy.Load()
}

func (w *workers) look(now time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	all, passed := w.latency(), now-w.mu.looked
	requests := all
	for i := range requests {
		requests[i].Sub(&w.mu.seen[i])
	}
	w.mu.seen, w.mu.looked = all, now
	w.mu.share.adjust(&requests, float64(passed)/float64(lookEvery), passed < quietAfter)
	w.part.Store(math.Float64bits(w.mu.share.part))
	// One request in each look makes a node busy. A load that ended long ago is noticed by the next look.
	busy := w.requests.Busy(w.begun.Add(now))
	w.busy.Store(busy)
	if scanning := w.entered.Swap(0) >= scanningTasks; busy || scanning {
		w.garbage(busy)
	}
}

// owe books a stint that has just ended, and returns the rest for it.
func (w *workers) owe(now, worked time.Duration) time.Duration {
	part := w.allowed()
	if part == 1 {
		return 0
	}
	cost := min(time.Duration(float64(worked)/(part*float64(cap(w.all)))), worked+maxRest)
	for {
		paid := w.paid.Load()
		until := min(max(now-worked-restCredit, time.Duration(paid))+cost, now+maxDebt)
		if w.paid.CompareAndSwap(paid, int64(until)) {
			return until - now
		}
	}
}

// enter waits for a task's turn, and returns the function that ends it.
func (w *workers) enter(ctx context.Context) (leave func()) {
	select {
	case w.all <- struct{}{}:
	case <-ctx.Done():
		eval.Fail(context.Cause(ctx))
	}
	w.entered.Add(1)
	return func() { <-w.all }
}

// pace is the eval.Pace of one goroutine.
type pace struct {
	*workers
	since time.Duration // the stint's beginning, since workers.begun
	last  int64         // the number of its last stint
	short bool
}

func (w *workers) newPace() *pace {
	now := time.Since(w.begun)
	return &pace{workers: w, since: now, last: w.stints.Load(), short: w.besideRequests(now)}
}

// Hurried implements eval.Pace.
func (p *pace) Hurried() bool { return p.short }

// Rest implements eval.Pace.
func (p *pace) Rest() {
	now := time.Since(p.begun)
	worked := now - p.since
	if worked < stint {
		return
	}
	if p.short = p.besideRequests(now); !p.short {
		p.since = now
		return
	}
	// The stints that ended since this goroutine's last one tell how many goroutines are working.
	number := p.stints.Add(1)
	working := max(int(number-p.last), len(p.all))
	if rest := p.owe(now, worked); rest > 0 {
		time.Sleep(rest)
		p.rested.Add(int64(rest))
	} else {
		p.yield(working >= cap(p.all) || number%pollEvery == 0)
	}
	p.since, p.last = time.Since(p.begun), number
}

// Wait implements eval.Pace.
func (p *pace) Wait(f func()) {
	begun := time.Now()
	f()
	p.since += time.Since(begun)
}
