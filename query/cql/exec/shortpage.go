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
func (w *walk) exhausted() (bool, error) {
	if w.o.wanted < 0 {
		return false, nil
	}
	late := w.late()
	switch {
	case late && w.o.open:
		w.o.wanted = min(w.o.wanted, w.o.count+1)
	case late && w.o.count == 0 && w.r.params.NeedsRow:
		return false, w.checkSearchTime()
	}
	return (late || w.crowds()) && !w.o.open, nil
}

// checkSearchTime ends the search for the first row of a page, unless the statement has a timeout of its own.
func (w *walk) checkSearchTime() error {
	if _, limited := w.r.ctx.Deadline(); limited || time.Since(w.begun) < maxSearchTime {
		return nil
	}
	return invalid("The query has found no further row in %v, and a driver could take an empty page for the end of "+
		"the result. Restrict the query by a key or an index, or add USING TIMEOUT 5m and raise the driver's timeout too",
		maxSearchTime)
}

// pausesBefore ends a late page between two partitions of an IN.
func (w *walk) pausesBefore(partitions []plan.Partition, i int) (bool, error) {
	if i == 0 {
		if len(partitions) > 1 {
			w.begun = time.Now()
		}
		return false, nil
	}
	if ends, err := w.exhausted(); !ends {
		return false, err
	}
	last := &partitions[i-1]
	w.pause(place{Position: row.Position{Token: last.Token, Key: last.Key, Done: true}})
	return true, nil
}
