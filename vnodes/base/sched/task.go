package sched

import (
	"cmp"
	"context"
	"time"
)

// Task cuts the work of one goroutine into slices. It holds nothing, so a task that blocks or is abandoned delays no
// other. The zero value never waits.
//
//	task := sched.Begin(ctx)
//	defer task.End()
//	for _, r := range rows {
//		task.Checkpoint()
//		…
//	}
//
// All time outside Pause and Resume counts as CPU time. So a task pauses around waits, and around calls that have a task
// of their own, as reads of the store do.
type Task struct {
	ctx   context.Context
	flow  *Flow
	class Class

	began  time.Duration // of the slice, on the scheduler's clock; pauses move it
	slice  time.Duration
	queued bool // the queue has charged for the slice
	pauses int
	paused time.Duration // when the outermost pause began
}

// Begin starts a task of the context's flow. Unless its class is Short, it waits for its first slice. A task stops
// waiting when ctx ends, and leaves it to its caller to notice that.
func Begin(ctx context.Context) Task {
	f := From(ctx)
	if f == nil || f.tag.Class == Control {
		return Task{}
	}
	t := Task{ctx: ctx, flow: f, class: f.tag.Class}
	if t.class == Short {
		t.began, t.slice = f.scheduler.now(), firstSlice
	} else {
		f.scheduler.nextSlice(&t, 0)
	}
	return t
}

// Checkpoint waits for the next slice if this one is used up. It reads the clock, so it suits steps of 5 to 100 µs.
// The caller must hold no mutex that other work needs.
func (t *Task) Checkpoint() {
	if t.flow == nil || t.pauses > 0 {
		return
	}
	if used := t.flow.scheduler.now() - t.began; used >= t.slice {
		t.class = max(t.class, Bulk)
		t.flow.scheduler.nextSlice(t, used)
	}
}

// Long reports whether the task has left the class Short.
func (t *Task) Long() bool { return t.class != Short }

// Hurried reports whether slices are short, so that the steps between checkpoints should be short too.
func (t *Task) Hurried() bool { return t.flow != nil && t.flow.scheduler.hurried.Load() }

// Pause stops the task's clock until Resume. Pauses may nest.
func (t *Task) Pause() {
	if t.pauses++; t.pauses == 1 && t.flow != nil {
		t.paused = t.flow.scheduler.now()
	}
}

// Resume ends a pause.
func (t *Task) Resume() {
	if t.pauses--; t.pauses == 0 && t.flow != nil {
		t.began += t.flow.scheduler.now() - t.paused
	}
}

// Wait calls f during a pause.
func (t *Task) Wait(f func()) {
	t.Pause()
	defer t.Resume()
	f()
}

// End accounts for the last slice, and leaves the zero value.
func (t *Task) End() {
	if t.flow != nil && t.class != Short {
		end := t.paused
		if t.pauses == 0 {
			end = t.flow.scheduler.now()
		}
		t.flow.scheduler.endTask(t, end-t.began)
	}
	*t = Task{}
}

func (t *Task) tag() Tag {
	tag := t.flow.Tag()
	tag.Class = t.class
	return tag
}

// stepsPerCheckpoint suits steps of up to about a microsecond.
// A long slice has quietSteps more between its checkpoints.
const stepsPerCheckpoint, quietSteps = 32, 480

// Steps is a task for a loop that is often very short, such as one over the rows of a read. The task begins only after
// stepsPerCheckpoint steps, so a shorter loop costs nothing. The zero value is ready.
type Steps struct {
	task   Task
	shared *Task // used in place of task; see Join
	count  int
	begun  bool
}

// Add counts steps. Now and then it calls Checkpoint, and returns the error of a context that has ended.
func (s *Steps) Add(ctx context.Context, steps int) error {
	if s.count += steps; s.count < stepsPerCheckpoint {
		return nil
	}
	return s.checkpoint(ctx)
}

func (s *Steps) checkpoint(ctx context.Context) error {
	if s.count = 0; !s.begun {
		if s.shared, s.begun = sharedTask(ctx), true; s.shared == nil {
			s.task = Begin(ctx)
		}
	}
	task := &s.task
	if s.shared != nil {
		task = s.shared
	}
	if task.Checkpoint(); task.slice >= quietSlice {
		s.count = -quietSteps
	}
	return ctx.Err()
}

// End ends the task, and leaves the zero value.
func (s *Steps) End() {
	if s.begun {
		s.task.End()
	}
	s.shared, s.count, s.begun = nil, 0, false
}

// Estimate is a task whose work can't be timed, because it is mixed with waits or is passed on to other goroutines. The
// zero value is ready, and needs no end.
type Estimate struct {
	task Task
	used time.Duration
}

// Add counts work by its estimated CPU time, and waits for the next slice if this one is used up.
func (e *Estimate) Add(ctx context.Context, cost time.Duration) {
	if e.used += cost; e.used < cmp.Or(e.task.slice, firstSlice) {
		return
	}
	if e.task.flow == nil {
		e.task = Begin(AsBulk(ctx))
	} else {
		e.task.flow.scheduler.nextSlice(&e.task, e.used)
	}
	e.used = 0
}

// FormatCost estimates the CPU time of formatting one row of a result as text, given the result's size.
func FormatCost(rows, bytes int) time.Duration {
	const perRow, perByte = 100 * time.Nanosecond, 4 * time.Nanosecond
	return perRow + perByte*time.Duration(bytes/max(rows, 1))
}
