package vnodes

import (
	"fmt"
	"slices"
)

// Leader returns the node of a list that does a job for all of them: the first that is up and awaited, or else the first
// that is up, or nil. So a job stays out of a datacenter on standby, whose link may be too poor for it.
func (r *Ring) Leader(nodes []*Node, alive func(HostID) bool) (leader *Node) {
	for _, n := range nodes {
		switch {
		case !alive(n.ID):
		case r.Awaited(n):
			return n
		case leader == nil:
			leader = n
		}
	}
	return leader
}

// StandbyError is why work that requires every datacenter cannot be done now.
type StandbyError struct{ Datacenter string }

func (e *StandbyError) Error() string {
	return fmt.Sprintf("datacenter %s is on standby, and may have writes that the others lack: wait until it has returned, "+
		"or give it up with nodedb recover if it is permanently lost", e.Datacenter)
}

// RequireAwaited returns a *StandbyError if a datacenter in which a replication may have replicas is not awaited. The
// zero Replication stands for all datacenters. One whose nodes were removed brings no writes, so it does not count.
func (r *Ring) RequireAwaited(rep Replication) error {
	for _, d := range r.datacenters {
		mayReturn := func(n *Node) bool { return n.DC == d.Name && n.State != StateRemoving }
		if !d.Status.Awaited() && (rep.mayUse(d.Name) || rep.Former().mayUse(d.Name)) && slices.ContainsFunc(r.Nodes(), mayReturn) {
			return &StandbyError{d.Name}
		}
	}
	return nil
}

func (r Replication) mayUse(datacenter string) bool {
	return len(r.Datacenters) == 0 || r.Datacenters[datacenter] > 0
}
