package node

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/query/server/native"
	"github.com/nodedb/nodedb/vnodes"
)

type recordedEvents []string

func (r *recordedEvents) NotifyTopology(at netip.AddrPort, change native.TopologyChange) {
	*r = append(*r, fmt.Sprintf("%s %d", change, at.Port()))
}

func (r *recordedEvents) NotifyStatus(at netip.AddrPort, up bool) {
	*r = append(*r, fmt.Sprintf("up=%t %d", up, at.Port()))
}

func TestEventsAreTrueOfTheirAddress(t *testing.T) {
	member := func(id byte, port int, state vnodes.NodeState) vnodes.Node {
		return vnodes.Node{ID: vnodes.HostID{id}, Address: fmt.Sprint("127.0.0.1:", port), State: state, DC: "dc",
			Tokens: []vnodes.Token{vnodes.Token(id)}}
	}
	old := member(1, 1, vnodes.StateNormal)
	before := vnodes.NewRing(1, []vnodes.Node{old, member(2, 1, vnodes.StateJoining)})
	for want, now := range map[string][]vnodes.Node{
		"NEW_NODE 1, up=true 1":      {member(2, 1, vnodes.StateNormal)},
		"REMOVED_NODE 1, NEW_NODE 2": {member(2, 2, vnodes.StateNormal)},
		"":                           {old}, // The replacement was aborted.
	} {
		var events recordedEvents
		notifyMembers(&events, before, vnodes.NewRing(2, now), func(m *vnodes.Node) netip.AddrPort {
			return netip.MustParseAddrPort(m.Address)
		})
		if got := strings.Join(events, ", "); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestAMinorityDoesNotCallOthersDown(t *testing.T) {
	// Gossip says d(own) or u(p). A check finds nothing (.), doubt (?), this node cut off (!), or the member cut off (a).
	settled := strings.Repeat(".", settleChecks)
	ring := vnodes.NewRing(1, []vnodes.Node{{ID: vnodes.HostID{1}, DC: "dc", Tokens: []vnodes.Token{1}}})
	for steps, want := range map[string]string{
		"d..u": "DU", "d?!!..u" + settled: "U", "d?!" + settled: "D", "d.?!!" + settled: "DUD", "aa..": "U", "ad.": "D",
	} {
		var s statusEvents
		got := ""
		send := func(_ *vnodes.Node, up bool) { got += map[bool]string{true: "U", false: "D"}[up] }
		for _, step := range steps {
			if step == 'd' || step == 'u' {
				s.changed(ring.Nodes()[0], step == 'u', send)
				continue
			}
			away := func(vnodes.HostID) bool { return step == 'a' }
			s.check(ring, outlook{doubtful: step == '?' || step == '!', cutOff: step == '!', sendsAway: away}, send)
		}
		if got != want {
			t.Errorf("%s: got %q, want %q", steps, got, want)
		}
	}
}
