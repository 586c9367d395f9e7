package node

import (
	"net/netip"
	"slices"

	"github.com/nodedb/nodedb/query/server/native"
	"github.com/nodedb/nodedb/vnodes"
)

// driverEvents sends events to CQL drivers. An event names an address and no host id, so it must be true of the member
// that drivers now find at that address.
type driverEvents interface {
	NotifyTopology(netip.AddrPort, native.TopologyChange)
	NotifyStatus(at netip.AddrPort, up bool)
}

// addressOf returns the address that drivers use for a member.
type addressOf func(*vnodes.Node) netip.AddrPort

// rival returns another member that system.peers lists at the address of m, or nil.
func (address addressOf) rival(ring *vnodes.Ring, m *vnodes.Node) *vnodes.Node {
	at, members := address(m), ring.Nodes()
	i := slices.IndexFunc(members, func(other *vnodes.Node) bool {
		listed := other.State != vnodes.StateJoining && other.State != vnodes.StateWaiting
		return listed && other.ID != m.ID && address(other) == at
	})
	if i < 0 {
		return nil
	}
	return members[i]
}

// notifyMembers tells drivers which members have left and joined between two rings.
func notifyMembers(drivers driverEvents, before, now *vnodes.Ring, address addressOf) {
	for _, old := range before.Nodes() {
		if _, still := now.Node(old.ID); !still && address(old).IsValid() && address.rival(now, old) == nil {
			drivers.NotifyTopology(address(old), native.RemovedNode)
		}
	}
	for _, m := range now.Nodes() {
		old, known := before.Node(m.ID)
		if m.State != vnodes.StateNormal || known && old.State == vnodes.StateNormal || !address(m).IsValid() {
			continue
		}
		drivers.NotifyTopology(address(m), native.NewNode)
		if address.rival(before, m) != nil { // Only UP makes Java and Python reconnect to a known address at once.
			drivers.NotifyStatus(address(m), true)
		}
	}
}
