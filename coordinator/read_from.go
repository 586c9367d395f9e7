package coordinator

import (
	"context"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// ReadFrom gives a page of what one other node holds, whatever the rest of the owners do: for who copies it. The request's level doesn't matter.
func (c *Coordinator) ReadFrom(n *vnodes.Node, r *ReadRequest, done func(page []byte, err error)) {
	view, admitted := c.Admission.Enter(c.Cluster)
	m := message.ReadMessage{Fence: c.ReadFence(view, r.Table), Spec: r.Spec}
	verb := rpc.VerbRead
	if r.Spec.Remains {
		verb = rpc.VerbReadRemains
	}
	m.Encode(func(body []byte) {
		c.Transport.Send(&rpc.Call{To: c.Cluster.Peer(n), Verb: verb, Body: body, Timeout: c.timeouts.Load().Range, Done: func(body []byte, err error) {
			admitted.Leave()
			var reply message.ReadReply
			if err == nil {
				err = reply.Decode(body)
			}
			done(append([]byte(nil), reply.Page...), err)
		}})
	})
}

// ReadFence gives the epochs that a read and its repairs run under. They carry no timestamp of this node: a clock that isn't trusted doesn't stop them.
func (c *Coordinator) ReadFence(view *view.View, t *schema.Table) message.Fence {
	f := message.Fence{Ring: view.Ring.Epoch(), Needs: max(view.Ring.Epoch(), t.Epoch, view.Horizons.Of(t.Storage).Needs(), view.LogsEpoch())}
	if c.Clock.Trusted() == nil {
		f.Clock = c.Clock.Tentative()
	}
	return f
}

// RoundsFrom returns a page of another node's Paxos state of a range, after the entry with a name.
func (c *Coordinator) RoundsFrom(
	n *vnodes.Node, t *schema.Table, r vnodes.Range, after string,
) (page *message.RoundsReply, err error) {
	view, admitted := c.Admission.Enter(c.Cluster)
	defer admitted.Leave()
	m := message.RoundsMessage{Fence: c.ReadFence(view, t), Storage: t.Storage, Range: r, After: after}
	answered := make(chan error, 1)
	done := func(body []byte, err error) {
		if err == nil {
			page, err = message.DecodeRoundsReply(body)
		}
		answered <- err
	}
	m.Encode(func(body []byte) {
		c.Transport.Send(&rpc.Call{
			To: c.Cluster.Peer(n), Verb: rpc.VerbRounds, Body: body, Timeout: c.timeouts.Load().Range, Done: done,
		})
	})
	err = <-answered
	return page, err
}

type excludedKey struct{}

// WithoutReplicas returns a context whose reads treat some replicas as down. That includes the reads that an index makes
// for them. Its reads and writes at ALL require only the other replicas, if those are a majority.
func WithoutReplicas(ctx context.Context, ids []vnodes.HostID) context.Context {
	return context.WithValue(ctx, excludedKey{}, ids)
}

// WithoutDown is WithoutReplicas for the members that are down now.
func (o *Options) WithoutDown(ctx context.Context) context.Context {
	var down []vnodes.HostID
	for _, n := range o.Cluster.View().Ring.Nodes() {
		if !o.Cluster.Alive(n.ID) {
			down = append(down, n.ID)
		}
	}
	return WithoutReplicas(ctx, down)
}

func excludedReplicas(ctx context.Context) []vnodes.HostID {
	ids, _ := ctx.Value(excludedKey{}).([]vnodes.HostID)
	return ids
}

// excused returns the replicas that a write at ALL does without.
func (op *writeOp) excused() []vnodes.HostID {
	if level := op.level(); level != consistency.All && level != consistency.AllExisting {
		return nil
	}
	return excludedReplicas(op.ctx)
}
