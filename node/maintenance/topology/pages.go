package topology

import (
	"context"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storage"
)

// streamJob is one range of one table to fetch, either from one source or at a consistency level.
type streamJob struct {
	table *schema.Table
	span  vnodes.Range
	from  *vnodes.Node // the source, or nil to read at level
	level consistency.Level
	tries int // attempts for each page
	// remains accepts a source that has lost rows of the range.
	remains bool
	// noPaxosState is set if a survey found no state of lightweight transactions on the source, so none is requested.
	noPaxosState bool
	// hasPaxosState is set if the source has state of lightweight transactions in the range.
	hasPaxosState bool
}

// fetch reads one range page by page and applies it here.
func (tm *Manager) fetch(ctx context.Context, j streamJob) error {
	// The read has no Now, so that a wrong clock strips no value from the rows that move.
	request := coordinator.ReadRequest{Level: j.level, Table: j.table, Spec: storage.ReadSpec{
		Storage: j.table.Storage, Range: j.span, ByteLimit: streamPage, Remains: j.remains,
	}}
	for failed := 0; ctx.Err() == nil; {
		page, err := tm.readPage(ctx, j.from, &request)
		if err != nil {
			if failed++; failed >= j.tries {
				return err
			}
			_ = clock.Sleep(ctx, retryInterval) // the loop checks ctx
			continue
		}
		failed = 0
		ms, stop, err := row.PageMutations(j.table.Storage, page)
		if err != nil {
			return err
		}
		if err := tm.ApplyLocally(ms); err != nil {
			return err
		}
		if stop == nil {
			return nil
		}
		request.Spec.After = stop
	}
	return ctx.Err()
}

// readPage reads from one replica or, if from is nil, at the request's consistency level.
func (tm *Manager) readPage(ctx context.Context, from *vnodes.Node, r *coordinator.ReadRequest) ([]byte, error) {
	type answer struct {
		page []byte
		err  error
	}
	ch := make(chan answer, 1)
	done := func(page []byte, err error) { ch <- answer{page, err} }
	if from != nil {
		tm.Coordinator.ReadFrom(from, r, done)
	} else {
		tm.Coordinator.Read(ctx, r, done)
	}
	a := <-ch
	return a.page, a.err
}

// ApplyLocally writes mutations that were read from other nodes. It splits them, because a row may have grown beyond
// what the store accepts in one write.
func (tm *Manager) ApplyLocally(ms []row.Mutation) error {
	parts := make([]row.Mutation, 0, len(ms))
	for i := range ms {
		parts = ms[i].Split(parts)
	}
	return tm.Store.ApplyParts(parts)
}
