package antientropy

import (
	"context"

	"github.com/nodedb/nodedb/antientropy/stream"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Survey returns a survey of ranges that move, under the ring of an epoch. needs is the newest epoch of their tables.
func (r *Repairer) Survey(ring, needs uint64) *stream.Survey {
	return &stream.Survey{Needs: max(ring, needs), Ring: ring, Now: r.Now().Unix(), Store: r.Store, Transport: r.Transport, Urgent: true}
}

// Exchange makes this node and another equal in a range that moves, under the ring of an epoch. Where it gives no error, all that the other held when it began is durable here. It goes
// as fast as both can.
func (r *Repairer) Exchange(ctx context.Context, t *schema.Table, span vnodes.Range, ring uint64, with *vnodes.Node) error {
	s := stream.Session{
		Table: t.Storage, Range: span, Needs: max(ring, t.Epoch), Ring: ring, Now: r.Now().Unix(), Store: r.Store, Transport: r.Transport, Apply: r.Apply,
		Urgent: true, Ordered: t.Ordered != nil,
	}
	out, err := s.Run(ctx, []stream.Peer{{ID: with.ID, Addr: r.Peer(with)}})
	if err != nil {
		return err
	}
	return out.Failed[with.ID]
}
