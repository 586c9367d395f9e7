package topology

import (
	"fmt"
	"slices"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file refuses the changes that give up the last copy of rows, unless the operator has accepted the loss.

// checkGivenUp refuses a join that would lose rows with the member that this node replaces, or with those in
// ignore_dead_nodes. Such a member counts even while it is up, because it may go down during the join.
func checkGivenUp(st *metalog.State, c *config.Config, replacement []metalog.Step) error {
	if c.AcceptDataLoss {
		return nil
	}
	var givenUp []vnodes.HostID
	for _, n := range st.Ring.Nodes() {
		replaced := len(replacement) > 0 && replacement[0].Host == n.ID
		if replaced || isNamedIn(c.JoinWithout, n) {
			givenUp = append(givenUp, n.ID)
		}
	}
	return checkLastCopies(st, givenUp, "restart this node with --accept-data-loss")
}

// isNamedIn reports whether a list has a member's address or host id.
func isNamedIn(list []string, n *vnodes.Node) bool {
	return slices.Contains(list, n.Address) || slices.Contains(list, n.ID.String())
}

// checkLastCopies refuses to give up members if they, together with those that are being removed, may have the only
// copy of an acknowledged write. accept says how the operator accepts that.
func checkLastCopies(st *metalog.State, givenUp []vnodes.HostID, accept string) error {
	lost := map[vnodes.HostID]bool{}
	var addresses []string
	for _, n := range st.Ring.Nodes() {
		named := slices.Contains(givenUp, n.ID) && len(n.Tokens) > 0
		if named {
			addresses = append(addresses, n.Address)
		}
		lost[n.ID] = named || isRemoving(n)
	}
	if addresses == nil {
		return nil
	}
	var losses []string
	for _, k := range lostKeyspaces(st, lost) {
		if loss := describeLoss(st, k, lost); loss != "" {
			losses = append(losses, loss)
		}
	}
	if losses == nil {
		return nil
	}
	return fmt.Errorf("%w: without %s, the cluster loses %s. If the data is still on a disk, start its node again. "+
		"To give the data up, %s", metalog.ErrInvalid, api.ListNames(addresses), api.ListNames(losses), accept)
}

// describeLoss says what a keyspace loses with some members, or returns "" if it keeps every write at QUORUM.
func describeLoss(st *metalog.State, k api.LostKeyspace, lost map[vnodes.HostID]bool) string {
	ks := st.Catalog.Keyspaces[k.Name]
	switch {
	case schema.IsTransient(k.Name), ks.Tables.Len() == 0, !metalog.FollowsReplication(ks):
		return ""
	case k.Gone > 0:
		return fmt.Sprintf("the only replicas of %s of keyspace %s", api.FormatLostShare(k.Gone), k.Name)
	case k.Spans != "", k.Unmerged, losesQuorum(st, ks, lost):
		return "acknowledged writes of keyspace " + k.Name
	}
	return ""
}

// losesQuorum reports whether the lost members are a quorum of some range of a keyspace's tables.
func losesQuorum(st *metalog.State, ks *schema.Keyspace, lost map[vnodes.HostID]bool) bool {
	isLost := func(_ *vnodes.Replicas, n *vnodes.Node) bool { return lost[n.ID] }
	for t := range ks.Tables.All() {
		if len(rangesLostWith(st, t, isLost)) > 0 {
			return true
		}
	}
	return false
}
