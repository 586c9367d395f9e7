package distributed

import (
	"context"
	"sync"
	"time"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

const (
	// scanningTasks within garbageEvery are more than queries of tiny tables have.
	scanningTasks = 8
	garbageEvery  = 100 * time.Millisecond
)

// shortQueryRows is how many rows a query reads before its further tasks are bulk work.
var shortQueryRows = sizes.Vary[int64]("distributed.shortQueryRows", 4096, 4)

// workerSlots bounds the tasks that scan on this node, since each holds a page in memory. A role has one for each core.
type workerSlots struct {
	cores   int
	garbage func(besideRequests bool)
	hurried func() bool

	mu struct {
		sync.Mutex
		slots   sched.Slots[*workerSlot]
		entered int // tasks since looked
		looked  time.Time
	}
}

func newWorkers(cores int, o *Options) *workerSlots {
	w := &workerSlots{cores: cores, garbage: o.Garbage, hurried: func() bool { return o.Jobs.Scheduler().Hurried() }}
	w.mu.slots = sched.Slots[*workerSlot]{Limit: cores, PerOwner: true}
	return w
}

// workerSlot is a task's place among the node's workers. The task's context carries it, and stays on the task's goroutine.
type workerSlot struct {
	workers *workerSlots
	pace    *pace
	ready   chan struct{}

	// Under workers.mu:
	slot   *sched.Slot[*workerSlot] // nil while the task has no place
	queued bool
}

type workerSlotKey struct{}

func workerSlotOf(ctx context.Context) *workerSlot {
	t, _ := ctx.Value(workerSlotKey{}).(*workerSlot)
	return t
}

// enter waits for a place, and returns the task's context. The caller must end the slot.
func (w *workerSlots) enter(ctx context.Context) (context.Context, *workerSlot) {
	t := &workerSlot{workers: w, ready: make(chan struct{}, 1)}
	t.take(ctx)
	t.pace = newPace(ctx)
	return context.WithValue(ctx, workerSlotKey{}, t), t
}

func (t *workerSlot) take(ctx context.Context) {
	w, tag := t.workers, sched.From(ctx).Tag()
	w.mu.Lock()
	t.queued = true
	w.mu.slots.Push(tag, t)
	w.grant()
	scanning := w.countTask(tag)
	w.mu.Unlock()
	if scanning {
		w.garbage(w.hurried())
	}
	select {
	case <-t.ready:
	case <-ctx.Done():
		t.leave()
		eval.Fail(context.Cause(ctx))
	}
}

// ExpectGarbage gives a load room for its garbage for some seconds. That is the smaller room of scans even beside
// requests, because the larger one costs a load in fresh memory what it saves in collections.
func (r *Runner) ExpectGarbage() { r.workers.garbage(false) }

// countTask reports, at most once in garbageEvery, that queries are scanning. REQUIRES: mu.
func (w *workerSlots) countTask(tag sched.Tag) (scanning bool) {
	if w.mu.entered++; time.Since(w.mu.looked) < garbageEvery {
		return false
	}
	scanning = w.mu.entered >= scanningTasks || tag.Class == sched.Bulk
	w.mu.entered, w.mu.looked = 0, time.Now()
	return scanning
}

// grant gives the free places away. REQUIRES: mu.
func (w *workerSlots) grant() {
	for t, slot := w.mu.slots.Take(); slot != nil; t, slot = w.mu.slots.Take() {
		if !t.queued {
			w.mu.slots.Release(slot)
			continue
		}
		t.slot, t.queued = slot, false
		t.ready <- struct{}{}
	}
}

// leave gives up the place, or the wait for it.
func (t *workerSlot) leave() {
	w := t.workers
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.slots.Release(t.slot)
	t.slot, t.queued = nil, false
	w.grant()
}

func (t *workerSlot) end() {
	t.pace.End()
	t.leave()
}

// idle calls f, which waits for other nodes. Meanwhile another task may have the caller's place.
func idle(ctx context.Context, f func()) {
	t := workerSlotOf(ctx)
	if t == nil {
		f()
		return
	}
	t.pace.Wait(func() {
		t.leave()
		f()
		t.take(ctx)
	})
}

// pace is the eval.Pace of one goroutine.
type pace struct {
	sched.Task
	steps stepSizer
	began time.Time // of the step; zero if it isn't timed
}

func newPace(ctx context.Context) *pace { return &pace{Task: sched.Begin(ctx)} }

// paceOf returns the pace of the task that ctx belongs to, or else a new one.
func paceOf(ctx context.Context) *pace {
	if t := workerSlotOf(ctx); t != nil {
		return t.pace
	}
	return newPace(ctx)
}

// Rest implements eval.Pace.
func (p *pace) Rest() {
	if !p.Long() || !p.Hurried() {
		p.began = time.Time{}
		p.Checkpoint()
		return
	}
	if !p.began.IsZero() {
		p.steps.note(time.Since(p.began))
	}
	p.Checkpoint()
	p.began = time.Now()
}

// Wait implements eval.Pace.
func (p *pace) Wait(f func()) {
	p.Task.Wait(f)
	p.began = time.Time{}
}

// Stretch implements eval.Pace.
func (p *pace) Stretch() int { return 1 + p.steps.extra }

const (
	// stepTime is the time between two checkpoints beside requests: half of the shortest slice.
	stepTime = 50 * time.Microsecond
	// stepsInSample cover the operators of a page at least once.
	stepsInSample = 8
	maxStretch    = 8
)

// stepSizer gives cheap work longer steps. A step has a fixed cost, and 256 cached rows take only microseconds.
type stepSizer struct {
	extra   int // the stretch, less one
	steps   int
	longest time.Duration
}

func (s *stepSizer) note(took time.Duration) {
	if s.steps, s.longest = s.steps+1, max(s.longest, took); s.steps == stepsInSample || took > 2*stepTime {
		fitting := int(time.Duration(1+s.extra) * stepTime / max(1, s.longest))
		*s = stepSizer{extra: min(max(fitting, 1), maxStretch) - 1}
	}
}
