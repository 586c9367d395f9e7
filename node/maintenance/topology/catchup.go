package topology

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/nodedb/nodedb/antientropy/stream"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// errAbsent keeps cleanup from deleting rows that may be the only copy. Purging waits for the cleanup.
var errAbsent = fmt.Errorf("%w with cleanup until this node has caught up on the changes that it missed", errWaiting)

// catchUp does this node's part of the changes that ended without it, and records in the metadata log what is left.
// REQUIRES: this node is absent in st.
func (w *absenceWatcher) catchUp(ctx context.Context, st *metalog.State) (failed error) {
	if w.Cluster.View().Epoch < st.Epoch {
		return errNotApplied
	}
	if w.Outdated() {
		return errors.New("this node cannot catch up on topology changes, because its data directory is outdated")
	}
	own := st.Absences.Of(w.Self)
	rest, advanced := row.Absence{Host: own.Host, Epoch: own.Epoch}, len(own.Debts) == 0
	var done atomic.Int64
	total := 0
	for _, d := range own.Debts {
		total += len(d.Tables) * len(d.Ranges)
	}
	for _, d := range own.Debts {
		for _, table := range d.Tables {
			failures := make([]error, len(d.Ranges))
			err := stream.Each(ctx, streamWorkers, len(d.Ranges), func(running context.Context, i int) error {
				failures[i] = w.catchUpOn(running, d.Kind, table, d.Ranges[i])
				background.Progress(ctx, done.Add(1), int64(total), "ranges")
				return nil
			})
			if err = cmp.Or(err, ctx.Err()); err != nil {
				return err
			}
			left := row.Debt{Kind: d.Kind, Tables: []row.StorageID{table}}
			for i, err := range failures {
				if err != nil {
					left.Ranges, failed = append(left.Ranges, d.Ranges[i]), cmp.Or(failed, err)
				}
			}
			rest.Debts, advanced = row.AddDebt(rest.Debts, left), advanced || len(left.Ranges) < len(d.Ranges)
		}
	}
	if !advanced {
		return failed
	}
	if err := w.Store.Sync(); err != nil {
		return err
	}
	_, _, err := w.Log.Propose(ctx, &metalog.Entry{Kind: metalog.EntryCaughtUp, Absences: row.Absences{rest}})
	if err = cmp.Or(err, failed); err == nil {
		w.Logger.Info("this node has caught up on the topology changes that went on without it", "ranges", total)
		background.Signal(w.wakeup) // for the cleanup
	}
	return err
}

// catchUpOn fetches or hands over a range of a table. Its replicas may have changed many times since the debt arose.
func (w *absenceWatcher) catchUpOn(ctx context.Context, kind row.DebtKind, table row.StorageID, span vnodes.Range) error {
	work, name := w.fetchLacking, "fetching"
	if kind == row.Owes {
		work, name = w.handOverOwed, "handing over"
	}
	for at := span.Lower(); at != span.Upper(); {
		v := w.Cluster.View()
		t, exists := v.Catalog.TableByStorage(table)
		if !exists {
			return nil
		}
		place, _, _ := v.PlacementOf(t)
		replicas, end := place.RunAfter(at)
		end = vnodes.Earlier(end, span.Upper())
		if err := work(ctx, v, streamJob{table: t, span: vnodes.RangeBetween(at, end), tries: 1}, replicas); err != nil {
			return fmt.Errorf("%s a range of %s that moved while this node was down: %w",
				name, t.FullName(), err)
		}
		at = end
	}
	return nil
}

// fetchLacking streams a range from one replica that does not lack it. Each of those has streamed it in this node's
// place. If all of them are being removed, the operator has given their rows up.
func (w *absenceWatcher) fetchLacking(ctx context.Context, v *view.View, job streamJob, replicas *vnodes.Replicas) error {
	self, member := v.Ring.Node(w.Self)
	if !member || !vnodes.Includes(replicas.Old, w.Self) {
		return nil
	}
	complete := slices.DeleteFunc(slices.Clone(replicas.Old), func(n *vnodes.Node) bool {
		return n.ID == w.Self || isRemoving(n) || v.Absences.Of(n.ID).Meets(row.Lacks, job.table.Storage, job.span)
	})
	if len(complete) == 0 && (len(replicas.Old) == 1 || slices.ContainsFunc(replicas.Old, isRemoving)) {
		return nil
	}
	complete = replicas.Datacenters().Counted(complete)
	err := fmt.Errorf("%w: %s", errReplicasDown, listAddresses(complete))
	for _, near := range []bool{true, false} {
		for _, job.from = range complete {
			if near != (job.from.DC == self.DC) || !w.reachable(job.from) {
				continue
			}
			rows := func() error { return w.exchange(ctx, v.Ring.Epoch(), &job) }
			if err = w.withPaxosState(ctx, &job, rows); err == nil {
				return nil
			}
		}
	}
	if w.allRestarted(job.table, complete) {
		return nil
	}
	return err
}

// allRestarted reports whether some replicas have all lost the rows of a memory table. Their refill waits for
// this node.
func (w *absenceWatcher) allRestarted(t *schema.Table, replicas []*vnodes.Node) bool {
	if !t.Options.Memory {
		return false
	}
	ready, down := w.Rebuilder.readyReplicas(t, replicas)
	return len(ready)+down == 0
}

// handOverOwed sends this node's rows of a range to the reachable replicas. Like a write at ONE, they are safe once an
// old and a new replica have them. Repair brings them to the others.
func (w *absenceWatcher) handOverOwed(ctx context.Context, v *view.View, job streamJob, replicas *vnodes.Replicas) error {
	if holds, err := w.holdsAny(ctx, job.table, job.span); !holds {
		return err
	}
	var failed error
	holders := map[vnodes.HostID]bool{w.Self: true}
	for _, job.from = range replicas.All() {
		if job.from.ID != w.Self && !isRemoving(job.from) && w.reachable(job.from) {
			err := w.exchange(ctx, v.Ring.Epoch(), &job)
			holders[job.from.ID], failed = err == nil, cmp.Or(failed, err)
		}
	}
	for _, side := range [][]*vnodes.Node{replicas.Old, replicas.New} {
		side = replicas.Datacenters().Counted(side)
		holds := func(n *vnodes.Node) bool { return holders[n.ID] }
		allLost := len(side) > 0 && !slices.ContainsFunc(side, takesPart)
		if !allLost && !slices.ContainsFunc(side, holds) {
			return cmp.Or(failed, fmt.Errorf("%w: %s", errReplicasDown, listAddresses(side)))
		}
	}
	return nil
}

// Lacks reports whether this node has yet to fetch ranges of a table that it gained while it was absent.
func (rb *Rebuilder) Lacks(id row.StorageID) bool {
	return rb.Cluster.View().Absences.Of(rb.Self).Meets(row.Lacks, id, row.AllTokens)
}
