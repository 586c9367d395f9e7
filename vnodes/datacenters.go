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
	// Those ranges count only their old replicas, and no move settles.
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

// Awaited reports whether anything may wait for a node: not while its datacenter is withdrawing or on standby.
func (r *Ring) Awaited(n *Node) bool { return r.Status(n.DC).Awaited() }
