package coordinator

import (
	"slices"

	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
)

// farClass says whether a write's consistency level depends on its calls to other datacenters.
func (op *writeOp) farClass() rpc.Class {
	if !slices.ContainsFunc(op.nodes, func(n nodeWrite) bool { return n.node.DC != op.c.DC }) {
		return rpc.Awaited
	}
	near := make([]*vnodes.Node, 0, 8)
	for i := range op.nodes {
		if n := &op.nodes[i]; n.alive && n.node.DC == op.c.DC {
			near = append(near, n.node)
		}
	}
	op.mu.Lock()
	defer op.mu.Unlock()
	for i := range op.targets {
		if !op.targets[i].tracker.Enough(near) {
			return rpc.Awaited
		}
	}
	return rpc.Unawaited
}

// dispatch sends a node's call, or adds it to those whose mutations cross the link to a datacenter once.
func (op *writeOp) dispatch(n *nodeWrite) {
	if !op.fanout.Takes(n.node) {
		op.c.Transport.Send(&n.call)
		return
	}
	parts := make([][]byte, len(n.targets))
	for i, t := range n.targets {
		parts[i] = op.targets[t].bytes
	}
	op.fanout.Add(n.node, &n.call, parts...)
}
