package vnodes

import (
	"fmt"
	"slices"
	"strings"
)

// RangeMerge decides who merges a range from whom while a datacenter is withdrawing or returning. It is pure. Only old
// replicas take part: moves are suspended, and their targets stream afterwards.
//
// Take any write or Paxos state that a quorum held before the status changed. Once every target has merged:
//
//	M1  After a withdrawal, every active replica holds it, provided that there are Datacenters.Overlap of them.
//	M2  After a return, every returning replica holds it.
//
// coordinator/consistency/model_test.go checks the rule together with the quorums (DATACENTERS.md).
type RangeMerge struct{ *Replicas }

// IsTarget reports whether a node has to merge the range before the status may settle.
func (m RangeMerge) IsTarget(n *Node) bool {
	if n.State == StateRemoving || !Includes(m.Old, n.ID) || inOneDatacenter(m.Old) {
		return false
	}
	ds := m.Datacenters()
	status := ds.Get(n.DC).Status
	return status == Returning || status == Active && ds.Overlap(m.Old) > 0
}

// Sources returns the replicas that a target merges from, or an error that names the replicas to wait for. A replica
// is ready once it has applied the status: from then on it takes part in no quorum of the earlier kind.
// REQUIRES: IsTarget(target).
func (m RangeMerge) Sources(target *Node, ready, lost func(*Node) bool) ([]*Node, error) {
	ds := m.Datacenters()
	counted := ds.Counted(m.Old)
	usable := func(nodes []*Node) []*Node {
		return slices.DeleteFunc(slices.Clone(nodes), func(n *Node) bool { return !ready(n) || lost(n) })
	}
	sources := usable(counted)
	enough := 2*len(sources) > len(counted) && ds.Get(target.DC).Status == Returning && !Includes(counted, target.ID)
	if missing := unready(counted, ready, lost); !enough && len(missing) > 0 {
		return nil, fmt.Errorf("too few replicas of a range are reachable to merge it; waiting for %s: start them or, "+
			"if they are permanently lost, remove them", strings.Join(missing, ", "))
	}
	if len(sources) < ds.Overlap(m.Old) { // the loss was accepted, but need not happen if others still answer
		sources = append(sources, usable(ds.Among(m.Old, Withdrawing))...)
	}
	return slices.DeleteFunc(sources, func(n *Node) bool { return n.ID == target.ID }), nil
}

// Needs reports whether a withdrawal needs some of the given replicas to meet every earlier quorum.
func (m RangeMerge) Needs(some map[HostID]bool) bool {
	ds := m.Datacenters()
	active := ds.Among(m.Old, Active)
	others := slices.DeleteFunc(slices.Clone(active), func(n *Node) bool { return some[n.ID] })
	return len(others) < min(len(active), ds.Overlap(m.Old))
}

// unready returns the addresses of the nodes that are neither ready nor lost.
func unready(nodes []*Node, ready, lost func(*Node) bool) (addresses []string) {
	for _, n := range nodes {
		if !ready(n) && !lost(n) {
			addresses = append(addresses, n.Address)
		}
	}
	return addresses
}
