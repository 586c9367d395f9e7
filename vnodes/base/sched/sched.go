// Package sched divides a node's CPU and disk among short requests, bulk work and maintenance, and among roles and
// clients. DESIGN.md explains how. Start reading at Task, then Scheduler; policy.go has the decisions.
//
// A context carries the Flow that its work belongs to. Under any other context, as in a component's tests, nothing waits.
package sched

import (
	"context"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/metrics"
)

const (
	// probeEvery is how many requests pass before one goes through the queue, to find out whether the CPU is saturated.
	probeEvery = 128
	// maxYields is how often in a row a task's turn is put off for requests that have just come.
	maxYields = 4
	// idleYield is the duration below which a yield has found nothing else to run.
	idleYield = 15 * time.Microsecond
)

// Options of New. All may be zero.
type Options struct {
	Cores int     // default: GOMAXPROCS
	Quota float64 // the cores that the process may use on average; 0: all
	// Yield returns once a core has nothing else to run. With toThreads it also lets other threads of the machine run.
	Yield func(toThreads bool)
	// CPUTime returns the CPU time of the process.
	CPUTime func() time.Duration
	// Level returns the service level of a role. It must not block.
	Level   func(role string) Level
	Metrics *metrics.Registry
}

// Scheduler holds work back until a core is free, and then releases it in fair order. It is safe for concurrent use.
//
// Invariants:
//  1. The dispatcher runs exactly while the queue has waiters, so the scheduler needs no Close.
//  2. The dispatcher waits for nothing but a core, so no task can stop another by blocking.
type Scheduler struct {
	o        Options
	started  time.Time
	accounts accounts
	disk     disk

	hurried      atomic.Bool   // policy.hurried, when it was last asked
	shortWaiting atomic.Int32  // waiters of the class Short
	lastClient   atomic.Uint64 // the role and host of the last request
	otherClient  atomic.Bool   // lastClient has changed
	served       atomic.Bool   // see Served

	mu struct {
		sync.Mutex
		policy
		dispatching bool
	}
}

// New returns a node's scheduler, and registers its metrics.
func New(o Options) *Scheduler {
	if o.Cores == 0 {
		o.Cores = runtime.GOMAXPROCS(0)
	}
	if o.Yield == nil {
		o.Yield = func(bool) { runtime.Gosched() }
	}
	if o.CPUTime == nil {
		o.CPUTime = func() time.Duration { return 0 }
	}
	if o.Level == nil {
		o.Level = func(string) Level { return Level{} }
	}
	s := &Scheduler{o: o, started: time.Now()}
	s.mu.cores = o.Cores
	if o.Quota < float64(o.Cores) {
		s.mu.quota = o.Quota
	}
	s.accounts.init(o.CPUTime)
	s.register(o.Metrics)
	s.registerDisk(o.Metrics)
	return s
}

func (s *Scheduler) now() time.Duration { return time.Since(s.started) }

// Served notes that the node is serving a short request, for any coordinator. Tasks then run in short slices.
func (s *Scheduler) Served() {
	if s != nil && !s.served.Load() {
		s.served.Store(true)
	}
}

// Hurried reports whether the node has served short requests in about the last second, or since it was last asked.
func (s *Scheduler) Hurried() bool {
	if s == nil {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requestsCame(s.now())
	return s.hurried.Load()
}

// Saturated reports whether long work gets less than its guaranteed part of the cores.
func (s *Scheduler) Saturated() bool {
	if s == nil {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.behind(s.now())
}

// requestsCame reports whether short requests were served since the last call. REQUIRES: mu.
func (s *Scheduler) requestsCame(now time.Duration) bool {
	came := s.served.Swap(false)
	if came {
		s.mu.hurriedUntil = now + memory
	}
	s.hurried.Store(s.mu.hurried(now))
	return came
}

// noteClient notices when requests come from more than one role or host.
func (s *Scheduler) noteClient(f *Flow) {
	if client := f.account.id ^ f.tag.Client>>portBits; !s.otherClient.Load() && s.lastClient.Load() != client {
		s.otherClient.Store(s.lastClient.Swap(client) != 0)
	}
}

// admit queues short requests, unless their client is alone.
func (s *Scheduler) admit(ctx context.Context, f *Flow, size int) time.Duration {
	s.mu.Lock()
	now := s.now()
	if s.otherClient.Swap(false) {
		s.mu.contendedUntil = now + memory
	}
	price := s.accounts.price(now)
	if now >= s.mu.contendedUntil {
		s.mu.Unlock()
		return 0
	}
	tag := f.Tag()
	tag.Class = Short
	s.shortWaiting.Add(1)
	s.wait(ctx, now, tag, min(time.Duration(size)*price, maxSlice))
	waited := s.now() - now
	f.account.classes[Short].waited.Add(int64(waited))
	return waited
}

// nextSlice ends a task's slice, and waits for another.
func (s *Scheduler) nextSlice(t *Task, used time.Duration) {
	if t.class == Bulk {
		s.noteClient(t.flow)
	}
	s.mu.Lock()
	now := s.now()
	s.endSlice(t, now, used)
	t.began, t.slice = now, s.mu.unqueuedSlice(now, s.requestsCame(now))
	if used == 0 && s.mu.firstSliceAtOnce(now) {
		t.slice = quietSlice
	}
	if t.queued = t.slice == 0; !t.queued {
		s.mu.Unlock()
		return
	}
	t.slice = s.wait(t.ctx, now, t.tag(), 0)
	if t.slice == 0 { // its context has ended
		t.slice, t.queued = maxSlice, false
	}
	t.began = s.now()
	t.flow.account.classes[t.class].waited.Add(int64(t.began - now))
}

func (s *Scheduler) endTask(t *Task, used time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.endSlice(t, s.now(), used)
}

// endSlice charges what a slice really took. REQUIRES: mu.
func (s *Scheduler) endSlice(t *Task, now, used time.Duration) {
	if used == 0 && !t.queued {
		return
	}
	used = min(used, t.slice+maxSlice) // beyond that, it has most likely waited
	t.flow.account.classes[t.class].cpu.Add(int64(used))
	s.mu.worked(now, used)
	if t.queued {
		used -= t.slice
	} else if s.mu.queue.len() == 0 {
		return // idle capacity is free
	}
	p := s.pathOf(t.tag())
	s.mu.queue.charge(&p, used)
}

func (s *Scheduler) pathOf(tag Tag) path {
	if tag.Class == Maintenance {
		return pathOf(tag, Level{})
	}
	return pathOf(tag, s.o.Level(tag.Owner))
}

// wait queues, and returns what was granted, or 0 if ctx has ended. REQUIRES: mu, which it unlocks.
func (s *Scheduler) wait(ctx context.Context, now time.Duration, tag Tag, cost time.Duration) time.Duration {
	w := &waiter{tag: tag, path: s.pathOf(tag), cost: cost, ready: make(chan struct{})}
	s.mu.push(now, w)
	if !s.mu.dispatching {
		s.mu.dispatching = true
		go s.dispatch(tag.Class != Short && s.mu.hurried(now) && !s.mu.behind(now))
	}
	s.mu.Unlock()
	select {
	case <-w.ready:
		return w.cost
	case <-ctx.Done():
		s.mu.Lock()
		defer s.mu.Unlock()
		w.gone = true
		return 0
	}
}

// dispatch releases a round of waiters whenever a core is free, until none is left. polite says that a task is first
// in the queue, that the node serves short requests, and that the queue is not behind.
func (s *Scheduler) dispatch(polite bool) {
	var room [8]*waiter
	for more := true; more; {
		began := s.now()
		now := s.awaitCore(began, polite)
		chosen := s.mu.round(now, now-began, room[:0])
		more = s.mu.queue.len() > 0
		s.mu.dispatching = more
		polite = more && s.mu.first().tag.Class != Short && s.mu.hurried(now) && !s.mu.behind(now)
		s.mu.Unlock()
		for _, w := range chosen {
			if w.tag.Class == Short {
				s.shortWaiting.Add(-1)
			}
			close(w.ready)
		}
	}
}

// awaitCore yields until a core is idle, or the first waiter must not be put off any longer. It locks mu, and returns
// the time.
func (s *Scheduler) awaitCore(before time.Duration, polite bool) time.Duration {
	for yields := 1; ; yields++ {
		s.o.Yield(polite)
		s.mu.Lock()
		now := s.now()
		busy := s.requestsCame(now) && now-before > idleYield && !s.mu.behind(now)
		if s.shortWaiting.Load() > 0 || yields == maxYields { // the queue's order decides
			return now
		}
		var pause time.Duration
		if s.mu.quota > 0 {
			pause = s.mu.quotaPause(now, s.o.CPUTime())
		}
		if !busy && pause == 0 {
			return now
		}
		s.mu.Unlock()
		time.Sleep(pause)
		before = now
	}
}
