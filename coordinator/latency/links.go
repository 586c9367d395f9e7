package latency

import (
	"time"

	"github.com/nodedb/nodedb/vnodes"
)

// Network is what Links requires of rpc.Transport.
type Network interface {
	RoundTrip(vnodes.HostID) time.Duration
	Broken(vnodes.HostID) bool
}

// Links describes the network as one node sees it. Whatever chooses among nodes, or sizes a wait, asks it.
type Links struct {
	Self    vnodes.HostID
	DC      string
	Network Network
	// Health is required for ordering replicas.
	Health interface{ Unhealthy(vnodes.HostID) bool }
}

// minDistance keeps a node of another datacenter behind the local ones until its delay is measured.
const minDistance = time.Millisecond

// Distance returns the round-trip time to a node of another datacenter. It is 0 within the datacenter, which the
// constant waits are made for.
func (l *Links) Distance(n *vnodes.Node) time.Duration {
	if n.DC == l.DC {
		return 0
	}
	return max(minDistance, l.Network.RoundTrip(n.ID))
}

// Farthest returns the greatest Distance among those nodes that a request may have to wait for.
func (l *Links) Farthest(ring *vnodes.Ring, nodes []*vnodes.Node) (distance time.Duration) {
	for _, n := range nodes {
		if n.DC != l.DC && ring.Awaited(n) {
			distance = max(distance, l.Distance(n))
		}
	}
	return distance
}

// Broken reports whether calls to a node fail now. Gossip may still find the node up, through other nodes.
func (l *Links) Broken(id vnodes.HostID) bool { return id != l.Self && l.Network.Broken(id) }
