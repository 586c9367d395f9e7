package vnodes

import (
	"fmt"
	"slices"
	"strings"
)

// This file extends RangeMove to ranges with replicas on standby. Quorums rest on the active replicas, so S1 to S4 are
// kept among those. A replica on standby takes part while it is reachable. Otherwise it catches up when its datacenter
// returns, and hands over the rows of a range that it has lost before it deletes them.

// isOwnTarget is IsTarget while no member is absent.
func (m RangeMove) isOwnTarget(n *Node) bool {
	switch {
	case m.gains(n):
		return true
	case m.datacenters == nil || !m.Moving() || len(m.Old) == 0:
		return false
	case m.restsOnStandby():
		return Includes(m.Datacenters().Counted(m.New), n.ID)
	}
	return m.seenBy(n).gains(n)
}

// Requires reports whether the move can't settle without a target. REQUIRES: IsTarget(target).
func (m RangeMove) Requires(target *Node) bool {
	return Includes(m.Datacenters().Counted(m.New), target.ID) || slices.ContainsFunc(m.Old, leavesCluster)
}

// leavesCluster reports whether a node is no member after the move, so that it can't hand over anything later.
func leavesCluster(n *Node) bool { return n.State == StateLeaving || n.State == StateLeavingRead }

// ownSources is Sources while no member is absent.
func (m RangeMove) ownSources(target *Node, ready, lost func(*Node) bool) (sources []*Node, err error) {
	if m.datacenters == nil {
		return m.sourcesOf(target, ready, lost)
	}
	var required []*Node
	if m.restsOnStandby() {
		required = m.Datacenters().Counted(m.Old)
	} else if seen := m.seenBy(target); seen.gains(target) {
		if sources, err = seen.sourcesOf(target, ready, lost); err != nil {
			return nil, err
		}
	}
	for _, n := range m.Old {
		if !Includes(m.New, n.ID) && (ready(n) || leavesCluster(n)) {
			required = union(required, []*Node{n})
		}
	}
	if missing := unready(required, ready, lost); len(missing) > 0 {
		return nil, fmt.Errorf("data must still be streamed from %s, although a datacenter is on standby: start these "+
			"nodes again or, if they are permanently lost, remove them", strings.Join(missing, ", "))
	}
	for _, n := range required {
		if !lost(n) && n.ID != target.ID && !Includes(sources, n.ID) {
			sources = append(sources, n)
		}
	}
	return sources, nil
}

// restsOnStandby reports whether the range moves between datacenters, and its quorums rest on replicas on standby before
// or after the move. All replicas that count afterwards then stream from all that count before.
func (m RangeMove) restsOnStandby() bool {
	ds := m.Datacenters()
	return (len(ds.Among(m.Old, Active)) == 0 || len(ds.Among(m.New, Active)) == 0) && !inOneDatacenter(m.All())
}

// seenBy returns the move among the replicas that are active or in a node's own datacenter.
func (m RangeMove) seenBy(n *Node) RangeMove {
	ds := m.Datacenters().With(Datacenter{Name: n.DC})
	m.Replicas = &Replicas{Old: ds.Among(m.Old, Active), New: ds.Among(m.New, Active)}
	return m
}
