package vnodes

import (
	"fmt"
	"slices"
	"strings"
)

// RangeMove decides who streams a range from whom while the range changes replicas. It is pure.
//
// A replica is departing (only in Old), arriving (only in New) or staying (in both). A scope is a set of replicas among
// which a consistency level counts: all of them, and under NetworkTopologyStrategy also each datacenter. A replica is
// lost if an operator has said that it never returns.
//
// Take any write or Paxos state that at least one old replica holds which is not lost. Once every target has streamed:
//
//	S1  Some new replica holds it. If a departing replica held it, every target holds it.
//	S2  If a majority of a scope's old replicas held it, a majority of that scope's new replicas holds it.
//	S3  If a majority of any scope held it, every replica of a datacenter that was added holds it.
//	S4  If a majority of a datacenter that was dropped held it, every new replica holds it.
//
// The rule: every target streams from every departing replica. Arriving replicas are targets. Staying replicas are
// targets too if any scope shrinks, because then some departing replica has no successor. A target also streams from a
// majority of every scope if its own datacenter grows, or if a departing replica is lost.
//
// streaming_test.go checks S1 to S4 for all small clusters. standby.go extends the rule to replicas on standby, and
// absent.go to members that are down.
type RangeMove struct {
	*Replicas
	Replication Replication
	Absent      func(HostID) bool // nil if no member is absent
}

// wholeRange is the scope of all replicas. Every other scope is the name of a datacenter.
const wholeRange = ""

// scopeOf returns the narrowest scope that a node is counted in.
func (m RangeMove) scopeOf(n *Node) string {
	if m.ByDatacenter() {
		return n.DC
	}
	return wholeRange
}

// ByDatacenter reports whether replicas are counted per datacenter, before or after the move.
func (m RangeMove) ByDatacenter() bool {
	return m.Replication.Datacenters != nil || m.Replication.Former().Datacenters != nil
}

func countIn(scope string, nodes []*Node) (count int) {
	for _, n := range nodes {
		if scope == wholeRange || n.DC == scope {
			count++
		}
	}
	return count
}

// growth is how many replicas the narrowest scope of a node gains. It is negative if the scope shrinks.
func (m RangeMove) growth(n *Node) int {
	scope := m.scopeOf(n)
	return countIn(scope, m.New) - countIn(scope, m.Old)
}

// gains is IsTarget while all datacenters are active.
func (m RangeMove) gains(n *Node) bool {
	switch {
	case !m.Moving() || len(m.Old) == 0 || !Includes(m.New, n.ID):
		return false
	case !Includes(m.Old, n.ID):
		return true
	}
	for i, old := range m.Old { // once for each datacenter, because a lookup table is on every node
		if slices.IndexFunc(m.Old, func(n *Node) bool { return n.DC == old.DC }) == i && m.growth(old) < 0 {
			return true
		}
	}
	return false
}

// sourcesOf is Sources while all datacenters are active.
func (m RangeMove) sourcesOf(target *Node, ready, lost func(*Node) bool) ([]*Node, error) {
	var departing []*Node
	anyLost := false
	for _, n := range m.Old {
		switch {
		case Includes(m.New, n.ID):
		case lost(n):
			anyLost = true
		case !ready(n):
			return nil, fmt.Errorf("%s has data that must still be streamed, but is not responding: start it again or, "+
				"if it is permanently lost, remove it, which loses the data that only that node has", n.Address)
		default:
			departing = append(departing, n)
		}
	}
	stays := Includes(m.Old, target.ID)
	if !anyLost && (stays || len(departing) > 0 && m.growth(target) <= 0) {
		return departing, nil
	}
	sources := slices.DeleteFunc(slices.Clone(m.Old), func(n *Node) bool { return !ready(n) || lost(n) })
	if missing := m.missingForMajorities(sources, lost); len(missing) > 0 {
		return nil, fmt.Errorf("too few replicas of a range are reachable to stream "+
			"it; waiting for %s", strings.Join(missing, ", "))
	}
	return slices.DeleteFunc(sources, func(n *Node) bool { return n.ID == target.ID }), nil
}

// missingForMajorities returns the addresses of the old replicas that are neither sources nor lost, in the scopes of
// which the sources are no majority.
func (m RangeMove) missingForMajorities(sources []*Node, lost func(*Node) bool) (missing []string) {
	majority := func(scope string) bool { return 2*countIn(scope, sources) > countIn(scope, m.Old) }
	for _, n := range m.Old {
		if Includes(sources, n.ID) || lost(n) {
			continue
		}
		if !majority(wholeRange) || !majority(m.scopeOf(n)) {
			missing = append(missing, n.Address)
		}
	}
	return missing
}
