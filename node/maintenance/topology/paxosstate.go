package topology

import (
	"context"
	"slices"

	"github.com/nodedb/nodedb/antientropy/stream"
	"github.com/nodedb/nodedb/coordinator/acceptor"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storage"
)

// paxosPages reads the Paxos state of a range in parts of about acceptor.PageBytes, which end between partitions.
type paxosPages struct {
	read  func(after string) (*message.RoundsReply, error)
	table *schema.Table
	rest  vnodes.Range // what has not been returned yet
	held  []storage.Pair
	done  bool
}

// next returns the next part of the range, and all of its state. REQUIRES: !done.
func (p *paxosPages) next() (part vnodes.Range, entries []storage.Pair, err error) {
	for {
		after := ""
		if len(p.held) > 0 {
			after = p.held[len(p.held)-1].Key
		}
		page, err := p.read(after)
		if err != nil {
			return part, nil, err
		}
		p.held = append(p.held, page.Entries...)
		if p.done = !page.More || len(page.Entries) == 0; p.done {
			return p.rest, p.held, nil
		}
		cut := len(p.held) - 1 // the last partition may go on in the next page
		for last := p.boundary(cut); cut > 0 && p.boundary(cut-1) == last; {
			cut--
		}
		if cut > 0 {
			end := p.boundary(cut - 1)
			part, p.rest = vnodes.RangeBetween(p.rest.Lower(), end), vnodes.RangeBetween(end, p.rest.Upper())
			entries, p.held = p.held[:cut], slices.Clone(p.held[cut:])
			return part, entries, nil
		}
	}
}

// boundary returns the boundary behind the partition of a held entry.
func (p *paxosPages) boundary(i int) vnodes.Boundary {
	token, key := acceptor.PartitionOf(p.table.Storage, p.held[i].Key)
	if p.table.Ordered == nil { // only ordered tables have many partitions in one token
		key = nil
	}
	return vnodes.Boundary{Token: token, Key: string(key)}
}

// paxosStateOf returns a reader of the source's Paxos state of a job's range.
func (tm *Manager) paxosStateOf(ctx context.Context, job streamJob) *paxosPages {
	read := func(after string) (page *message.RoundsReply, err error) {
		if job.noPaxosState {
			return &message.RoundsReply{}, nil
		}
		for tries := job.tries; ; tries-- {
			err = stream.InWindow(ctx, tm.Transport, job.from.ID, func() (err error) {
				page, err = tm.Coordinator.RoundsFrom(job.from, job.table, job.span, after)
				return err
			})
			if err == nil || tries <= 1 || clock.Sleep(ctx, retryInterval) != nil {
				return page, err
			}
		}
	}
	return &paxosPages{read: read, table: job.table, rest: job.span}
}

// withPaxosState calls rows to stream a range, and transfers the source's Paxos state with it. State is read before its
// rows and stored after them, so the data of every commit in it is here by then. Only the first part of the state is
// held while the range streams; the rows of each further part are compared again. Unpublished changes come along too.
func (tm *Manager) withPaxosState(ctx context.Context, ring uint64, job *streamJob, rows func() error) error {
	part := *job
	for pages := tm.paxosStateOf(ctx, *job); !pages.done; {
		span, paxosState, err := pages.next()
		if err != nil {
			return err
		}
		part.span, job.hasPaxosState = span, len(paxosState) > 0
		if err := rows(); err != nil {
			return err
		}
		if err := tm.Changes.CopyOutbox(ctx, job.from, job.table.Storage, span); err != nil {
			return err
		}
		if err := tm.Replica.Acceptor.Adopt(paxosState); err != nil {
			return err
		}
		rows = func() error { return tm.exchange(ctx, ring, &part) }
	}
	return nil
}
