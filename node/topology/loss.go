package node

import (
	"fmt"
	"io"
	"slices"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/vnodes"
)

// lossesOf returns what is lost with the members that are being removed or replaced. Lookup tables are on every node.
func lossesOf(st *metalog.State) []LostKeyspace {
	lost := map[vnodes.HostID]bool{}
	for i := range st.Members {
		if m := &st.Members[i]; m.State == vnodes.StateRemoving {
			lost[m.ID] = true
		}
	}
	if len(lost) == 0 {
		return nil
	}
	return slices.DeleteFunc(lostKeyspaces(st, lost), func(k LostKeyspace) bool {
		return !metalog.FollowsReplication(st.Catalog.Keyspaces[k.Name])
	})
}

// warnOfLoss logs the keyspaces that lose every replica of a range.
func (n *Node) warnOfLoss(st *metalog.State) {
	for _, k := range lossesOf(st) {
		if k.Gone > 0 {
			n.logger.Warn("the removed nodes held the only replicas of a part of a keyspace; restore it from a backup",
				"keyspace", k.Name, "lost", lostShare(k.Gone))
		}
	}
}

// warnOfSkipped logs, once a ring, what this node streams without: removed members, and those of join_without.
func (n *Node) warnOfSkipped(st *metalog.State, applied map[vnodes.HostID]bool) {
	if n.moves.warned == st.RingEpoch {
		return
	}
	n.moves.warned = st.RingEpoch
	n.warnOfLoss(st)
	for i := range st.Members {
		if m := &st.Members[i].Node; m.State != vnodes.StateRemoving && n.isLost(st, m, applied[m.ID]) {
			n.logger.Warn("joining without a node that doesn't answer; what only it has of the ranges that move here is lost",
				"join_without", m.Address)
		}
	}
}

// printLosses says what the removal of nodes loses.
func printLosses(w io.Writer, losses []LostKeyspace) {
	var reduced []string
	for _, k := range losses {
		if k.Gone > 0 {
			_, _ = fmt.Fprintf(w, "Data is lost: the removed nodes held the only replicas of %s of keyspace %s. Restore it from a backup.\n",
				lostShare(k.Gone), k.Name)
		}
		if k.Reduced > 0 {
			reduced = append(reduced, k.Name)
		}
	}
	if len(reduced) > 0 {
		_, _ = fmt.Fprintf(w, "Other replicas remain in %s. Writes that reached only the removed nodes are lost.\n", namesOf(reduced))
	}
}

// lostShare writes a share above zero so that it never reads as zero.
func lostShare(share float64) string { return fmt.Sprintf("%.1f%%", max(100*share, 0.1)) }
