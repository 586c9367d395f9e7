package topology

import (
	"fmt"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/monitor/peers"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// These functions decide whether a change may begin. They are pure: they have no clock, I/O or goroutine. They refuse
// unwise changes, judged by a state that may be outdated. The metadata log has the last word on changes that would
// break the ring (metalog/admit.go).

// decommissionStep returns the step that makes a member leave. It returns neither a step nor an error if the member is
// leaving already. If cancel is set, it returns the step from leaving back to normal, which the metadata log refuses
// for a member in another state.
//
// Invariant: only a member that is up and in the normal state begins to leave. If it has tokens, it must also pass
// checkEnoughNodes.
func decommissionStep(st *metalog.State, id vnodes.HostID, alive, cancel bool) (*metalog.Step, error) {
	m, ok := st.Member(id)
	switch {
	case !ok:
		return nil, fmt.Errorf("%w: %s is not a member of the cluster", metalog.ErrInvalid, id)
	case cancel:
		return &metalog.Step{Host: id, From: vnodes.StateLeaving, To: vnodes.StateNormal}, nil
	case m.State == vnodes.StateLeaving:
		return nil, nil
	case m.State != vnodes.StateNormal:
		return nil, fmt.Errorf("%w: %s is %s and cannot be decommissioned; use nodedb remove for a node "+
			"that has not finished joining",
			metalog.ErrInvalid, m.Address, m.State)
	case !alive:
		return nil, fmt.Errorf("%w: %s is down and cannot stream its data: start it again, or use nodedb remove "+
			"if it is permanently lost",
			metalog.ErrInvalid, m.Address)
	}
	if err := checkEnoughNodes(st, m); err != nil && len(m.Tokens) > 0 {
		return nil, err
	}
	return &metalog.Step{Host: id, From: vnodes.StateNormal, To: vnodes.StateLeaving}, nil
}

// removalAction is what a request to remove a member leads to.
type removalAction uint8

const (
	removalRefused  removalAction = iota
	removeAtOnce                  // the host serves no reads, so nothing has to be streamed
	revertJoinFirst               // the member is in a joining state of older releases, in which it serves reads
	alreadyRemoving               // an earlier request began the removal
	beginRemoval                  // the member's ranges are streamed from their other replicas
)

// decideRemoval decides how a member is removed. The step is set for revertJoinFirst and beginRemoval, and the error
// for removalRefused. An unknown host id is left to the metadata log to judge.
//
// Invariant: a member that has finished joining is never removed at once, and its removal begins only while it is down.
func decideRemoval(st *metalog.State, id vnodes.HostID, alive bool) (removalAction, metalog.Step, error) {
	m, ok := st.Member(id)
	switch {
	case !ok || m.State == vnodes.StateWaiting || m.State == vnodes.StateJoining:
		return removeAtOnce, metalog.Step{}, nil
	case m.State == vnodes.StateJoiningRead:
		return revertJoinFirst, metalog.Step{Host: id, From: m.State, To: vnodes.StateWaiting}, nil
	case m.State == vnodes.StateRemoving:
		return alreadyRemoving, metalog.Step{}, nil
	case alive:
		return removalRefused, metalog.Step{}, fmt.Errorf(
			"%w: %s is up: use nodedb decommission, which streams its data to the other nodes first",
			metalog.ErrInvalid, m.Address)
	}
	return beginRemoval, metalog.Step{Host: id, From: m.State, To: vnodes.StateRemoving}, nil
}

// cancelSteps returns the steps that cancel joins, decommissions and changes of rack or tokens.
//
// Invariant: no step changes the state of a member that is being removed.
func cancelSteps(st *metalog.State) (steps []metalog.Step) {
	back := map[vnodes.NodeState]vnodes.NodeState{
		vnodes.StateJoining: vnodes.StateWaiting,
		vnodes.StateLeaving: vnodes.StateNormal,
	}
	for _, m := range st.Members {
		if to, ok := back[m.State]; ok {
			steps = append(steps, metalog.Step{Host: m.ID, From: m.State, To: to})
		} else if now := m.Now(); m.Next != nil {
			steps = append(steps, metalog.Step{Host: m.ID, From: m.State, To: m.State, Place: &now})
		}
	}
	return steps
}

// checkEnoughNodes refuses to let a member leave if a keyspace would go from as many nodes as its replication factor to
// fewer. It ignores keyspaces that have too few nodes already, keyspaces without tables, and keyspaces whose
// replication follows the size of the cluster.
func checkEnoughNodes(st *metalog.State, leaving *metalog.Member) error {
	remaining, inDC := 0, 0
	for i := range st.Members {
		m := &st.Members[i]
		stays := m.State == vnodes.StateNormal || m.State == vnodes.StateJoining
		if m.ID != leaving.ID && stays && len(m.Then().Tokens) > 0 {
			remaining++
			if m.DC == leaving.DC {
				inDC++
			}
		}
	}
	var full []string
	for name, ks := range st.Catalog.Keyspaces {
		factor, nodes := ks.Replication.Factor, remaining
		if len(ks.Replication.Datacenters) > 0 {
			factor, nodes = ks.Replication.Datacenters[leaving.DC], inDC
		}
		if factor == nodes+1 && ks.Tables.Len() > 0 && !ks.Automatic() && !ks.AwaitsAutomatic() {
			full = append(full, fmt.Sprintf("%s (%d)", name, factor))
		}
	}
	if len(full) == 0 {
		return nil
	}
	slices.Sort(full)
	return fmt.Errorf("%w: without %s there would be fewer nodes than the replication factor of these keyspaces: %s. "+
		"Add a node first, or lower the replication factor with ALTER KEYSPACE",
		metalog.ErrInvalid, leaving.Address, strings.Join(full, ", "))
}

// checkRemainingUp refuses to let a member leave if that lowers an automatic replication factor while a remaining
// replica is down. A quorum of one or two replicas requires them all, so writes would fail as soon as the move began.
func checkRemainingUp(st *metalog.State, id vnodes.HostID, alive func(vnodes.HostID) bool) error {
	leaving, ok := st.Ring.Node(id)
	if !ok || !leaving.OnNewRing() || st.Ring.Status(leaving.DC) != vnodes.Active {
		return nil
	}
	for _, ks := range lastingKeyspaces(st) {
		byDatacenter := len(ks.Replication.Datacenters) > 0
		if !ks.Automatic() || schema.IsInternalKeyspace(ks.Name) || !metalog.FollowsReplication(ks) ||
			byDatacenter && ks.Replication.Datacenters[leaving.DC] == 0 {
			continue
		}
		remaining := slices.DeleteFunc(slices.Clone(st.Ring.Nodes()), func(n *vnodes.Node) bool {
			return n.ID == id || !n.OnNewRing() || byDatacenter && n.DC != leaving.DC
		})
		down := slices.IndexFunc(remaining, func(n *vnodes.Node) bool { return !alive(n.ID) })
		if down >= 0 && len(remaining) < schema.AutoReplicas {
			return fmt.Errorf("%w: without %s, keyspace %s would have no quorum, because %s is down. "+
				"Start that node first or, if it is permanently lost, remove it",
				metalog.ErrInvalid, leaving.Address, ks.Name, remaining[down].Address)
		}
	}
	return nil
}

// checkCapacity returns an error that names a node whose ownership grows by more than its disk can hold. The bytes per
// unit of ownership are estimated from the nodes of its datacenter that answered or, for a new datacenter, from all.
func checkCapacity(nodes []api.PlanMember, disks []*peers.Disk) error {
	data, ownership := map[string]float64{}, map[string]float64{}
	for i, m := range nodes {
		for _, dc := range []string{m.DC, ""} {
			if disks[i] != nil && m.Before > 0 {
				data[dc], ownership[dc] = data[dc]+float64(disks[i].Data), ownership[dc]+m.Before
			}
		}
	}
	for i, m := range nodes {
		if ownership[m.DC] == 0 {
			m.DC = ""
		}
		if disks[i] == nil || ownership[m.DC] == 0 {
			continue
		}
		incoming := (m.After - m.Before) * data[m.DC] / ownership[m.DC]
		if incoming > float64(disks[i].Spare) {
			message := diskSpaceMessage(m.Address, uint64(incoming), disks[i].Spare)
			return &capacityError{m.Address, fmt.Errorf("%w: %s", metalog.ErrInvalid, message)}
		}
	}
	return nil
}

func diskSpaceMessage(address string, incoming, spare uint64) string {
	return fmt.Sprintf("%s would receive about %s, but its disk has room for only %s: free disk space, lower its "+
		"weight, or add a node first",
		address, humanize.IBytes(incoming), humanize.IBytes(spare))
}
