package vnodes

import (
	"fmt"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// This file adds every set of absent members to the model of streaming_test.go.

// checkAbsent returns how a move without some members breaks a promise, or "". It counts the moves that end.
func (m *modelMove) checkAbsent(absent, lost, silent nodeSet, ended *int) (violation string) {
	m.Absent = func(id HostID) bool { return absent&(1<<id[0]) != 0 }
	var lacks, owes nodeSet
	for _, n := range m.All() {
		if m.WillLack(n) {
			lacks |= bitOf(n)
		} else if m.WillOwe(n) {
			owes |= bitOf(n)
		}
	}
	// An absent member may be up again, and lack rows from an earlier move. So it answers, but must not be asked.
	from, ok := m.sources(func(n *Node) bool { return m.IsTarget(n) && !lacks.has(n) }, lost, silent)
	if !ok || m.CheckQuorums(m.WillOwe) != nil {
		if silent == 0 && m.hasQuorums(^(absent | lost)) {
			return "the move waits although it has all quorums"
		}
		return ""
	}
	*ended++
	m.old.eachSubset(func(before nodeSet) {
		if before&^lost == 0 || violation != "" {
			return
		}
		after := before & m.new
		for i, n := range m.New {
			if from[i]&before&^lost&^silent&^absent != 0 {
				after |= bitOf(n)
			}
		}
		if m.new&^lacks&^after == 0 { // whichever replica they fetch from
			after |= lacks
		}
		name := m.broken(before, after, lost)
		if name == "S1" && before&owes != 0 && !m.isAnyMajority(before, lost) {
			name = "" // it is handed over later
		}
		if before == m.old && after != m.new {
			name = "a write at ALL"
		}
		if name != "" {
			violation = fmt.Sprintf("%s: held by %b, then by %b", name, before, after)
		}
	})
	if !m.hasQuorums(^lacks|m.old&^m.new) && lacks&m.old == 0 {
		return "a quorum may consist of replicas that lack the range"
	}
	return violation
}

func (m *modelMove) scopes() []nodeSet { return append([]nodeSet{m.old | m.new}, m.datacenters...) }

// hasQuorums reports whether some nodes are a majority of the old and of the new replicas in every scope.
func (m *modelMove) hasQuorums(nodes nodeSet) bool {
	for _, scope := range m.scopes() {
		for _, side := range []nodeSet{scope & m.old, scope & m.new} {
			if side != 0 && !nodes.isMajorityOf(side) {
				return false
			}
		}
	}
	return true
}

func (m *modelMove) isAnyMajority(holders, lost nodeSet) bool {
	for _, scope := range m.scopes() {
		if holders.isMajorityOf(scope&m.old) && holders&scope&^lost != 0 {
			return true
		}
	}
	return false
}

func TestStreamingWithoutAbsentMembersKeepsEveryWrite(t *testing.T) {
	ended := 0
	eachModelMove(testscale.Count(5, 6, 7), func(m *modelMove) {
		(m.old &^ m.new).eachSubset(func(lost nodeSet) {
			((m.old | m.new) &^ lost).eachSubset(func(absent nodeSet) {
				(m.old &^ lost &^ absent).eachSubset(func(silent nodeSet) {
					if absent == 0 || (absent|silent).size() > 3 { // more leave no majority
						return
					}
					if violation := m.checkAbsent(absent, lost, silent, &ended); violation != "" {
						t.Fatalf("%sabsent %b, lost %b, silent %b: %s", m.text, absent, lost, silent, violation)
					}
				})
			})
		})
	})
	t.Logf("%d moves ended", ended)
}
