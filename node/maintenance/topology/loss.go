package topology

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/nodedb/nodedb/coordinator/consistency"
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

// recordLostChanges records a schema.Loss in each change log that may lose changes with the removed members, or in the
// ranges that move without a member that lost reports. It precedes the end of the move, because from then on readers
// would take a lost stream for an empty one. A refusal does not hold up the move, which the cause of the refusal may be
// waiting for.
func (tm *Manager) recordLostChanges(ctx context.Context, st *metalog.State, lost func(*vnodes.Node) bool) error {
	if !slices.ContainsFunc(st.Ring.Nodes(), lost) {
		return nil
	}
	ranges := func(st *metalog.State, t *schema.Table) []vnodes.Range {
		return rangesLostWith(st, t, func(r *vnodes.Replicas, n *vnodes.Node) bool { return isRemoving(n) || r.Moving() && lost(n) })
	}
	return tm.recordGaps(ctx, st, false, func(t *schema.Table) []int { return lostStreams(st, t, ranges) })
}

// RecordAcceptedLoss records a schema.Loss in each change log that a failover may lose changes of. It precedes the
// failover, which lets the readers go on.
func (tm *Manager) RecordAcceptedLoss(ctx context.Context, st *metalog.State, mayLose func([]*vnodes.Node) bool) error {
	atRisk := func(st *metalog.State, t *schema.Table) (ranges []vnodes.Range) {
		for _, r := range st.Ring.Place(st.Catalog.ReplicationOf(t, st.Ring)).Ranges() {
			if mayLose(r.Replicas.Old) {
				ranges = append(ranges, r.Range)
			}
		}
		return ranges
	}
	return tm.recordGaps(ctx, st, true, func(t *schema.Table) []int { return lostStreams(st, t, atRisk) })
}

// recordReturnedWrites records another schema.Loss once the writes that a failover has lost are back in their tables.
func (tm *Manager) recordReturnedWrites(ctx context.Context, st *metalog.State) error {
	return tm.recordGaps(ctx, st, false, func(t *schema.Table) (streams []int) {
		for i := range t.Log.Streams {
			if t.Log.LostUpTo(i) != 0 && t.Log.Loss.MayReturn {
				streams = append(streams, i)
			}
		}
		return streams
	})
}

// recordGaps records a schema.Loss in some streams of each change log.
func (tm *Manager) recordGaps(ctx context.Context, st *metalog.State, failover bool, streamsOf func(*schema.Table) []int) error {
	anyAway := st.Ring.RequireAwaited(vnodes.Replication{}) != nil
	for _, t := range st.Catalog.Stored() {
		if t.Log == nil || t.Log.KnowsLoss(st.RingEpoch) {
			continue
		}
		streams := streamsOf(t)
		if len(streams) == 0 {
			continue
		}
		if !failover { // a lone survivor has no node that could check its clock
			if err := tm.Clock.AwaitCheck(ctx); err != nil {
				return err
			}
		}
		report := schema.More{Log: &schema.LogChange{Lost: st.RingEpoch, LostStreams: streams, Time: tm.Clock.Now()}}
		report.Log.MayReturn = failover || anyAway && t.Log.Loss != nil && t.Log.Loss.MayReturn
		change := &schema.Change{Op: schema.AlterTable, IfExists: true, Keyspace: t.Keyspace, Name: t.Name, More: report}
		_, target, err := tm.Cluster.ProposeSchema(ctx, change)
		if err == nil && target == (schema.Target{}) {
			err = errors.New("the table was renamed or dropped meanwhile")
		}
		if errors.Is(err, schema.ErrInvalid) {
			tm.Logger.Warn("a change log has lost changes, and cannot tell its consumers; set cdc = false and cdc = true",
				"keyspace", t.Keyspace, "table", t.Name, "why", err)
		} else if err != nil {
			return fmt.Errorf("recording the gap in the change log of %s: %w", t.FullName(), err)
		}
	}
	return nil
}

// lostStreams returns the streams of a table's log whose rows, or whose own partition, lose a quorum of replicas.
func lostStreams(st *metalog.State, t *schema.Table, lost func(*metalog.State, *schema.Table) []vnodes.Range) (streams []int) {
	log, _ := st.Catalog.TableByStorage(t.Log.Storage)
	lostRows, lostPartitions := lost(st, t), lost(st, log)
	for i := range t.Log.Streams {
		key := t.Log.StreamKey(i)
		hasRows := func(r vnodes.Range) bool {
			_, overlap := r.Overlap(t.Log.Tokens(i))
			return overlap
		}
		hasPartition := func(r vnodes.Range) bool { return r.Holds(vnodes.PartitionToken(key), key) }
		if slices.ContainsFunc(lostRows, hasRows) || slices.ContainsFunc(lostPartitions, hasPartition) {
			streams = append(streams, i)
		}
	}
	return streams
}

// lostRanges returns the ranges of a table in which only removed members may have a write that was acknowledged at QUORUM.
func lostRanges(st *metalog.State, t *schema.Table) []vnodes.Range {
	return rangesLostWith(st, t, func(_ *vnodes.Replicas, n *vnodes.Node) bool { return isRemoving(n) })
}

func rangesLostWith(st *metalog.State, t *schema.Table, lost func(*vnodes.Replicas, *vnodes.Node) bool) (ranges []vnodes.Range) {
	replication := st.Catalog.ReplicationOf(t, st.Ring)
	for _, r := range st.Ring.Place(replication).Ranges() {
		old := r.Replicas.Old
		removed := slices.DeleteFunc(slices.Clone(old), func(n *vnodes.Node) bool { return !lost(r.Replicas, n) })
		if len(removed) == 0 {
			continue
		}
		quorum, err := consistency.NewWrite(consistency.Quorum, r.Replicas.Before(), replication.Former(), "")
		if len(removed) == len(old) || err != nil || quorum.Enough(removed) {
			ranges = append(ranges, r.Range)
		}
	}
	return ranges
}

// warnOfLoss logs the keyspaces that lose every replica of a range, or one that a failover relies on.
func (tm *Manager) warnOfLoss(st *metalog.State) {
	for _, k := range Losses(st) {
		if k.Gone > 0 {
			tm.Logger.Warn("the removed nodes held the only replicas of a part of a keyspace; restore it from a backup",
				"keyspace", k.Name, "lost", api.FormatLostShare(k.Gone))
		}
		if k.Unmerged {
			tm.Logger.Warn("the failover that is under way relied on the removed nodes; writes acknowledged at QUORUM or "+
				"SERIAL may be missing", "keyspace", k.Name)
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
