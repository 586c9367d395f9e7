package node

import (
	"context"

	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/vnodes"
)

// sharePrepared lets the engine execute the writes that were prepared on other nodes of its datacenter.
func (n *instance) sharePrepared(life context.Context, engine *query.Engine) query.SharingEngine {
	c := n.cluster
	sharing := query.NewSharingEngine(query.PeerOptions{
		Self: c.self, Send: c.transport.Send, Go: c.waits.Go,
		Alive: func(id vnodes.HostID) bool { return c.Alive(id) && !c.transport.Broken(id) },
		Members: func() (members []rpc.Peer) {
			self, ok := c.log.State().Member(c.self)
			for _, m := range c.View().Ring.Nodes() {
				if ok && m.DC == self.DC {
					members = append(members, c.Peer(m))
				}
			}
			return members
		},
	}, engine)
	c.prepared.Store(sharing.Peers)
	n.metrics.CounterFunc("nodedb_prepared_from_peers_total",
		"Writes that this node prepared from another node's text, instead of answering UNPREPARED.",
		func() float64 { return float64(sharing.Peers.Adopted.Load()) })
	n.jobs.Go(func() { sharing.Peers.Restore(life) })
	return sharing
}
