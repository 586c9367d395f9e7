package topology

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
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

// recordLostChanges records a schema.Loss in the change log of each table that loses all replicas of a range, of its
// rows or of its log. It precedes the end of the move, because from then on readers would take a lost stream for an
// empty one. A refusal does not hold up the move, which the cause of the refusal may be waiting for.
func (tm *Manager) recordLostChanges(ctx context.Context, st *metalog.State) error {
	for _, lost := range Losses(st) {
		k := st.Catalog.Keyspaces[lost.Name]
		for _, name := range slices.Sorted(maps.Keys(k.Tables)) {
			t := k.Tables[name]
			if t.Log == nil || t.Log.KnowsLoss(st.RingEpoch) || lost.Gone == 0 && !losesRows(st, t) {
				continue
			}
			if err := tm.Clock.AwaitCheck(ctx); err != nil {
				return err
			}
			report := schema.More{Log: &schema.LogChange{Lost: st.RingEpoch, Time: tm.Clock.Now()}}
			change := &schema.Change{Op: schema.AlterTable, IfExists: true, Keyspace: k.Name, Name: name, More: report}
			if _, _, err := tm.Cluster.ProposeSchema(ctx, change); errors.Is(err, schema.ErrInvalid) {
				tm.Logger.Warn("a change log has lost changes, and cannot tell its consumers; set cdc = false and cdc = true",
					"keyspace", k.Name, "table", name, "why", err)
			} else if err != nil {
				return fmt.Errorf("recording the gap in the change log of %s.%s: %w", k.Name, name, err)
			}
		}
	}
	return nil
}

// losesRows reports whether all replicas of a part of a table are being removed.
func losesRows(st *metalog.State, t *schema.Table) bool {
	survives := func(n *vnodes.Node) bool { return n.State != vnodes.StateRemoving }
	for _, r := range st.Ring.Place(st.Catalog.ReplicationOf(t, st.Ring)).Ranges() {
		if len(r.Replicas.Old) > 0 && !slices.ContainsFunc(r.Replicas.Old, survives) {
			return true
		}
	}
	return false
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
