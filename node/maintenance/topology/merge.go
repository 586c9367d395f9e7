package topology

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file has a node's part in a failover and a return (vnodes/DATACENTERS.md). While a datacenter is withdrawing or
// returning, a node's tasks are those of vnodes.RangeMerge instead of vnodes.RangeMove. They are streamed, reported and
// settled like those of a move, so the Manager's invariants hold for them too.

// forEachMerge calls each for every run of ranges with the same replicas, in a keyspace that has tables.
func forEachMerge(st *metalog.State, each func(*schema.Keyspace, vnodes.Range, vnodes.RangeMerge) error) error {
	for _, ks := range st.Catalog.Placed(st.Ring) {
		place := st.Ring.Place(ks.Replication)
		for at := vnodes.FirstBoundary; at != vnodes.LastBoundary && ks.Tables.Len() > 0; {
			replicas, end := place.RunAfter(at)
			if err := each(ks, vnodes.RangeBetween(at, end), vnodes.RangeMerge{Replicas: replicas.Before()}); err != nil {
				return fmt.Errorf("keyspace %s: %w", ks.Name, err)
			}
			at = end
		}
	}
	return nil
}

// mergeTasks is streamTasks while a datacenter is withdrawing or returning.
func mergeTasks(st *metalog.State, self vnodes.HostID, ready, lost func(*vnodes.Node) bool) (tasks []streamTask, err error) {
	me, ok := st.Ring.Node(self)
	if !ok {
		return nil, nil
	}
	err = forEachMerge(st, func(ks *schema.Keyspace, span vnodes.Range, merge vnodes.RangeMerge) error {
		if !merge.IsTarget(me) {
			return nil
		}
		from, err := merge.Sources(me, ready, lost)
		if err != nil || len(from) == 0 {
			return err
		}
		for _, t := range ks.Tables.Sorted() {
			tasks = append(tasks, streamTask{
				table: t, span: span, from: from, stays: true, replicaSets: "merge", replicas: merge.Replicas,
				mutual: st.Ring.Status(me.DC) == vnodes.Returning, // for the writes at local levels
			})
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return tasks, nil
}

// mergeTargets is targets while a datacenter is withdrawing or returning. It includes all members of a returning
// datacenter, because they may have rows to hand over.
func mergeTargets(st *metalog.State) map[vnodes.HostID]bool {
	all := map[vnodes.HostID]bool{}
	for _, n := range st.Ring.Datacenters().Among(st.Ring.Nodes(), vnodes.Returning) {
		if takesPart(n) {
			all[n.ID] = true
		}
	}
	_ = forEachMerge(st, func(_ *schema.Keyspace, _ vnodes.Range, merge vnodes.RangeMerge) error { // it never fails
		for _, n := range merge.Old {
			if !all[n.ID] && merge.IsTarget(n) {
				all[n.ID] = true
			}
		}
		return nil
	})
	return all
}

// takesPart reports whether a member may hold data that others have to wait for.
func takesPart(n *vnodes.Node) bool {
	return n.State != vnodes.StateWaiting && n.State != vnodes.StateRemoving
}

// settleStatus proposes the status that follows the merge, once all targets have merged under a state's ring.
func (tm *Manager) settleStatus(ctx context.Context, st *metalog.State) error {
	i := slices.IndexFunc(st.Datacenters, func(d vnodes.Datacenter) bool {
		return d.Status == vnodes.Withdrawing || d.Status == vnodes.Returning
	})
	to := st.Datacenters[i]
	if to.Status == vnodes.Withdrawing {
		to.Status = vnodes.Standby
	} else {
		to = vnodes.Datacenter{Name: to.Name}
		if err := tm.recordReturnedWrites(ctx, st); err != nil {
			return err
		}
	}
	entry := &metalog.Entry{Kind: metalog.EntryDatacenter, Datacenter: to}
	return tm.proposeAt(ctx, st, entry, fmt.Sprintf("datacenter %s is %s: the replicas have merged their data", to.Name, to.Status))
}

// proposeAt proposes an entry that was decided on under a state's ring, and logs what it means. It is no error if the
// ring has changed meanwhile.
func (tm *Manager) proposeAt(ctx context.Context, st *metalog.State, e *metalog.Entry, meaning string) error {
	e.Ring = st.RingEpoch
	_, _, err := tm.Log.Propose(ctx, e)
	if errors.Is(err, metalog.ErrInvalid) && tm.Log.State().RingEpoch != st.RingEpoch {
		return nil // another node was first, or a new change began
	}
	if err == nil {
		tm.Logger.Info(meaning, "ring", st.RingEpoch)
	}
	return err
}

// handOverUnowned sends the rows of ranges that this node has lost to their replicas, unless its datacenter is active.
// Moves don't wait for a datacenter on standby, so this node may have the only copy of a write at a local level.
func (tm *Manager) handOverUnowned(ctx context.Context, st *metalog.State) error {
	if me, ok := st.Ring.Node(tm.Self); !ok || !takesPart(me) || st.Ring.Status(me.DC) == vnodes.Active {
		return nil
	}
	for _, ks := range st.Catalog.Placed(st.Ring) {
		place := st.Ring.Place(ks.Replication)
		for at := vnodes.FirstBoundary; at != vnodes.LastBoundary; {
			replicas, end := place.RunAfter(at)
			span := vnodes.RangeBetween(at, end)
			if at = end; replicas.Contains(tm.Self) {
				continue
			}
			for _, t := range ks.Tables.Sorted() {
				if err := tm.handOverRange(ctx, st.RingEpoch, streamJob{table: t, span: span, tries: 1}, replicas); err != nil {
					return fmt.Errorf("handing over rows of %s that this node no longer owns: %w", t.FullName(), err)
				}
			}
		}
	}
	return nil
}

func (tm *Manager) handOverRange(ctx context.Context, ring uint64, job streamJob, replicas *vnodes.Replicas) error {
	if holds, err := tm.holdsAny(ctx, job.table, job.span); !holds {
		return err
	}
	for _, job.from = range tm.presentReplicas(replicas) {
		if job.from.State == vnodes.StateRemoving {
			continue
		}
		if err := tm.exchange(ctx, ring, &job); err != nil {
			return fmt.Errorf("%s: %w", job.from.Address, err)
		}
	}
	return nil
}

// presentReplicas returns the old replicas of a range, without those on standby that are unreachable. It keeps those
// too if no other node would be left.
func (tm *Manager) presentReplicas(r *vnodes.Replicas) []*vnodes.Node {
	ds := r.Datacenters()
	present := slices.DeleteFunc(slices.Clone(r.Old), func(n *vnodes.Node) bool {
		return !ds.Get(n.DC).Status.Awaited() && !tm.reachable(n) && !vnodes.Includes(ds.Counted(r.Old), n.ID)
	})
	if !slices.ContainsFunc(present, func(n *vnodes.Node) bool { return n.ID != tm.Self }) {
		return r.Old
	}
	return present
}

// reachable reports whether this node can exchange data with a member.
func (tm *Manager) reachable(n *vnodes.Node) bool {
	if n.ID != tm.Self && tm.Cluster.Unhealthy(n.ID) && tm.Cluster.View().Ring.Status(n.DC) != vnodes.Active {
		return false // or a datacenter would return while its disks are still stalled
	}
	return n.ID == tm.Self || tm.Cluster.Alive(n.ID) && !tm.Transport.Broken(n.ID) && !tm.Log.HasDiverged(n.ID)
}

// statusWatch cancels work that was planned under some statuses.
type statusWatch struct {
	statuses vnodes.Datacenters
	cancel   context.CancelFunc
}

func (w *statusWatch) check(st *metalog.State) {
	if w != nil && !slices.Equal(w.statuses, st.Datacenters) {
		w.cancel()
	}
}

// whileStatusesLast runs work, and cancels it once the statuses differ from a state's. Otherwise a failover would wait
// until the retries of a stream from the lost datacenter have run out.
func (tm *Manager) whileStatusesLast(ctx context.Context, st *metalog.State, work func(context.Context) error) error {
	limited, cancel := context.WithCancel(ctx)
	defer cancel()
	watch := &statusWatch{st.Datacenters, cancel}
	tm.statusWatch.Store(watch)
	watch.check(tm.Log.State())
	err := work(limited)
	if limited.Err() != nil && ctx.Err() == nil {
		return errNotApplied
	}
	return err
}
