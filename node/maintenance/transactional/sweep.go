package transactional

import (
	"context"
	"fmt"
	"time"

	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// sweepPause is the pause before each claim, so that a sweep reads at most 200 rows a second.
const sweepPause = 5 * time.Millisecond

// sweep removes dead claims, from the ranges whose first replica this node is.
func (k *Keeper) sweep(ctx context.Context, _ *background.Run) (failed error) {
	catalog := k.Node.View().Catalog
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
	pace := func() error { return clock.Sleep(ctx, sweepPause) }
	for after := (*row.Position)(nil); ; {
		next, removed, err := k.Executor.Constraints(ctx, nil).SweepClaims(t, x, span, after, pace)
		k.swept(float64(removed))
		if after = next; err != nil || next == nil {
			return err
		}
	}
}
