package distributed

import (
	"context"

	"github.com/nodedb/nodedb/query/sql/eval"
)

// turn is a task's place among the node's workers. The task's context carries it.
type turn struct {
	workers *workers
	pace    eval.Pace
	leave   func() // nil while the task has no place
}

type turnKey struct{}

// take waits for a place.
func (t *turn) take(ctx context.Context, w *workers) context.Context {
	t.workers, t.leave = w, w.enter(ctx)
	return context.WithValue(ctx, turnKey{}, t)
}

func (t *turn) end() {
	if t.leave != nil {
		t.leave()
		t.leave = nil
	}
}

// idle calls f, which waits for other nodes. Meanwhile another task may have the caller's place.
func idle(ctx context.Context, f func()) {
	t, ok := ctx.Value(turnKey{}).(*turn)
	if !ok {
		f()
		return
	}
	t.pace.Wait(func() {
		t.end()
		f()
		t.leave = t.workers.enter(ctx)
	})
}
