package transactional

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/locks"
	"github.com/nodedb/nodedb/query/activity"
	"github.com/nodedb/nodedb/query/constraints"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file drives the builds of unique indexes and foreign keys, and has the statements that wait for them.

// reportStage reports the stage of the build of a hidden table.
func (k *Keeper) reportStage(ctx context.Context, t *schema.Table, id row.StorageID, stage schema.UniqueStage) error {
	report := schema.More{Txn: &schema.TxnChange{Advance: &schema.UniqueProgress{Claims: id, Stage: stage}}}
	report.Txn.Builder, report.SQL = k.Self, &schema.SQLChange{Touch: stage == schema.UniqueScanning}
	return k.propose(ctx, t, report)
}

// drainRounds waits for the commits that began before the table's last change. A large transaction has begun to commit
// once it has locked the table or reserved rows, because it validates nothing later.
func (k *Keeper) drainRounds(ctx context.Context, t *schema.Table) error {
	catalog := k.Node.View().Catalog
	holder, reserver := catalog.LockOf(t.Storage), catalog.ReservationOf(t.Storage).Draft
	if strings.HasPrefix(building(t).Name, holder) { // that draft has staged the index, and waits for it
		holder = ""
	}
	if err := k.await(ctx, func(c *schema.Catalog) bool { return c.Draft(holder) == nil && c.Draft(reserver) == nil }); err != nil {
		return err
	}
	t = k.Node.View().Catalog.Current(t)
	return k.barrier(ctx, t, awaitedMembers, k.down(t, awaitedMembers), stepDrain, stepRounds)
}

// buildUnique takes the next step of a unique index's build.
func (k *Keeper) buildUnique(ctx context.Context, t *schema.Table, x *schema.Index, progress *scan) error {
	claims := x.Unique.Claims
	if progress.claims != claims || x.Unique.Stage == schema.UniqueDraining || x.Unique.Builder != k.Self {
		return k.beginUnique(ctx, t, x, progress)
	}
	k.tellWaiters(t, x, func(w *IndexWaiter) { ctx = activity.WithProgress(ctx, w.progress) })
	done, err := k.claimPage(ctx, t, x, progress)
	if constraints.Unbuildable(err) {
		k.Logger.Warn("dropping a unique index, because the table has duplicates or an expression fails",
			"keyspace", t.Keyspace, "table", t.Name, "index", x.Name)
		k.tellWaiters(t, x, func(w *IndexWaiter) { w.failure = err })
		return k.reportStage(ctx, t, claims, schema.UniqueFailed)
	}
	if failure, ok := errors.AsType[*coordinator.Failure](err); ok && failure.DiskFull {
		k.tellWaiters(t, x, func(w *IndexWaiter) { w.noRoom = err })
		k.Wake()
	}
	if err != nil || !done {
		return err
	}
	return k.reportStage(ctx, t, claims, schema.UniqueReady)
}

// beginUnique begins this node's attempt, once the index's statement lets it.
func (k *Keeper) beginUnique(ctx context.Context, t *schema.Table, x *schema.Index, progress *scan) error {
	progress.restart(scan{})
	err := k.await(ctx, func(*schema.Catalog) bool {
		held := false
		k.tellWaiters(t, x, func(w *IndexWaiter) { held = held || w.holds })
		return !held
	})
	if err == nil {
		err = k.reportStage(ctx, t, x.Unique.Claims, schema.UniqueScanning)
	}
	if err == nil {
		progress.claims = x.Unique.Claims
	}
	return err
}

func (k *Keeper) claimPage(ctx context.Context, t *schema.Table, x *schema.Index, progress *scan) (done bool, _ error) {
	if progress.unique == nil {
		if err := k.drainRounds(ctx, t); err != nil {
			return false, err
		}
		// Each attempt begins with a report, so its epoch is above those of all earlier attempts.
		progress.unique = &constraints.ClaimBuild{Stamp: int64(t.Epoch)}
	}
	progress.unique.Drain = func() error {
		touch := schema.More{SQL: &schema.SQLChange{Touch: true}} // a barrier waits only for older epochs
		if err := k.propose(ctx, t, touch); err != nil {
			return err
		}
		return k.drainRounds(ctx, t)
	}
	return progress.unique.Step(k.Executor.Constraints(ctx, nil), t, x)
}

// buildReferences takes the next step of a foreign key's build.
func (k *Keeper) buildReferences(ctx context.Context, t *schema.Table, f *schema.ForeignKey, progress *scan) error {
	l := k.Node.View().Catalog.Link(f.References)
	switch {
	case l == nil:
		return fmt.Errorf("foreign key %s has no parent table", f.Name)
	case progress.claims != f.References:
		if err := k.Fence(ctx, t.Storage); err != nil {
			return err
		}
		progress.restart(scan{claims: f.References})
	case progress.ended:
		return k.reportReferences(ctx, t, f)
	}
	next, err := k.Executor.Constraints(ctx, nil).ReferRows(l, progress.after)
	if err != nil {
		return err
	}
	if progress.after, progress.ended = next, next == nil; next != nil {
		background.Progress(ctx, int64(uint64(next.Token-vnodes.MinToken)>>32*100>>32), 100, "percent")
	}
	return nil
}

// reportReferences ends a build between the table's other schema changes, which would take the report for a conflict.
func (k *Keeper) reportReferences(ctx context.Context, t *schema.Table, f *schema.ForeignKey) error {
	owner := k.Executor.Cluster().Locks().NewOwner(0)
	defer owner.Close()
	r := locks.Request{Locks: []locks.Lock{locks.Table(t)}, Mode: locks.ShareUpdateExclusive, Timeout: maxPause}
	if _, err := owner.Acquire(ctx, r); errors.Is(err, locks.ErrTimeout) {
		return nil // the holder may be waiting for other work on the table
	} else if err != nil && !errors.Is(err, locks.ErrNoQuorum) {
		return err
	}
	return k.reportStage(ctx, t, f.References, schema.UniqueReady)
}

// IndexWaiter is a statement on this node that creates a unique index.
type IndexWaiter struct {
	keeper   *Keeper
	change   *schema.Change
	progress *activity.Progress

	// The keeper's mutex guards these.
	holds   bool  // the build must not begin yet
	failure error // why the index was dropped
	noRoom  error // a full disk holds up the build
}

// NewIndexWaiter must precede the proposal of a change that creates a unique index. The caller must call Close.
func (k *Keeper) NewIndexWaiter(ctx context.Context, ch *schema.Change) *IndexWaiter {
	w := &IndexWaiter{keeper: k, change: ch, progress: activity.ProgressOf(ctx), holds: constraints.BeforeBuildOf(ctx) != nil}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.mu.waiters = append(k.mu.waiters, w)
	return w
}

// Close ends the statement.
func (w *IndexWaiter) Close() {
	k := w.keeper
	k.mu.Lock()
	k.mu.waiters = slices.DeleteFunc(k.mu.waiters, func(other *IndexWaiter) bool { return other == w })
	k.mu.Unlock()
	k.Wake()
}

func (w *IndexWaiter) awaits(t *schema.Table, x *schema.Index) bool {
	def := w.change.More.Txn.Unique[0]
	return t.Keyspace == w.change.Keyspace && t.Name == w.change.Name &&
		(x.Name == def.Name || def.Name == "" && slices.Equal(x.Unique.Columns, def.Columns))
}

// tellWaiters calls tell for the statements that wait for an index, with mu held.
func (k *Keeper) tellWaiters(t *schema.Table, x *schema.Index, tell func(*IndexWaiter)) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, w := range k.mu.waiters {
		if w.awaits(t, x) {
			tell(w)
		}
	}
}

// Await returns nil once the index is ready. It does not wait for disk space. after is the catalog that the change led to.
// REQUIRES: this node's view has that catalog, or a later one.
func (w *IndexWaiter) Await(ctx context.Context, after *schema.Catalog) error {
	t, exists := after.Table(w.change.Keyspace, w.change.Name)
	if !exists {
		return nil
	}
	for _, x := range t.Indexes.Unique() {
		if w.awaits(t, x) && x.Unique.Stage != schema.UniqueReady {
			return w.awaitIndex(ctx, t, x)
		}
	}
	return nil
}

func (w *IndexWaiter) awaitIndex(ctx context.Context, t *schema.Table, x *schema.Index) error {
	k, beforeBuild := w.keeper, constraints.BeforeBuildOf(ctx)
	if beforeBuild != nil {
		if err := beforeBuild(t); err != nil {
			return k.cancelUnique(ctx, t, x, err)
		}
		k.tellWaiters(t, x, func(w *IndexWaiter) { w.holds = false })
		k.Wake()
	}
	var now *schema.Index
	var failure, noRoom error
	err := k.await(ctx, func(c *schema.Catalog) bool {
		k.mu.Lock()
		defer k.mu.Unlock()
		now, failure, noRoom = indexIn(c, t, x), w.failure, w.noRoom
		return now == nil || now.Unique.Stage == schema.UniqueReady || noRoom != nil
	})
	switch {
	case err != nil && ctx.Err() != nil && beforeBuild != nil, errors.Is(err, activity.ErrCancelled):
		return k.cancelUnique(ctx, t, x, err)
	case err != nil:
		return stillBuilding(x, err)
	case now == nil && failure != nil:
		return failure
	case now == nil:
		return &schema.Error{Kind: schema.ErrInvalid, Msg: "Could not create unique index " + x.Name + ": it was dropped " +
			"while it was being built, by a statement or because another node found a duplicate"}
	case now.Unique.Stage != schema.UniqueReady:
		return stillBuilding(x, noRoom)
	}
	return nil
}

// indexIn returns a unique index as another catalog has it, or nil.
func indexIn(c *schema.Catalog, t *schema.Table, x *schema.Index) *schema.Index {
	if ks, ok := c.Keyspace(t.Keyspace); ok {
		if on, found := ks.Index(x.Name); found != nil && found.Unique != nil && on.ID == t.ID {
			return found
		}
	}
	return nil
}

// cancelUnique drops an index that is not ready, and returns the cause. If the index has become ready, it returns nil.
func (k *Keeper) cancelUnique(ctx context.Context, t *schema.Table, x *schema.Index, cause error) error {
	err := k.reportStage(context.WithoutCancel(ctx), t, x.Unique.Claims, schema.UniqueFailed)
	switch now := indexIn(k.Node.View().Catalog, t, x); {
	case now == nil:
		return cause
	case now.Unique.Stage != schema.UniqueReady:
		return stillBuilding(x, errors.Join(cause, err))
	}
	return nil
}

func stillBuilding(x *schema.Index, why error) error {
	return fmt.Errorf("unique index %s is still being built, and will be dropped if the table has duplicates: %w", x.Name, why)
}
