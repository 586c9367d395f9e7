package vnodes

import (
	"fmt"
	"math/bits"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// This file is a model of one range that moves. It tries every assignment of a few nodes to datacenters and to the
// roles departing, staying and arriving; every set of lost and of silent old replicas; and every set of old replicas
// that holds a write. Those sets include what ONE, QUORUM, LOCAL_QUORUM, EACH_QUORUM and a Paxos round acknowledge.

// nodeSet has a bit for each node of a modelMove.
type nodeSet uint

func (s nodeSet) size() int { return bits.OnesCount(uint(s)) }

func (s nodeSet) isMajorityOf(all nodeSet) bool { return 2*(s&all).size() > all.size() }

// eachSubset calls f for all subsets, the empty one too.
func (s nodeSet) eachSubset(f func(nodeSet)) {
	for sub := s; ; sub = (sub - 1) & s {
		f(sub)
		if sub == 0 {
			return
		}
	}
}

func bitOf(n *Node) nodeSet { return 1 << n.ID[0] }

func (s nodeSet) has(n *Node) bool { return s&bitOf(n) != 0 }

type modelMove struct {
	RangeMove
	old, new    nodeSet
	datacenters []nodeSet // nil under SimpleStrategy
	text        string
}

// eachModelMove enumerates the moves of up to so many nodes in up to three datacenters, up to the names of the nodes.
func eachModelMove(most int, f func(*modelMove)) {
	const roles, datacenters = 3, 3
	var grow func(kinds []int, from int)
	grow = func(kinds []int, from int) {
		for _, byDatacenter := range []bool{true, false} {
			if m := newModelMove(kinds, byDatacenter); m.old != 0 && m.new != 0 && m.old != m.new {
				f(m)
			}
		}
		for kind := from; kind < roles*datacenters && len(kinds) < most; kind++ {
			if dc := kind / roles; dc == 0 || len(kinds) > 0 && dc <= kinds[len(kinds)-1]/roles+1 {
				grow(append(kinds, kind), kind)
			}
		}
	}
	grow(nil, 0)
}

// newModelMove makes a node of each kind: its datacenter times three, plus its role.
func newModelMove(kinds []int, byDatacenter bool) *modelMove {
	const departing, arriving = 0, 2
	m := &modelMove{RangeMove: RangeMove{Replicas: &Replicas{}}}
	if byDatacenter {
		m.Replication.Datacenters, m.datacenters = map[string]int{}, make([]nodeSet, 3)
	}
	for i, kind := range kinds {
		dc, role := kind/3, kind%3
		n := &Node{ID: HostID{byte(i)}, DC: fmt.Sprint("dc", dc), Address: fmt.Sprint(i)}
		if role != arriving {
			m.Old, m.old = append(m.Old, n), m.old|bitOf(n)
		}
		if role != departing {
			m.New, m.new = append(m.New, n), m.new|bitOf(n)
		}
		if byDatacenter {
			m.datacenters[dc] |= bitOf(n)
		}
		m.text += fmt.Sprintf("%d in %s %s; ", i, n.DC, []string{"departs", "stays", "arrives"}[role])
	}
	return m
}

// sources returns what each new replica streams from. ok is false if the move has to wait.
func (m *modelMove) sources(isTarget func(*Node) bool, lost, silent nodeSet) (from []nodeSet, ok bool) {
	from = make([]nodeSet, len(m.New))
	for i, n := range m.New {
		if !isTarget(n) {
			continue
		}
		list, err := m.Sources(n, func(n *Node) bool { return !(silent | lost).has(n) }, lost.has)
		if err != nil || silent.has(n) {
			return nil, false
		}
		for _, source := range list {
			from[i] |= bitOf(source)
		}
	}
	return from, true
}

// broken names the invariant that is broken if the old replicas before held a write, and the new replicas after do.
func (m *modelMove) broken(before, after, lost nodeSet) string {
	if after == 0 {
		return "S1"
	}
	for _, scope := range append([]nodeSet{m.old | m.new}, m.datacenters...) {
		if !before.isMajorityOf(scope&m.old) || before&scope&^lost == 0 {
			continue
		}
		if scope&m.new != 0 && !after.isMajorityOf(scope&m.new) {
			return "S2"
		}
		for _, dc := range m.datacenters {
			if dc&m.old == 0 && dc&^after != 0 {
				return "S3"
			}
		}
		if scope&m.new == 0 && after != m.new {
			return "S4"
		}
	}
	return ""
}

// check returns the first violation under a rule for targets, and counts the cases that it tried.
func (m *modelMove) check(isTarget func(*Node) bool, mayBeLost nodeSet, cases *int) (violation string) {
	mayBeLost.eachSubset(func(lost nodeSet) {
		(m.old &^ lost).eachSubset(func(silent nodeSet) {
			from, ok := m.sources(isTarget, lost, silent)
			if !ok {
				if silent == 0 {
					violation = fmt.Sprintf("%slost %b: the move waits although all others answer", m.text, lost)
				}
				return
			}
			m.old.eachSubset(func(before nodeSet) {
				if before&^lost == 0 || violation != "" {
					return
				}
				*cases++
				after := before & m.new
				for i, n := range m.New {
					if from[i]&before&^lost&^silent != 0 {
						after |= bitOf(n)
					}
				}
				if name := m.broken(before, after, lost); name != "" {
					violation = fmt.Sprintf("%s: %slost %b, silent %b, held by %b, then by %b", name, m.text, lost, silent, before, after)
				}
			})
		})
	})
	return violation
}

func TestStreamingKeepsEveryWrite(t *testing.T) {
	testscale.Require(t, testscale.CI)
	moves, cases := 0, 0
	eachModelMove(7, func(m *modelMove) {
		moves++
		if violation := m.check(m.IsTarget, m.old&^m.new, &cases); violation != "" {
			t.Fatal(violation)
		}
	})
	t.Logf("%d moves, %d cases", moves, cases)
}

// A node that takes another's place streams from that node alone, and nobody else streams.
func TestAPlainMoveStreamsOneCopy(t *testing.T) {
	m := newModelMove([]int{0, 1, 1, 2, 4, 4, 4}, true)
	from, ok := m.sources(m.IsTarget, 0, m.old&m.new)
	if got := fmt.Sprint(from); !ok || got != "[0 0 1 0 0 0]" {
		t.Errorf("sources %s, %t", got, ok)
	}
}
