package transactional

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/cespare/xxhash/v2"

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

// sweepJob returns a job that sweeps. It resumes an interrupted sweep soon after the node's start. Large indexes are
// swept less often, because a sweep reads all entries and usually finds little.
func (k *Keeper) sweepJob(name string, sweep func(context.Context, *background.Run, *sweepProgress) error) background.Job {
	progress := loadProgress(k.Store, name, k.EntryMargin)
	job := background.Job{Name: name, Pause: k.SweepInterval}
	if progress.interrupted() {
		job.Pause = k.EntryMargin
	}
	job.Step = func(ctx context.Context, run *background.Run) error {
		begun := time.Now()
		err := sweep(ctx, run, progress)
		if run.After(k.SweepInterval); err == nil {
			run.After(max(k.SweepInterval, sweepSpacing*time.Since(begun)))
		}
		return errors.Join(err, progress.endRun(k.Node.View().Has))
	}
	return job
}

func (k *Keeper) allAlive() bool {
	for _, m := range k.members() {
		if !k.alive(m.ID) {
			return false
		}
	}
	return true
}

// localVersion returns a number that changes with this node's rows of a table, and with each restart; 0: it is unknown.
func (k *Keeper) localVersion(id row.StorageID) uint64 {
	version, err := k.Store.Version(id, wholeRing)
	if err != nil {
		return 0
	}
	return xxhash.Sum64(fmt.Appendln(nil, k.Self, k.started.UnixNano(), id, version))
}

// versionOf returns a number that changes with any replica of a table or of an index's hidden table, with the table's
// schema, and with the ring. It returns 0 if a member doesn't answer.
func (k *Keeper) versionOf(ctx context.Context, t *schema.Table, hidden row.StorageID) uint64 {
	if !k.allAlive() {
		return 0
	}
	view, members := k.Node.View(), k.members()
	sum := t.Epoch + view.Ring.Epoch()
	for _, id := range []row.StorageID{t.Storage, hidden} {
		answers := k.send(&question{Version: 1, Step: stepVersion, Epoch: view.Epoch, Table: id}, nil, members)
		for range members {
			select {
			case a := <-answers:
				if a.version == 0 {
					return 0
				}
				sum += a.version
			case <-ctx.Done():
				return 0
			}
		}
	}
	return sum
}

// sweep removes dead claims, from the ranges whose first replica this node is.
func (k *Keeper) sweep(ctx context.Context, _ *background.Run, progress *sweepProgress) (failed error) {
	catalog := k.Node.View().Catalog
	k.forgetRepairs(func(r *repair, id row.StorageID) bool {
		t, ok := catalog.TableByStorage(id)
		return !ok || t.MigratingSince < r.since && t.Epoch > r.since && !startingLog(t)
	})
	for _, t := range catalog.Stored() {
		if catalog.LockOf(t.Storage) != "" || catalog.Publishing(t.Storage) || catalog.Keyspaces[t.Keyspace].Draft != nil {
			continue // a transaction builds claims before it commits their rows
		}
		for _, x := range t.Indexes.Unique() {
			if err := k.sweepIndex(ctx, t, x, progress); err != nil && ctx.Err() == nil {
				k.Logger.Debug("the sweep of a unique index ended early", "keyspace", t.Keyspace, "index", x.Name, "why", err)
				failed = fmt.Errorf("%s.%s: %w", t.Keyspace, x.Name, err)
			}
		}
	}
	return failed
}

func (k *Keeper) sweepIndex(ctx context.Context, t *schema.Table, x *schema.Index, progress *sweepProgress) (err error) {
	defer budget.Recover(&err, "sweeping claims")
	if x.Unique.Stage != schema.UniqueReady || t.Options.Restoring() {
		return nil
	}
	var work sched.Estimate
	pace := func() error {
		work.Add(ctx, claimCost)
		return ctx.Err()
	}
	page := func(span vnodes.Range, after *row.Position) (*row.Position, bool, error) {
		next, swept, err := k.Executor.Constraints(ctx, nil).SweepClaims(t, x, span, after, pace)
		k.swept(float64(swept.Removed))
		return next, swept.Expiring, err
	}
	version := k.versionOf(ctx, t, x.Unique.Claims)
	return progress.sweep(x.Unique.Claims, version, k.ownRanges(t), page)
}
