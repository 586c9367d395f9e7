package topology

import (
	"slices"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/vnodes"
)

// Losses returns what is lost with the members that are being removed or replaced. Lookup tables are on every node.
func Losses(st *metalog.State) []api.LostKeyspace {
	lost := map[vnodes.HostID]bool{}
	for i := range st.Members {
		if m := &st.Members[i]; m.State == vnodes.StateRemoving {
			lost[m.ID] = true
		}
	}
	if len(lost) == 0 {
		return nil
	}
	return slices.DeleteFunc(lostKeyspaces(st, lost), func(k api.LostKeyspace) bool {
		return !metalog.FollowsReplication(st.Catalog.Keyspaces[k.Name])
	})
}

// warnOfLoss logs the keyspaces that lose every replica of a range.
func (tm *Manager) warnOfLoss(st *metalog.State) {
	for _, k := range Losses(st) {
		if k.Gone > 0 {
			tm.Logger.Warn("the removed nodes held the only replicas of a part of a keyspace; restore it from a backup",
				"keyspace", k.Name, "lost", api.FormatLostShare(k.Gone))
		}
	}
}

// warnOfSkipped logs, once for each ring, the members that this node streams without: those that are being removed, and
// those in join_without.
func (tm *Manager) warnOfSkipped(st *metalog.State, applied map[vnodes.HostID]bool) {
	if tm.warnedRing == st.RingEpoch {
		return
	}
	tm.warnedRing = st.RingEpoch
	tm.warnOfLoss(st)
	lost := tm.lostMembers(st, applied)
	for i := range st.Members {
		if m := &st.Members[i].Node; m.State != vnodes.StateRemoving && lost(m) {
			tm.Logger.Warn("joining without an unreachable node; data in the streamed ranges that only that node has is lost",
				"join_without", m.Address)
		}
	}
}
