package failover

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/vnodes"
)

// plan is a failover from some datacenters at one state. Making it is pure.
type plan struct {
	survey *metalog.MemberSurvey
	from   []string
	// promote has the datacenters that become active although they may lack writes, because no other is left.
	promote []string
}

func invalid(format string, args ...any) error {
	return fmt.Errorf("%w: %s", metalog.ErrInvalid, fmt.Sprintf(format, args...))
}

// datacenters returns the names of the datacenters with a member that passes a test, in order.
func datacenters(st *metalog.State, has func(*metalog.Member) bool) []string {
	names := map[string]bool{}
	for i := range st.Members {
		if m := &st.Members[i]; m.State != vnodes.StateRemoving && has(m) {
			names[m.DC] = true
		}
	}
	return slices.Sorted(maps.Keys(names))
}

func hasTokens(m *metalog.Member) bool { return len(m.Tokens) > 0 }

// newPlan plans a failover from the named datacenters or, if there are none, from the unreachable ones.
func newPlan(s *metalog.MemberSurvey, from []string) (*plan, error) {
	st := s.State
	all := datacenters(st, func(*metalog.Member) bool { return true })
	if len(all) == 1 {
		return nil, invalid("the cluster has only the datacenter %s, so there is none to fail over to", all[0])
	}
	for _, dc := range from {
		if !slices.Contains(all, dc) {
			return nil, invalid("the cluster has no datacenter %q; it has %s", dc, strings.Join(all, ", "))
		}
	}
	p := &plan{survey: s, from: slices.Compact(slices.Sorted(slices.Values(from)))}
	if len(from) == 0 {
		p.from = slices.DeleteFunc(datacenters(st, hasTokens), s.Reaches)
	}
	if len(p.from) == 0 {
		return nil, invalid("every datacenter that stores data has a node that answers. To fail over from a datacenter " +
			"that is up, or partly up, name it with --from")
	}
	left := datacenters(st, func(m *metalog.Member) bool {
		return m.OnOldRing() && s.Answered[m.ID] && !slices.Contains(p.from, m.DC)
	})
	if len(left) == 0 {
		return nil, invalid("no node that stores data is reachable outside %s", strings.Join(p.from, ", "))
	}
	if slices.ContainsFunc(left, func(dc string) bool { return st.Ring.Status(dc) == vnodes.Active }) {
		return p, nil
	}
	for _, dc := range p.from {
		if st.Ring.Status(dc) == vnodes.Active && s.Reaches(dc) {
			return nil, invalid("%s is the last active datacenter: wait until %s has returned, or run nodedb failback",
				dc, strings.Join(left, ", "))
		}
	}
	p.promote = left
	return p, nil
}

// statuses returns the statuses of the datacenters once the failover has begun at a state.
func (p *plan) statuses(st *metalog.State) vnodes.Datacenters {
	ds := st.Datacenters
	for _, dc := range p.promote {
		ds = ds.With(vnodes.Datacenter{Name: dc})
	}
	for _, dc := range p.from {
		ds = ds.With(withdrawn(ds.Get(dc)))
	}
	return ds
}

// withdrawn returns the record of a datacenter that no longer counts.
func withdrawn(d vnodes.Datacenter) vnodes.Datacenter {
	switch d.Paused = false; d.Status {
	case vnodes.Active:
		d.Status = vnodes.Withdrawing
	case vnodes.Returning:
		d.Status = vnodes.Standby
	case vnodes.Withdrawing, vnodes.Standby:
	}
	return d
}

// keyspaces says what the failover means for each keyspace at a state.
func (p *plan) keyspaces(st *metalog.State) []api.FailoverKeyspace {
	after := p.statuses(st)
	byName := map[string]api.FailoverKeyspace{}
	for _, ks := range st.Catalog.Placed(st.Ring) {
		k, seen := byName[ks.Name]
		if !seen {
			k = api.FailoverKeyspace{Name: ks.Name, Guaranteed: true}
		}
		for _, rr := range st.Ring.Place(ks.Replication).Ranges() {
			old := rr.Replicas.Old
			if !slices.ContainsFunc(old, func(n *vnodes.Node) bool { return slices.Contains(p.from, n.DC) }) {
				continue
			}
			k.Affected = true
			active := after.Among(old, vnodes.Active)
			if len(active) == 0 {
				k.NoReplica = true
			} else if ks.Tables.Len() > 0 && p.mayLose(st, after, old) {
				k.Guaranteed = false
			}
		}
		byName[ks.Name] = k
	}
	list := []api.FailoverKeyspace{}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		list = append(list, byName[name])
	}
	return list
}

// mayLose reports whether a quorum of a range's replicas may have had none of those that stay active.
func (p *plan) mayLose(st *metalog.State, after vnodes.Datacenters, replicas []*vnodes.Node) bool {
	witnesses, withdraws := 0, false
	for _, n := range replicas {
		wasActive, isActive := st.Ring.Status(n.DC) == vnodes.Active, after.Get(n.DC).Status == vnodes.Active
		withdraws = withdraws || wasActive && !isActive
		if wasActive && isActive && n.State != vnodes.StateRemoving {
			witnesses++
		}
	}
	return withdraws && witnesses < after.Overlap(replicas)
}

// describe returns the plan as operators see it.
func (p *plan) describe() *api.Failover {
	s, st := p.survey, p.survey.State
	out := &api.Failover{
		Promoted: p.promote, Keyspaces: p.keyspaces(st),
		Metadata: api.FailoverMetadata{
			Voters: len(st.Voters), Reachable: s.VotersAnswered(), Recovery: !s.Quorate, Guaranteed: s.Complete,
		},
	}
	out.Guaranteed = s.Complete && !slices.ContainsFunc(out.Keyspaces, atRisk)
	for _, dc := range p.from {
		out.From = append(out.From, api.FailoverDatacenter{Name: dc, Status: st.Ring.Status(dc).String(), Reachable: s.Reaches(dc)})
	}
	after := p.statuses(st)
	for i := range st.Members {
		m := &st.Members[i]
		if !s.Answered[m.ID] && m.OnOldRing() && m.State != vnodes.StateRemoving && after.Get(m.DC).Status == vnodes.Active {
			out.Down = append(out.Down, m.Address)
		}
	}
	return out
}

func atRisk(k api.FailoverKeyspace) bool { return !k.Guaranteed }
