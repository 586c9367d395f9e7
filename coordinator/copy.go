package coordinator

import (
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// ReadFrom gives a page of what one other node holds, whatever the rest of the owners do: for who copies it. The request's level doesn't matter.
func (c *Coordinator) ReadFrom(n *vnodes.Node, r *ReadRequest, done func(page []byte, err error)) {
	view, admitted := c.Admission.Enter(c.Cluster)
	m := ReadMessage{Fence: c.readFence(view, r.Table), Spec: r.Spec}
	encode(m.encodeTo, func(body []byte) {
		c.Transport.Send(&rpc.Call{To: c.Cluster.Peer(n), Verb: rpc.VerbRead, Body: body, Timeout: c.timeouts.Load().Range, Done: func(body []byte, err error) {
			admitted.Leave()
			var reply ReadReply
			if err == nil {
				err = reply.decode(body)
			}
			done(append([]byte(nil), reply.Page...), err)
		}})
	})
}

// readFence gives the epochs that a read and its repairs run under. They carry no timestamp of this node: a clock that isn't trusted doesn't stop them.
func (c *Coordinator) readFence(view *View, t *schema.Table) Fence {
	f := Fence{Ring: view.Ring.Epoch(), Needs: max(view.Ring.Epoch(), t.Epoch, view.Horizons.Of(t.Storage).Needs(), view.logsEpoch)}
	if c.Clock.Trusted() == nil {
		f.Clock = c.Clock.Tentative()
	}
	return f
}
