package transactional

import (
	"context"
	"fmt"
	"time"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// The estimated CPU time of checking a claim, and a page of a global index, without the scans that find them.
const claimCost, entryPageCost = 100 * time.Microsecond, 2 * time.Millisecond

// sweepSpacing is the least time between two sweeps, as a multiple of the time that the first took.
const sweepSpacing = 4

// planNextSweep has large indexes swept less often, because a sweep reads all entries and usually finds little.
func (k *Keeper) planNextSweep(run *background.Run, begun time.Time, failed error) {
	if failed == nil {
		run.After(max(k.SweepInterval, sweepSpacing*time.Since(begun)))
	}
}

// sweep removes dead claims, from the ranges whose first replica this node is.
func (k *Keeper) sweep(ctx context.Context, run *background.Run) (failed error) {
	catalog, begun := k.Node.View().Catalog, time.Now()
	k.forgetRepairs(func(r *repair, id row.StorageID) bool {
		t, ok := catalog.TableByStorage(id)
		return !ok || t.MigratingSince < r.since && t.Epoch > r.since && !startingLog(t)
	})
	for _, t := range catalog.Stored() {
		for _, x := range t.Indexes.Unique() {
			if err := k.sweepIndex(ctx, t, x); err != nil && ctx.Err() == nil {
				k.Logger.Debug("the sweep of a unique index ended early", "keyspace", t.Keyspace, "index", x.Name, "why", err)
				failed = fmt.Errorf("%s.%s: %w", t.Keyspace, x.Name, err)
			}
		}
	}
	k.planNextSweep(run, begun, failed)
	return failed
}

func (k *Keeper) sweepIndex(ctx context.Context, t *schema.Table, x *schema.Index) (err error) {
	defer budget.Recover(&err, "sweeping claims")
	if x.Unique.Stage != schema.UniqueReady || t.Options.Restoring() {
		return nil
	}
	for _, r := range k.ownRanges(t) {
		if err := k.sweepRange(ctx, t, x, r); err != nil {
			return err
		}
	}
	return nil
}

func (k *Keeper) sweepRange(ctx context.Context, t *schema.Table, x *schema.Index, span vnodes.Range) error {
	var work sched.Estimate
	pace := func() error {
		work.Add(ctx, claimCost)
		return ctx.Err()
	}
	for after := (*row.Position)(nil); ; {
		next, removed, err := k.Executor.Constraints(ctx, nil).SweepClaims(t, x, span, after, pace)
		k.swept(float64(removed))
		if after = next; err != nil || next == nil {
			return err
		}
	}
}
