package topology

import (
	"fmt"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/peers"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// These functions decide whether a change may begin. They are pure: they have no clock, I/O or goroutine. They refuse
// what an operator would regret; what would break the ring is refused again by the metadata log (metalog/admit.go).

// decommissionStep returns the step that makes a member leave, or stay if cancel is set. It returns neither a step nor
// an error if the member is leaving already.
//
// Invariant: only a member that is up and in the normal state begins to leave, and only if enough nodes remain.
func decommissionStep(st *metalog.State, id vnodes.HostID, alive, cancel bool) (*metalog.Step, error) {
	m, ok := st.Member(id)
	switch {
	case !ok:
		return nil, fmt.Errorf("%w: %s is no member", metalog.ErrInvalid, id)
	case cancel:
		return &metalog.Step{Host: id, From: vnodes.StateLeaving, To: vnodes.StateNormal}, nil
	case m.State == vnodes.StateLeaving:
		return nil, nil
	case m.State != vnodes.StateNormal:
		return nil, fmt.Errorf("%w: %s is %s; one that has not joined yet is given up by remove",
			metalog.ErrInvalid, m.Address, m.State)
	case !alive:
		return nil, fmt.Errorf("%w: %s is down and can't hand its data over: start it again, or remove it if it is gone for good",
			metalog.ErrInvalid, m.Address)
	}
	if err := checkEnoughNodes(st, m); err != nil && len(m.Tokens) > 0 {
		return nil, err
	}
	return &metalog.Step{Host: id, From: vnodes.StateNormal, To: vnodes.StateLeaving}, nil
}

// cancelSteps returns the steps that call off all changes that can be called off.
//
// Invariant: no step brings back a member that is being removed.
func cancelSteps(st *metalog.State) (steps []metalog.Step) {
	back := map[vnodes.NodeState]vnodes.NodeState{vnodes.StateJoining: vnodes.StateWaiting, vnodes.StateLeaving: vnodes.StateNormal}
	for _, m := range st.Members {
		if to, ok := back[m.State]; ok {
			steps = append(steps, metalog.Step{Host: m.ID, From: m.State, To: to})
		} else if now := m.Now(); m.Next != nil {
			steps = append(steps, metalog.Step{Host: m.ID, From: m.State, To: m.State, Place: &now})
		}
	}
	return steps
}

// checkEnoughNodes refuses that a member leaves where a keyspace keeps as many copies as there are nodes: then one would be lost.
func checkEnoughNodes(st *metalog.State, leaving *metalog.Member) error {
	left, inDC := 0, 0
	for i := range st.Members {
		if m := &st.Members[i]; m.ID != leaving.ID && (m.State == vnodes.StateNormal || m.State == vnodes.StateJoining) && len(m.Then().Tokens) > 0 {
			if left++; m.DC == leaving.DC {
				inDC++
			}
		}
	}
	var full []string
	for name, ks := range st.Catalog.Keyspaces {
		copies, nodes := ks.Replication.Factor, left
		if len(ks.Replication.Datacenters) > 0 {
			copies, nodes = ks.Replication.Datacenters[leaving.DC], inDC
		}
		if copies == nodes+1 && len(ks.Tables) > 0 && !schema.IsInternalKeyspace(name) { // those follow the cluster's size
			full = append(full, fmt.Sprintf("%s (%d)", name, copies))
		}
	}
	if len(full) == 0 {
		return nil
	}
	slices.Sort(full)
	return fmt.Errorf("%w: without %s there are fewer nodes than these keyspaces keep copies: %s. Add a node first, or lower their replication by ALTER KEYSPACE",
		metalog.ErrInvalid, leaving.Address, strings.Join(full, ", "))
}

// overflow names a node whose share grows by more than it has room for. What a share takes is told by those of its datacenter that answered or, in a new one, by all.
func overflow(nodes []api.PlanMember, disks []*peers.Disk) error {
	data, shares := map[string]float64{}, map[string]float64{}
	for i, m := range nodes {
		for _, dc := range []string{m.DC, ""} {
			if disks[i] != nil && m.Before > 0 {
				data[dc], shares[dc] = data[dc]+float64(disks[i].Data), shares[dc]+m.Before
			}
		}
	}
	for i, m := range nodes {
		if shares[m.DC] == 0 {
			m.DC = ""
		}
		if disks[i] == nil || shares[m.DC] == 0 {
			continue
		}
		if comes := (m.After - m.Before) * data[m.DC] / shares[m.DC]; comes > float64(disks[i].Spare) {
			return fmt.Errorf("%w: %s", metalog.ErrInvalid, noRoom(m.Address, uint64(comes), disks[i].Spare))
		}
	}
	return nil
}

func noRoom(address string, comes, spare uint64) string {
	return fmt.Sprintf("%s would take over about %s, and its disk has room for %s: free some space, give it a lower weight, or add a node first", address, api.FormatBytes(comes), api.FormatBytes(spare))
}
