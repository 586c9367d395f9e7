package topology

import (
	"bytes"
	"context"
	"slices"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storeapi"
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
	// salvaged says that this node has most rows of the range, which are then not written again.
	salvaged bool
	// noPaxosState is set if a survey found no state of lightweight transactions on the source, so none is requested.
	noPaxosState bool
	// hasPaxosState is set if the source has state of lightweight transactions in the range.
	hasPaxosState bool
}

// fetch reads one range page by page and applies it here.
func (tm *Manager) fetch(ctx context.Context, j streamJob) error {
	// The read has no Now, so that a wrong clock strips no value from the rows that move.
	request := coordinator.ReadRequest{Level: j.level, Table: j.table, Spec: storeapi.ReadSpec{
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
		if j.salvaged {
			err = applyHealed(tm.Store, withoutStored(ctx, tm.Store, request.Spec, ms))
		} else {
			err = tm.ApplyLocally(ms)
		}
		if err != nil {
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
func (tm *Manager) ApplyLocally(ms []row.Mutation) error { return tm.Store.ApplyParts(splitRows(ms)) }

// applyHealed is ApplyLocally for the rows of a damaged range.
func applyHealed(store *storage.Engine, ms []row.Mutation) error {
	return store.Reserve().ApplyHealed(splitRows(ms))
}

func splitRows(ms []row.Mutation) []row.Mutation {
	parts := make([]row.Mutation, 0, len(ms))
	for i := range ms {
		parts = ms[i].Split(parts)
	}
	return parts
}

// withoutStored removes from another replica's page what the same page of this node has too. A copy from each replica
// would fill the disk.
func withoutStored(ctx context.Context, store *storage.Engine, spec storeapi.ReadSpec, ms []row.Mutation) []row.Mutation {
	spec.Remains = true
	page, err := store.Read(ctx, &spec, nil)
	if err != nil {
		return ms
	}
	own, _, _ := row.PageMutations(spec.Storage, page) // after an error, all is written
	headers, rows := map[string][]byte{}, map[[2]string][]byte{}
	for _, m := range own {
		key := string(m.Key)
		headers[key] = m.Header
		for _, r := range m.Rows {
			rows[[2]string{key, string(r.Clustering)}] = r.Fragment
		}
	}
	var lacking []row.Mutation
	for _, m := range ms {
		key := string(m.Key)
		m.Rows = slices.DeleteFunc(m.Rows, func(r row.Entry) bool {
			return bytes.Equal(r.Fragment, rows[[2]string{key, string(r.Clustering)}])
		})
		if len(m.Rows) > 0 || !bytes.Equal(m.Header, headers[key]) {
			lacking = append(lacking, m)
		}
	}
	return lacking
}
