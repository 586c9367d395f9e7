package replica

import (
	"context"

	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/vnodes/base/sched"
)

// noteWrite tells the scheduler of a write that somebody waits for, unless that is long work.
func (r *Replica) noteWrite(m *message.WriteMessage) {
	if m.Tag.Class == sched.Short || m.Tag.Class == sched.Control {
		r.Scheduler.Served()
		r.Scheduler.AwaitsSync()
	}
}

// runBackground writes the messages that no client waits for, each when the scheduler lets it. Once ctx has ended it
// refuses them, until their queue is closed.
func (w *writer) runBackground(ctx context.Context, s *sched.Scheduler, queue <-chan queued) {
	for q := range queue {
		tag := sched.Tag{Class: sched.Maintenance, Owner: "hint_delivery"}
		if q.m != nil && q.m.Tag.Class == sched.Maintenance {
			tag = q.m.Tag
		}
		w.writeBackground(s.With(ctx, tag), &q)
	}
}

func (w *writer) writeBackground(ctx context.Context, q *queued) {
	sched.From(ctx).Disk(ctx, q.size)
	task := sched.Begin(ctx)
	defer task.End()
	w.backgroundBytes.Add(-int64(q.size))
	if ctx.Err() != nil {
		q.end(message.ErrClosing)
		return
	}
	b := w.newBatch()
	b.messages = append(b.messages, *q)
	w.write(b)
}
