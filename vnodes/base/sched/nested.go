package sched

import (
	"context"
)

// Join returns the task that a caller has put into ctx, or else begins one and puts it there. Steps under the returned
// context use that task's slices too. A loop over small pages needs that: on a saturated node, each page would queue
// for a long slice and then give most of it back. Only the caller's goroutine may use the context for Join and Steps.
func Join(ctx context.Context) (_ context.Context, task *Task, end func()) {
	if task = sharedTask(ctx); task != nil {
		return ctx, task, func() {}
	}
	if task = new(Begin(ctx)); task.flow != nil {
		shared := task.flow.derive(ctx, task.flow.tag.Class)
		shared.task, ctx = task, shared
	}
	return ctx, task, task.End
}

// Pause pauses the task that Join has put into ctx, if there is one.
func Pause(ctx context.Context) (resume func()) {
	task := sharedTask(ctx)
	if task == nil {
		return func() {}
	}
	task.Pause()
	return task.Resume
}

// sharedTask returns the task that Steps use under a context, or nil.
func sharedTask(ctx context.Context) *Task {
	if f := From(ctx); f != nil && f.tag.Class != Control {
		return f.task
	}
	return nil
}
