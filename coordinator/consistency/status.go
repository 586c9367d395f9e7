package consistency

import (
	"slices"

	"github.com/nodedb/nodedb/vnodes"
)

// This file counts a level while some datacenter is not active, or is paused. vnodes/DATACENTERS.md has the table of
// what each level requires, and why that is safe.

// addByStatus adds the needs of a range's replicas under the statuses of their datacenters.
func (t *Tracker) addByStatus(r *vnodes.Replicas, rep vnodes.Replication) {
	ds := r.Datacenters()
	if !r.Moving() {
		t.addCounted(side{r.Old, rep, ds, 0})
		return
	}
	t.addCounted(side{r.Old, rep.Former(), ds, 0})
	if !ds.SuspendMoves() || t.level == AllExisting {
		t.addCounted(side{r.New, rep, ds, 1})
	}
}

// side is the old or the new replicas of a range.
type side struct {
	nodes    []*vnodes.Node
	rep      vnodes.Replication
	statuses vnodes.Datacenters
	which    int // as in need
}

// among returns the need of a level among the replicas whose datacenters have one of some statuses.
func (s *side) among(l Level, statuses ...vnodes.Status) need {
	in := func(dc string) bool { return slices.Contains(statuses, s.statuses.Get(dc).Status) }
	return s.needOf(l, s.statuses.Among(s.nodes, statuses...), in)
}

// within returns the need of a level among the replicas of one datacenter.
func (s *side) within(l Level, name string) need {
	nodes := slices.DeleteFunc(slices.Clone(s.nodes), func(n *vnodes.Node) bool { return n.DC != name })
	n := s.needOf(l, nodes, func(dc string) bool { return dc == name })
	n.dc = name
	return n
}

// needOf returns the need of a level among the replicas of some datacenters. SimpleStrategy has no replication factor
// for a datacenter, so the replicas that it has placed there count.
func (s *side) needOf(l Level, nodes []*vnodes.Node, in func(dc string) bool) need {
	factor := 0
	for dc, n := range s.rep.Datacenters {
		if in(dc) {
			factor += n
		}
	}
	if len(nodes) == len(s.nodes) {
		factor = max(factor, s.rep.Factor)
	}
	required := l.required(nodes, vnodes.Replication{Factor: max(factor, len(nodes))}, "")
	return need{side: nodes, which: s.which, required: required, members: len(nodes)}
}

// addCounted adds the needs of one side.
func (t *Tracker) addCounted(s side) {
	l := t.level
	majority := l == Quorum || l == Serial || l == EachQuorum
	active := s.among(l, vnodes.Active)
	switch {
	case l.Local() || l == Any || l == AllExisting || len(s.nodes) == 0 || active.members == 0 && !majority:
		t.addSide(s.nodes, s.rep, s.which)
	case active.members == 0:
		t.addEachMajority(&s)
	case majority:
		t.addMajorities(&s, active)
	case l == All:
		t.needs = append(t.needs, s.among(All, vnodes.Active, vnodes.Returning))
	case active.required > active.members: // TWO or THREE: other replicas may make up the number
		active.required, active.joint = active.members, true
		t.addSide(s.nodes, s.rep, s.which)
		t.needs = append(t.needs, active)
	default:
		t.needs = append(t.needs, active)
	}
}

// addEachMajority counts a range without an active replica. A majority in each datacenter meets every earlier quorum,
// whichever of them were active then.
func (t *Tracker) addEachMajority(s *side) {
	for i, n := range s.nodes {
		if !slices.ContainsFunc(s.nodes[:i], func(earlier *vnodes.Node) bool { return earlier.DC == n.DC }) {
			t.needs = append(t.needs, s.within(Quorum, n.DC))
		}
	}
}

// addMajorities adds the needs of QUORUM, SERIAL or EACH_QUORUM. active is a majority of the active replicas.
func (t *Tracker) addMajorities(s *side, active need) {
	overlap := min(s.statuses.Overlap(s.nodes), active.members)
	active.required = max(active.required, overlap)
	switch {
	case t.level == EachQuorum && len(s.rep.Datacenters) > 0:
		for _, dc := range sortedDCs(s.rep) {
			if s.statuses.Get(dc).Status.Awaited() {
				t.needs = append(t.needs, s.within(Quorum, dc))
			}
		}
		if overlap == 0 {
			return
		}
		active.joint = true
	case s.statuses.Any(vnodes.Returning):
		t.needs = append(t.needs, s.among(Quorum, vnodes.Active, vnodes.Returning))
		active.joint = true
	}
	t.needs = append(t.needs, active)
}

// aloneByStatus is Alone for replicas that count by status.
func aloneByStatus(l Level, r *vnodes.Replicas, rep vnodes.Replication, self vnodes.HostID, localDC string) bool {
	t, err := NewRead(l, r, rep, localDC)
	if err != nil {
		return false
	}
	t.Ack(self)
	return t.Met()
}
