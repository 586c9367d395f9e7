package simnet

import (
	"time"

	"github.com/nodedb/nodedb/vnodes"
)

// contact is what a node knows of a peer that it has called.
type contact struct {
	addr   string
	failed bool // the last call found the peer unreachable
}

// middle is the hash that gives a message the mean delay.
const middle = 1 << 63

// RoundTrip implements rpc.Transport: it is the mean delay of an empty request and its response.
func (x *Node) RoundTrip(id vnodes.HostID) time.Duration {
	n := x.net
	n.mu.Lock()
	defer n.mu.Unlock()
	c, ok := x.contacts[id]
	if !ok {
		return 0
	}
	f := &flight{from: x}
	return n.latency(message{flight: f, from: x.addr, to: c.addr}, middle) +
		n.latency(message{flight: f, from: c.addr, to: x.addr, response: true}, middle)
}

// Broken implements rpc.Transport. As with TCP, a node learns of a cut only from a call that fails.
func (x *Node) Broken(id vnodes.HostID) bool {
	n := x.net
	n.mu.Lock()
	defer n.mu.Unlock()
	c := x.contacts[id]
	if !c.failed {
		return false
	}
	peer := n.mu.nodes[c.addr]
	return peer == nil || !peer.serving || n.severed(x.addr, c.addr) || n.severed(c.addr, x.addr)
}
