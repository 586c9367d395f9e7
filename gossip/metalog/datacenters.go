package metalog

import (
	"slices"

	"github.com/nodedb/nodedb/vnodes"
)

// safeSteps are the changes of a datacenter's status that lose no acknowledged write (vnodes/DATACENTERS.md). The
// proposer of a withdrawal checks that the other datacenters have enough replicas. Every other change requires
// AcceptedLoss. A withdrawal can't be taken back: its writes may be on only half of the replicas.
var safeSteps = map[vnodes.Status][]vnodes.Status{
	vnodes.Active:      {vnodes.Active, vnodes.Withdrawing},
	vnodes.Withdrawing: {vnodes.Withdrawing, vnodes.Standby},
	vnodes.Standby:     {vnodes.Standby, vnodes.Returning},
	vnodes.Returning:   {vnodes.Active, vnodes.Standby},
}

// setDatacenter applies an EntryDatacenter. A step that ends a merge must name the ring at which the replicas merged.
func setDatacenter(s *State, to vnodes.Datacenter, ring uint64) (*State, error) {
	from := s.Datacenters.Get(to.Name)
	endsMerge := from.Status == vnodes.Withdrawing && to.Status == vnodes.Standby ||
		from.Status == vnodes.Returning && to.Status == vnodes.Active
	hasMember := slices.ContainsFunc(s.Members, func(m Member) bool { return m.DC == to.Name })
	switch {
	case ring != s.RingEpoch && (ring != 0 || endsMerge && !to.AcceptedLoss):
		return nil, invalid("the ring is at epoch %d, not %d", s.RingEpoch, ring)
	case to == from:
		return nil, invalid("datacenter %s is already %s", to.Name, to.Status)
	case !hasMember && from.Status == vnodes.Active && !from.Paused:
		return nil, invalid("the cluster has no datacenter %s", to.Name)
	case to.Paused && (to.Status != vnodes.Active || from.Status != vnodes.Active):
		return nil, invalid("datacenter %s is not active, so it can't be paused", to.Name)
	case !to.AcceptedLoss && !slices.Contains(safeSteps[from.Status], to.Status):
		return nil, invalid("datacenter %s can't go from %s to %s without the risk of losing writes",
			to.Name, from.Status, to.Status)
	case to.Status == vnodes.Returning && from.Held:
		return nil, invalid("datacenter %s stays on standby until nodedb failback is run", to.Name)
	case to.Status == vnodes.Returning && s.Datacenters.Any(vnodes.Withdrawing):
		return nil, invalid("datacenter %s can't return until the failover that is under way has finished", to.Name)
	}
	next := s.topology()
	next.Datacenters = s.Datacenters.With(to)
	if endsMerge && to.Status == vnodes.Active && !to.AcceptedLoss { // quorums have counted all returning ones together
		for _, d := range s.Datacenters {
			if d.Status == from.Status && d.Name != to.Name {
				d.Status = to.Status
				next.Datacenters = next.Datacenters.With(d)
			}
		}
	}
	// The returning datacenters have merged for the quorums of one set of active datacenters. If that set shrinks, they
	// begin again.
	if from.Status == vnodes.Active && to.Status != vnodes.Active {
		for _, d := range s.Datacenters {
			if d.Status == vnodes.Returning {
				next.Datacenters = next.Datacenters.With(vnodes.Datacenter{Name: d.Name, Status: vnodes.Standby})
			}
		}
		if !slices.ContainsFunc(next.Members, next.activeWithTokens) {
			return nil, invalid("datacenter %s is the last active datacenter that stores data", to.Name)
		}
	}
	return next, nil
}

func (s *State) activeWithTokens(m Member) bool {
	return m.OnOldRing() && s.Datacenters.Get(m.DC).Status == vnodes.Active
}

// appendDatacenter writes a datacenter: name, status (1), accepted loss (1: 0 or 1), paused and held (likewise).
func appendDatacenter(dst []byte, d vnodes.Datacenter) []byte {
	dst = append(appendText(dst, d.Name), byte(d.Status))
	return appendBool(appendBool(appendBool(dst, d.AcceptedLoss), d.Paused), d.Held)
}

func (r *reader) datacenter() vnodes.Datacenter {
	d := vnodes.Datacenter{Name: r.text(), Status: vnodes.Status(r.byte()), AcceptedLoss: r.bool(), Paused: r.bool()}
	d.Held = r.bool()
	if d.Status > vnodes.Returning {
		r.fail("status of a datacenter")
	}
	return d
}

func appendDatacenters(dst []byte, ds vnodes.Datacenters) []byte {
	dst = appendNumber(dst, uint64(len(ds)))
	for _, d := range ds {
		dst = appendDatacenter(dst, d)
	}
	return dst
}

func (r *reader) datacenters() (ds vnodes.Datacenters) {
	for n := r.count(); n > 0 && r.Err == nil; n-- {
		d := r.datacenter()
		if len(ds) > 0 && ds[len(ds)-1].Name >= d.Name {
			r.fail("order of datacenters")
		}
		ds = append(ds, d)
	}
	return ds
}
