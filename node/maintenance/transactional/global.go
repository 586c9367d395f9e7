package transactional

import (
	"cmp"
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
	"github.com/nodedb/nodedb/vnodes/row"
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
		progress.restart(scan{claims: x.Storage, entries: k.Entries.ScanEntries(t, x, wholeRing)})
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

// SettleRows is the barrier before a global index is built again. It returns nil once the writes that have begun have
// reached a replica, or never will.
func (k *Keeper) SettleRows(ctx context.Context, t *schema.Table) error {
	return k.barrier(ctx, t, awaitedMembers, k.down(t, awaitedMembers), stepDrain, stepDeliver)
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
func (k *Keeper) sweepGlobals(ctx context.Context, run *background.Run, progress *sweepProgress) (failed error) {
	if k.Node.View().Ring.RequireAwaited(vnodes.Replication{}) != nil { // see settle
		run.Skip()
		return nil
	}
	floors := k.floors
	k.floors = map[row.StorageID]*slowFloor{}
	for _, t := range k.Node.View().Catalog.Stored() {
		if t.Options.Restoring() || len(t.Indexes.Global()) == 0 {
			continue
		}
		slow := cmp.Or(floors[t.Storage], &slowFloor{})
		k.floors[t.Storage] = slow
		f, err := k.floorWithoutSome(ctx, t, slow)
		if err != nil {
			failed = fmt.Errorf("%s: %w", t.FullName(), err)
		}
		for _, x := range t.Indexes.Global() {
			if x.Building {
				continue
			}
			version, page := k.versionOf(ctx, t, x.Storage), k.entrySweeper(ctx, t, x, f, new(int))
			if err := progress.sweep(x.Storage, version, k.ownRanges(t), page); err != nil && ctx.Err() == nil {
				k.Logger.Info("the sweep of a global index ended early", "keyspace", t.Keyspace, "index", x.Name, "why", err)
				failed = fmt.Errorf("%s.%s: %w", t.Keyspace, x.Name, err)
			}
		}
	}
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
	page := k.entrySweeper(ctx, t, x, floor{}, &removed)
	var after *row.Position
	for more := !x.Building; more && err == nil; more = after != nil {
		after, _, err = page(wholeRing, after)
	}
	return removed, err
}

// floor is the timestamp up to which a sweep removes entries.
type floor struct {
	stamp   int64
	chosen  time.Time
	settled bool // the barrier has passed
	fixed   bool // no newer one can be had
}

// slowFloor is a table's floor while members are down. Each sweep may add a barrier among the others, which counts as a pass.
type slowFloor struct {
	settled int64 // 0: none yet
	next    int64 // that the passes are for
	passes
}

// floorWithoutSome advances a slowFloor, and returns its settled floor, also with an error. It returns the zero floor if there
// is none, or if all members are up.
func (k *Keeper) floorWithoutSome(ctx context.Context, t *schema.Table, f *slowFloor) (_ floor, err error) {
	v, absent := k.Node.View(), k.down(t, allMembers)
	if len(absent) == 0 {
		*f = slowFloor{}
		return floor{}, nil
	}
	if len(f.ended) == 0 {
		f.next = k.Entries.Clock.Tentative() - k.EntryMargin.Microseconds()
	}
	if !f.covers(absent.removeFrom(k.members())) {
		if err = k.barrierAt(ctx, t, allMembers, absent, f.next, stepSettle, stepDeliver); err == nil {
			f.add(&pass{layout: v.LayoutOf(t), absent: absent})
		}
	}
	if f.complete(k.members(), k.Node.View().LayoutOf(t)) {
		*f = slowFloor{settled: f.next}
	}
	return floor{stamp: f.settled, settled: f.settled != 0, fixed: f.settled != 0}, err
}

// renew replaces a floor that has become old.
func (k *Keeper) renew(f *floor) {
	if now := time.Now(); !f.fixed && now.Sub(f.chosen) > marginsPerFloor*k.EntryMargin {
		*f = floor{stamp: k.Entries.Clock.Tentative() - k.EntryMargin.Microseconds(), chosen: now}
	}
}

// entrySweeper returns the function that sweeps a page of a global index, and adds to removed.
func (k *Keeper) entrySweeper(ctx context.Context, t *schema.Table, x *schema.Index, f floor, removed *int) sweepPage {
	var work sched.Estimate
	settle := func() error { return k.settle(ctx, t, &f) }
	return func(span vnodes.Range, after *row.Position) (_ *row.Position, undecided bool, err error) {
		defer budget.Recover(&err, "sweeping a global index")
		s := k.Entries.ScanEntries(t, x, span)
		s.After = after
		k.renew(&f)
		n, err := s.Sweep(ctx, f.stamp, settle)
		*removed += n
		work.Add(ctx, entryPageCost)
		return s.After, s.Undecided(), cmp.Or(err, ctx.Err())
	}
}

// sweepSuspects removes the stale entries that this node's requests have nominated. Those wait for EntryMargin, so that
// the floor is above them. What cannot be removed now is left to sweepGlobals.
func (k *Keeper) sweepSuspects(ctx context.Context, run *background.Run) error {
	if len(k.suspects) == 0 || !k.allAlive() {
		run.Skip()
	} else {
		for _, t := range k.Node.View().Catalog.Stored() {
			if err := k.sweepSuspectsOf(ctx, t); err != nil && ctx.Err() == nil {
				k.Logger.Debug("stale index entries wait for the next sweep", "keyspace", t.Keyspace, "table", t.Name, "why", err)
			}
		}
	}
	var more <-chan struct{}
	if k.suspects, more = k.Entries.TakeSuspects(); len(k.suspects) > 0 {
		run.After(k.EntryMargin)
	} else {
		run.WakeOn(more)
	}
	return nil
}

func (k *Keeper) sweepSuspectsOf(ctx context.Context, t *schema.Table) (err error) {
	defer budget.Recover(&err, "sweeping a global index")
	var work sched.Estimate
	var f floor
	settle := func() error { return k.settle(ctx, t, &f) }
	for _, x := range t.Indexes.Global() {
		if x.Building || t.Options.Restoring() {
			continue
		}
		for s := k.Entries.ScanSuspects(t, x, k.suspects); !s.Done && err == nil; work.Add(ctx, entryPageCost) {
			k.renew(&f)
			err = cmp.Or(s.SweepSuspects(ctx, f.stamp, settle), ctx.Err())
		}
	}
	return err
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
