package antientropy

import (
	"context"
	"time"

	"github.com/nodedb/nodedb/antientropy/stream"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
)

// Agree compares a range that this node owns with others, in a session that begins after the call and reads it all. nil: all that any owner held then is on all.
func (r *Repairer) Agree(ctx context.Context, table row.StorageID, span vnodes.Range) error {
	r.refresh()
	r.mu.Lock()
	t := r.mu.tasks[taskKey{table, span.Lower()}]
	r.mu.Unlock()
	if t == nil || t.rng != span {
		return errMoved
	}
	if err := r.await(ctx, t); err != nil {
		return err
	}
	var trusted stream.Stamps
	_, err := r.drive(ctx, t, nil, trusted)
	return err
}

// await makes a task busy, once it isn't.
func (r *Repairer) await(ctx context.Context, t *task) error {
	for !r.claim(t) {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(busyWait):
		}
	}
	return nil
}

// Pace has other reading in the background share the throttle of comparisons: it waits until so many bytes are due.
func (r *Repairer) Pace(ctx context.Context, bytes int, took time.Duration) error {
	return r.pace.Take(ctx, bytes, took)
}
