package index

import (
	"context"
	"slices"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/readrepair"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// hadIndex reports whether a global index was complete when a snapshot was taken.
func hadIndex(s *coordinator.SnapshotRead, t *schema.Table, x *schema.Index) bool {
	then, ok := s.View.Catalog.TableByStorage(t.Storage)
	return ok && slices.ContainsFunc(then.Indexes, func(old *schema.Index) bool { return old.Storage == x.Storage && !old.Building })
}

// readPage waits for one page.
func (c *Coordinator) readPage(ctx context.Context, until time.Time, request coordinator.ReadRequest) (page []byte, err error) {
	done := make(chan struct{})
	c.core.SendRead(ctx, &request, until, func(p []byte, e error) {
		page, err = p, e
		close(done)
	})
	<-done
	return page, err
}

// entriesSince returns the entries that are live at a snapshot or now. Entries are plain writes, so the snapshot lacks
// those of the transactions that were under way, and the sweep may have removed others since.
func (r *indexRead) entriesSince(request coordinator.ReadRequest, until time.Time) ([]byte, error) {
	then, err := r.c.readPage(r.ctx, until, request)
	if err != nil {
		return nil, err
	}
	request.Snapshot = nil
	now, err := r.c.readPage(r.ctx, until, request)
	if err != nil {
		return nil, err
	}
	live, stop, err := row.PageMutations(request.Spec.Storage, now)
	if err != nil {
		return nil, err
	}
	for i := range live {
		live[i].Header = nil
		live[i].Rows = slices.DeleteFunc(live[i].Rows, func(e row.Entry) bool { return !row.View(e.Fragment).LiveAt(r.now) })
	}
	merged, err := readrepair.Merge(request.Spec.Storage, [][]byte{then, request.Spec.PageOf(live, stop)}, false)
	if err != nil {
		return nil, err
	}
	return merged.Page, nil
}
