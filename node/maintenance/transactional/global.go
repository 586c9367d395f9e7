package transactional

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/index"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/schema"
)

const (
	// marginsPerFloor is how long a sweep keeps its floor, in multiples of Options.EntryMargin. Deletions with old
	// timestamps would delay the purging of tombstones.
	marginsPerFloor = 10
)

var wholeRing = vnodes.Range{Start: vnodes.MinToken, End: vnodes.MaxToken}

// buildingGlobal returns the first global index of a table that is not ready, or nil.
func buildingGlobal(t *schema.Table) *schema.Index {
	if i := slices.IndexFunc(t.Indexes, func(x *schema.Index) bool { return x.Building }); i >= 0 {
		return t.Indexes[i]
	}
	return nil
}

// buildGlobal takes the next step of a global index's build: the barrier, a page of rows, or the report.
func (k *Keeper) buildGlobal(ctx context.Context, t *schema.Table, x *schema.Index, progress *scan) error {
	absent := k.down(t, awaitedMembers)
	if len(absent) > 0 {
		if err := k.missing(k.Node.View(), t, awaitedMembers, absent); err != nil {
			return err
		}
		if !t.Provisional {
			return k.report(ctx, t, schema.TxnChange{Provisional: true})
		}
	}
	if progress.claims != x.Storage {
		if err := k.barrier(ctx, t, awaitedMembers, absent, stepDrain, stepDeliver); err != nil {
			return err
		}
		*progress = scan{claims: x.Storage, entries: k.Entries.ScanEntries(t, x, wholeRing)}
	}
	stage := schema.UniqueReady
	if !progress.entries.Done {
		err := progress.entries.Build(coordinator.WithoutReplicas(ctx, absent))
		if !errors.Is(err, index.ErrKeyTooLong) {
			return err
		}
		k.Logger.Warn("dropping a global index that cannot be built", "keyspace", t.Keyspace, "table", t.Name, "index", x.Name, "why", err)
		stage = schema.UniqueFailed
	}
	return k.report(ctx, t, schema.TxnChange{Advance: &schema.UniqueProgress{Claims: x.Storage, Stage: stage}})
}

// AwaitGlobal returns once a global index is ready, or gone; exists tells which.
// REQUIRES: this node's view has x, or a later version.
func (k *Keeper) AwaitGlobal(ctx context.Context, t *schema.Table, x *schema.Index) (exists bool, err error) {
	err = k.await(ctx, func(c *schema.Catalog) bool {
		var now *schema.Index
		if ks, ok := c.Keyspace(t.Keyspace); ok {
			_, now = ks.Index(x.Name)
		}
		exists = now != nil
		return !exists || !now.Building
	})
	return exists, err
}

// sweepGlobals removes stale entries, from the ranges whose first replica this node is.
func (k *Keeper) sweepGlobals(ctx context.Context, run *background.Run) (failed error) {
	if k.Node.View().Ring.RequireAwaited(vnodes.Replication{}) != nil { // see settle
		run.Skip()
		return nil
	}
	begun := time.Now()
	for _, t := range k.Node.View().Catalog.Stored() {
		if t.Options.Restoring() {
			continue
		}
		for _, x := range t.Indexes.Global() {
			if _, err := k.sweepEntries(ctx, t, x, k.ownRanges(t)); err != nil && ctx.Err() == nil {
				k.Logger.Info("the sweep of a global index ended early", "keyspace", t.Keyspace, "index", x.Name, "why", err)
				failed = fmt.Errorf("%s.%s: %w", t.Keyspace, x.Name, err)
			}
		}
	}
	k.planNextSweep(run, begun, failed)
	return failed
}

// ownRanges returns the ranges of a table's entries and claims whose first replica this node is.
func (k *Keeper) ownRanges(t *schema.Table) (list []vnodes.Range) {
	place, _, ok := k.Node.View().PlacementOf(t)
	if t.Ordered != nil { // they are hashed all the same
		place, _, ok = k.Node.View().Placement(t.Keyspace)
	}
	if !ok {
		return nil
	}
	for _, r := range place.Ranges() {
		if len(r.Replicas.Old) > 0 && r.Replicas.Old[0].ID == k.Self {
			list = append(list, r.Range)
		}
	}
	return list
}

// SweepNow removes the stale entries of a whole global index, and returns their number.
func (k *Keeper) SweepNow(ctx context.Context, t *schema.Table, x *schema.Index) (removed int, err error) {
	return k.sweepEntries(ctx, t, x, []vnodes.Range{wholeRing})
}

// floor is the timestamp up to which a sweep removes entries.
type floor struct {
	stamp   int64
	chosen  time.Time
	settled bool // the barrier has passed
}

func (k *Keeper) sweepEntries(
	ctx context.Context, t *schema.Table, x *schema.Index, spans []vnodes.Range,
) (removed int, err error) {
	defer budget.Recover(&err, "sweeping a global index")
	var f floor
	var work sched.Estimate
	settle := func() error { return k.settle(ctx, t, &f) }
	for _, span := range spans {
		for s := k.Entries.ScanEntries(t, x, span); !s.Done && !x.Building; {
			begun := time.Now()
			if begun.Sub(f.chosen) > marginsPerFloor*k.EntryMargin {
				f = floor{stamp: k.Entries.Clock.Tentative() - k.EntryMargin.Microseconds(), chosen: begun}
			}
			n, err := s.Sweep(ctx, f.stamp, settle)
			if removed += n; err != nil {
				return removed, err
			}
			if work.Add(ctx, entryPageCost); ctx.Err() != nil {
				return removed, ctx.Err()
			}
		}
	}
	return removed, nil
}

// settle waits, for some seconds at most, until the writes of the entries up to a floor have ended on all members.
// A datacenter on standby stops the sweep, whose deletions would cover the entries of its writes.
func (k *Keeper) settle(ctx context.Context, t *schema.Table, f *floor) error {
	if err := k.Node.View().Ring.RequireAwaited(vnodes.Replication{}); err != nil {
		return err
	}
	for pause := minPause; !f.settled; pause *= 2 {
		err := k.barrierAt(ctx, t, allMembers, nil, f.stamp, stepSettle, stepDeliver)
		if f.settled = err == nil; err != nil && (pause > 2*maxPause || clock.Sleep(ctx, pause) != nil) {
			return err
		}
	}
	return nil
}
