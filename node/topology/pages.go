package node

import (
	"context"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storage"
)

// streamJob is one range of one table to fetch: from one replica, or merged from as many as a level needs.
type streamJob struct {
	table *schema.Table
	span  vnodes.Range
	from  *vnodes.Node // nil: at level
	level consistency.Level
	tries int // of one page
	// rounds: the source knows of lightweight transactions in the range.
	rounds bool
}

// fetch reads one range page by page and applies it here.
func (n *Node) fetch(ctx context.Context, j streamJob) error {
	request := coordinator.ReadRequest{Level: j.level, Table: j.table, Spec: storage.ReadSpec{
		Storage: j.table.Storage, Range: j.span, Now: n.clock.Seconds(), ByteLimit: streamPage,
	}}
	for failed := 0; ctx.Err() == nil; {
		page, err := n.readPage(ctx, j.from, &request)
		if err != nil {
			if failed++; failed >= j.tries {
				return err
			}
			select {
			case <-ctx.Done():
			case <-time.After(retryMove):
			}
			continue
		}
		failed = 0
		ms, stop, err := mutationsOf(j.table.Storage, page)
		if err != nil {
			return err
		}
		if err := n.applyWait(ms); err != nil {
			return err
		}
		if stop == nil {
			return nil
		}
		request.Spec.After = stop
	}
	return ctx.Err()
}

// readPage reads from one replica, or at the request's level.
func (n *Node) readPage(ctx context.Context, from *vnodes.Node, r *coordinator.ReadRequest) ([]byte, error) {
	type answer struct {
		page []byte
		err  error
	}
	ch := make(chan answer, 1)
	done := func(page []byte, err error) { ch <- answer{page, err} }
	if from != nil {
		n.coordinator.ReadFrom(from, r, done)
	} else {
		n.coordinator.Read(ctx, r, done)
	}
	a := <-ch
	return a.page, a.err
}

// applyWait writes what was read elsewhere, as much at a time as storage takes: a row may have grown beyond that.
func (n *Node) applyWait(ms []row.Mutation) error {
	parts := make([]row.Mutation, 0, len(ms))
	for i := range ms {
		parts = ms[i].Split(parts)
	}
	for len(parts) > 0 {
		now := row.Together(parts)
		ch := make(chan error, 1)
		n.engine.Apply(parts[:now], func(err error) { ch <- err })
		if err := <-ch; err != nil {
			return err
		}
		parts = parts[now:]
	}
	return nil
}

// mutationsOf turns a page into the mutations that write it, and gives where it stopped.
func mutationsOf(id row.StorageID, page []byte) ([]row.Mutation, *row.Position, error) {
	var r row.PageReader
	r.Reset(page)
	var ms []row.Mutation
	for {
		ev, err := r.Next()
		if err != nil {
			return nil, nil, err
		}
		switch ev {
		case row.PageEnd:
			return ms, r.Stop(), nil
		case row.PagePartition:
			ms = append(ms, row.Mutation{Storage: id, Token: r.Token, Key: r.Key, Header: r.HeaderBytes})
		case row.PageRow:
			m := &ms[len(ms)-1]
			m.Rows = append(m.Rows, row.Entry{Clustering: r.Clustering, Fragment: r.Row})
		}
	}
}
