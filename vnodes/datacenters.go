package vnodes

import (
	"slices"
	"strings"
)

// Status says whether the replicas of a datacenter count for the consistency levels that span datacenters
// (DATACENTERS.md). Only append to this list: it is stored in the metadata log.
type Status uint8

const (
	// Active replicas count.
	Active Status = iota
	// Withdrawing replicas no longer count, but earlier quorums may have included them.
	Withdrawing
	// Standby replicas don't count. They still store their ranges, and serve the local levels.
	Standby
	// Returning replicas are catching up. A level is met without them, and also with them.
	Returning
)

var statusNames = [...]string{"active", "withdrawing", "standby", "returning"}

// String is the status's name in logs and errors.
func (s Status) String() string {
	if int(s) < len(statusNames) {
		return statusNames[s]
	}
	return "unknown"
}

// Awaited reports whether anything may wait for the nodes of a datacenter with this status.
func (s Status) Awaited() bool { return s == Active || s == Returning }

// Datacenter is what the metadata log records about a datacenter.
type Datacenter struct {
	Name   string
	Status Status
	// AcceptedLoss says that an operator made the failover although acknowledged writes could be lost. The datacenter
	// then returns only on an operator's decision.
	AcceptedLoss bool
	// Paused says that an active datacenter became unreachable while it was gaining ranges of which it had no replica.
	// Range moves are suspended meanwhile.
	Paused bool
	// Held says that an operator made the failover while the datacenter was reachable. It stays on standby until
	// nodedb failback clears the flag, so every automatic change of Status must keep the flag.
	Held bool
}

// AwaitsFailback reports whether the datacenter may return only on an operator's decision.
func (d Datacenter) AwaitsFailback() bool { return d.AcceptedLoss || d.Held }

// Datacenters lists, by name, the datacenters that are not active or are paused. It is immutable, and usually nil.
type Datacenters []Datacenter

// Get returns the record of a datacenter. A datacenter that is not listed is active.
func (ds Datacenters) Get(name string) Datacenter {
	for _, d := range ds {
		if d.Name == name {
			return d
		}
	}
	return Datacenter{Name: name}
}

// With returns the list in which d replaces the record of the same name.
func (ds Datacenters) With(d Datacenter) (with Datacenters) {
	for _, other := range ds {
		if other.Name != d.Name {
			with = append(with, other)
		}
	}
	if d.Status != Active || d.Paused {
		with = append(with, d)
	}
	slices.SortFunc(with, func(a, b Datacenter) int { return strings.Compare(a.Name, b.Name) })
	return with
}

// Any reports whether some datacenter has a status. REQUIRES: the status is not Active.
func (ds Datacenters) Any(status Status) bool {
	return slices.ContainsFunc(ds, func(d Datacenter) bool { return d.Status == status })
}

// AnyPaused reports whether some datacenter is paused.
func (ds Datacenters) AnyPaused() bool {
	return slices.ContainsFunc(ds, func(d Datacenter) bool { return d.Paused })
}

// Datacenters returns the datacenters that are not active or are paused.
func (r *Ring) Datacenters() Datacenters { return r.datacenters }

// Status returns the status of a datacenter.
func (r *Ring) Status(datacenter string) Status { return r.datacenters.Get(datacenter).Status }

// Behind reports whether a failover may have left a local quorum of a datacenter without writes that were acknowledged
// at QUORUM. That includes the surviving datacenters, until their replicas have merged.
func (r *Ring) Behind(datacenter string) bool {
	return r.Status(datacenter) != Active || r.datacenters.Any(Withdrawing)
}

// Awaited reports whether anything may wait for a node: not while its datacenter is withdrawing or on standby.
func (r *Ring) Awaited(n *Node) bool { return r.Status(n.DC).Awaited() }

// Merging reports whether replicas have to merge their data, so that a datacenter can reach its next status.
func (ds Datacenters) Merging() bool { return ds.Any(Withdrawing) || ds.Any(Returning) }

// SuspendMoves reports whether range moves are suspended. Only old replicas count then, and no move settles. What was
// streamed before is compared again afterwards.
func (ds Datacenters) SuspendMoves() bool { return ds.Merging() || ds.AnyPaused() }

// Among returns the nodes whose datacenters have one of some statuses. Callers must not change the result.
func (ds Datacenters) Among(nodes []*Node, statuses ...Status) []*Node {
	other := func(n *Node) bool { return !slices.Contains(statuses, ds.Get(n.DC).Status) }
	if !slices.ContainsFunc(nodes, other) {
		return nodes
	}
	return slices.DeleteFunc(slices.Clone(nodes), other)
}

// Counted returns the old or new replicas of a range on which its quorums rest: the active ones or, if there are none,
// all of them. Callers must not change the result.
func (ds Datacenters) Counted(side []*Node) []*Node {
	if active := ds.Among(side, Active); len(active) > 0 {
		return active
	}
	return side
}

// Overlap returns how many active replicas of a range it takes to meet every quorum from before a withdrawal. It is 0
// if no replica is withdrawing. If there are fewer active replicas, the withdrawal may lose acknowledged writes.
func (ds Datacenters) Overlap(side []*Node) int {
	withdrawing := len(ds.Among(side, Withdrawing))
	if withdrawing == 0 {
		return 0
	}
	return (len(ds.Among(side, Active)) + withdrawing + 1) / 2
}

// Datacenters returns the statuses under which the replicas count. It is nil if all are active and none is paused.
func (r *Replicas) Datacenters() Datacenters {
	if r.datacenters == nil {
		return nil
	}
	return *r.datacenters
}

// Under returns the same replicas under other statuses.
func (r *Replicas) Under(ds Datacenters) *Replicas {
	under := &Replicas{Old: r.Old, New: r.New, all: r.all}
	if len(ds) > 0 {
		under.datacenters = &ds
	}
	return under
}

// Before returns the replicas as they were before the move that is under way, if any.
func (r *Replicas) Before() *Replicas {
	return &Replicas{Old: r.Old, New: r.Old, all: r.Old, datacenters: r.datacenters}
}

// follow gives a new placement the statuses of its ring.
func (p *Placement) follow(r *Ring) *Placement {
	if len(r.datacenters) == 0 {
		return p
	}
	for i := range p.replicas {
		replicas := &p.replicas[i]
		replicas.datacenters = &r.datacenters
		p.withoutActive = p.withoutActive || len(r.datacenters.Among(replicas.Old, Active)) == 0 ||
			len(r.datacenters.Among(replicas.New, Active)) == 0
	}
	return p
}

// NeedsStandby reports whether some range has no active replica, so that its other replicas still count.
func (p *Placement) NeedsStandby() bool { return p.withoutActive }

func inOneDatacenter(nodes []*Node) bool {
	return !slices.ContainsFunc(nodes, func(n *Node) bool { return n.DC != nodes[0].DC })
}
