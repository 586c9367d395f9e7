package vnodes

import (
	"fmt"
	"slices"
	"strings"
)

// This file extends RangeMove to members that are absent (ABSENCE.md). An absent member is never a source.
//
//	A1  In place of an absent departing replica, the targets stream from a majority, as for a lost one.
//	A2  All other new replicas stream what an absent target would have streamed. So every quorum includes a replica that
//	    holds it, and the absent target can fetch it from any one of them.
//	A3  The replicas that take part are a majority, in each scope that does without a replica.

// IsTarget reports whether a node streams the range during the move, or would if it were not absent.
func (m RangeMove) IsTarget(n *Node) bool {
	return m.isOwnTarget(n) || len(m.coveredBy(n)) > 0
}

// Sources returns the replicas that a target streams from, or an error that names the replicas to wait for. A replica
// is ready once it has applied the move: from then on it acknowledges no write that the new replicas don't count for.
// REQUIRES: IsTarget(target).
func (m RangeMove) Sources(target *Node, ready, lost func(*Node) bool) (sources []*Node, err error) {
	if m.Absent == nil {
		return m.ownSources(target, ready, lost)
	}
	if err := m.CheckQuorums(lost); err != nil {
		return nil, err
	}
	targets := m.coveredBy(target)
	if m.isOwnTarget(target) {
		targets = append(targets, target)
	}
	present := func(n *Node) bool { return !m.Absent(n.ID) && ready(n) }
	skipped := func(n *Node) bool { return lost(n) || m.WillOwe(n) }
	for _, t := range targets {
		from, err := m.ownSources(t, present, skipped)
		if err != nil {
			return nil, err
		}
		sources = union(sources, from)
	}
	return slices.DeleteFunc(sources, func(n *Node) bool { return n.ID == target.ID }), nil
}

// WillOwe reports whether the move goes on without a departing replica, which has to hand its rows over later.
func (m RangeMove) WillOwe(n *Node) bool {
	return m.excuses(n) && Includes(m.Old, n.ID) && !Includes(m.New, n.ID)
}

// WillLack reports whether the move goes on without a target, which has to fetch the range later.
func (m RangeMove) WillLack(n *Node) bool { return m.excuses(n) && m.IsTarget(n) }

// excuses reports whether a node is absent, and can do its part after the move. Replicas on standby have their own rule.
func (m RangeMove) excuses(n *Node) bool {
	if m.Absent == nil || !m.Absent(n.ID) || n.State != StateNormal {
		return false
	}
	return m.datacenters == nil || m.datacenters.Get(n.DC).Status == Active && !m.restsOnStandby()
}

// coveredBy returns the absent targets for which a node streams by A2.
func (m RangeMove) coveredBy(n *Node) (absent []*Node) {
	if m.Absent == nil || !m.Moving() || !Includes(m.New, n.ID) || m.Datacenters().Get(n.DC).Status != Active {
		return nil
	}
	for _, other := range m.New {
		if m.excuses(other) && m.isOwnTarget(other) {
			absent = append(absent, other)
		}
	}
	return absent
}

// CheckQuorums returns an error that names the absent members to wait for, if the move would break A3.
func (m RangeMove) CheckQuorums(lost func(*Node) bool) error {
	if m.Absent == nil {
		return nil
	}
	if err := m.checkSide("old", m.Old, m.WillOwe, lost); err != nil {
		return err
	}
	return m.checkSide("new", m.New, m.WillLack, lost)
}

func (m RangeMove) checkSide(name string, side []*Node, skipped, lost func(*Node) bool) error {
	side = m.Datacenters().Counted(side)
	var present []*Node
	var absent []string
	for _, n := range side {
		switch {
		case lost(n):
		case m.Absent(n.ID):
			absent = append(absent, n.Address)
		default:
			present = append(present, n)
		}
	}
	for _, n := range side {
		if lost(n) || !skipped(n) {
			continue
		}
		for _, scope := range []string{wholeRange, m.scopeOf(n)} {
			if have, all := countIn(scope, present), countIn(scope, side); 2*have <= all {
				return fmt.Errorf("without %s, a range has %d of its %d %s replicas, which is no quorum: start the nodes "+
					"that are down or, if they are permanently lost, remove them", strings.Join(absent, ", "), have, all, name)
			}
		}
	}
	return nil
}
