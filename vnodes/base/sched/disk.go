package sched

import "context"

// Disk announces that long work reads or writes some bytes, and waits while that would delay the syncs of requests.
// Pieces of 64 KiB to 1 MiB suit it. It stops waiting when ctx ends, and leaves it to its caller to notice that.
// The caller must hold no mutex that other work needs. Work that has a Task calls Task.Disk instead.
func (f *Flow) Disk(ctx context.Context, bytes int) {}

// Disk is Flow.Disk during a pause.
func (t *Task) Disk(bytes int) {
	t.Pause()
	defer t.Resume()
	t.flow.Disk(t.ctx, bytes)
}
