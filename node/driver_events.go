package node

import (
	"net/netip"
	"slices"
	"sync"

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
		// Only UP makes drivers reconnect to a known address at once.
		if address.rival(before, m) != nil || known && old.State == vnodes.StateLeaving {
			drivers.NotifyStatus(address(m), true)
		}
	}
}

// settleChecks is how many health checks, half a second apart, gossip gets to find all members after a partition.
const settleChecks = 20

// driverStatus is what drivers know of a member that they may be avoiding.
type driverStatus uint8

const (
	downUntold driverStatus = iota + 1
	downTold
	sendingAway // the member is up, but may have sent drivers away
)

// outlook is the result of a health check.
type outlook struct {
	doubtful  bool // the members that seem down may be serving
	cutOff    bool
	sendsAway func(vnodes.HostID) bool
}

// statusEvents decides when drivers hear UP and DOWN. gocql obeys DOWN at once and UP only after 10 seconds, so a node
// in a minority would leave it without the healthy nodes. A wrong UP only costs an attempt to connect.
type statusEvents struct {
	mu      sync.Mutex
	members map[vnodes.HostID]driverStatus
	quiet   int // the number of checks until DOWN is sent again
}

// changed takes gossip's news. DOWN waits for the next check.
func (s *statusEvents) changed(m *vnodes.Node, up bool, send func(m *vnodes.Node, up bool)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if up {
		delete(s.members, m.ID)
		send(m, true)
	} else {
		s.set(m, downUntold)
	}
}

func (s *statusEvents) set(m *vnodes.Node, status driverStatus) {
	if s.members == nil {
		s.members = map[vnodes.HostID]driverStatus{}
	}
	s.members[m.ID] = status
}

// check sends the events that are due. A node that is cut off retracts each DOWN, and repeats the true ones later.
func (s *statusEvents) check(ring *vnodes.Ring, now outlook, send func(m *vnodes.Node, up bool)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.quiet = max(s.quiet-1, 0); now.doubtful {
		s.quiet = settleChecks
	}
	for _, m := range ring.Nodes() {
		switch status := s.members[m.ID]; {
		case status == downUntold && s.quiet == 0:
			s.set(m, downTold)
			send(m, false)
		case status == downTold && now.cutOff:
			s.set(m, downUntold)
			send(m, true)
		case status == sendingAway && !now.sendsAway(m.ID):
			delete(s.members, m.ID)
			send(m, true)
		case status == 0 && now.sendsAway(m.ID):
			s.set(m, sendingAway)
		}
	}
}
