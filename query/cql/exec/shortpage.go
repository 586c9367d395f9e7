package exec

import (
	"context"
	"time"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/vnodes/row"
)

// late reports whether the client's page has used its time: maxPageTime, or half of what its deadline allows.
func (w *walk) late() bool {
	if w.begun.IsZero() {
		w.begun = time.Now()
	}
	return time.Since(w.begun) > maxPageTime || HalfSpent(w.r.ctx, w.begun)
}

// HalfSpent reports whether some work has used half of the time from its beginning to the deadline of ctx.
func HalfSpent(ctx context.Context, begun time.Time) bool {
	deadline, limited := ctx.Deadline()
	return limited && time.Until(deadline) < time.Since(begun)
}

// exhausted reports whether a paged SELECT has run out of time or memory, so that its page ends short. A page can't end
// inside a group, so the open group of a late page becomes its last.
func (w *walk) exhausted() bool {
	if w.o.wanted < 0 {
		return false
	}
	late := w.late()
	if late && w.o.open {
		w.o.wanted = min(w.o.wanted, w.o.count+1)
	}
	return (late || w.crowds()) && !w.o.open
}

// pausesBefore ends a late page between two partitions of an IN.
func (w *walk) pausesBefore(partitions []plan.Partition, i int) bool {
	if i == 0 && len(partitions) > 1 {
		w.begun = time.Now()
	}
	if i == 0 || !w.exhausted() {
		return false
	}
	last := &partitions[i-1]
	w.pause(place{Position: row.Position{Token: last.Token, Key: last.Key, Done: true}})
	return true
}
