package node

import "github.com/nodedb/nodedb/gossip/rpc"

// gatedTransport sends no verb that is newer than the cluster version. All of a node's calls pass through it.
type gatedTransport struct {
	Transport
	clusterVersion func() byte
}

func (t gatedTransport) Send(c *rpc.Call) {
	if rpc.Gate(c, t.clusterVersion) {
		t.Transport.Send(c)
	}
}

// clusterVersion is the protocol version that all members understand; 0 until the first upgrade to version 10 ends.
func (n *Node) clusterVersion() byte { return byte(n.version.Load()) }
