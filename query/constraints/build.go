package constraints

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/query/activity"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// This file scans tables, for the builds of unique indexes and foreign keys, and to sweep the claims that no row needs
// any more. Outside SQL transactions, node/maintenance/transactional decides when, and on which node.

var (
	scanRows      = sizes.Vary("constraints.scanRows", 512, 3)     // of a page
	bulkRows      = sizes.Vary("constraints.bulkRows", 8192, 3)    // of a page of a build or a validation
	adoptedAtOnce = sizes.Vary("constraints.adoptedAtOnce", 16, 1) // rows in one transaction of a build
	buildRounds   = sizes.Vary("constraints.buildRounds", 4, 1)    // transactions that a build has under way
)

// sweepMargin is how long a value has to be expired for its claim to be swept, in seconds. Other clocks may be behind.
const sweepMargin = 3600

// scanPage reads one page of a range at QUORUM, and calls each for its rows. It returns where the next page
// begins, or nil after the last page.
func (c Checker) scanPage(t *schema.Table, span vnodes.Range, after *row.Position, each func(rowRef, row.View)) (*row.Position, error) {
	spec := storeapi.ReadSpec{Storage: t.Storage, Range: span, After: after, Now: c.Cluster.Seconds(), RowLimit: scanRows}
	page, err := c.ReadAtQuorum(txn.Read{Table: t, Spec: spec})
	if err != nil {
		return nil, err
	}
	return eachRow(t, page, func(ref rowRef, v row.View) error {
		each(ref, v)
		return nil
	})
}

// eachRow visits the rows of a page, and returns where the next page begins.
func eachRow(t *schema.Table, page []byte, each func(rowRef, row.View) error) (*row.Position, error) {
	var reader row.PageReader
	reader.Reset(page)
	for {
		switch event, err := reader.Next(); {
		case err != nil:
			return nil, err
		case event == row.PageEnd:
			return reader.Stop(), nil
		case event == row.PageRow:
			p := plan.Partition{Token: reader.Token, Key: bytes.Clone(reader.Key)}
			if err := each(rowRef{t, p, append([]byte{}, reader.Clustering...)}, reader.Row); err != nil {
				return nil, err
			}
		}
	}
}

// rowCost estimates the CPU time that bulkPage spends on a row.
const rowCost = 2 * time.Microsecond

// bulkPage is scanPage for a phase of long work on a whole table. It runs in the scheduler's slices, reports its
// progress, and ends if the statement is cancelled.
func (c Checker) bulkPage(
	phase string, t *schema.Table, after *row.Position, each func(rowRef, row.View) error,
) (*row.Position, error) {
	ctx := c.Context()
	if err := context.Cause(ctx); err != nil {
		return nil, err
	}
	progress := activity.ProgressOf(ctx)
	if after == nil {
		progress.Phase(phase, 0)
	}
	page, err := c.ReadAtQuorum(txn.Read{Table: t, Spec: c.bulkSpec(t, after)})
	if err != nil {
		return nil, err
	}
	var work sched.Estimate
	rows := 0
	next, err := eachRow(t, page, func(ref rowRef, v row.View) error {
		rows++
		work.Add(ctx, rowCost)
		return each(ref, v)
	})
	if progress.Add(rows); next != nil && t.Ordered == nil {
		progress.Reached(float64(uint64(next.Token-vnodes.MinToken)) / (1 << 64))
	}
	return next, cmp.Or(err, pageScanned.Hit())
}

var pageScanned = fault.New("constraints/page-scanned")

func (c Checker) bulkSpec(t *schema.Table, after *row.Position) storeapi.ReadSpec {
	return storeapi.ReadSpec{Storage: t.Storage, Range: wholeRing, After: after, Now: c.Cluster.Seconds(), RowLimit: bulkRows}
}

// writeBulk writes to a hidden table at once, without rounds. With pastLock, a draft's lock does not keep it out.
func (c Checker) writeBulk(id row.StorageID, writes []coordinator.Write, pastLock bool) error {
	catalog := c.Store().Catalog()
	t, exists := catalog.TableByStorage(id)
	if !exists {
		return txn.ErrTableGone
	}
	if holder := catalog.LockOf(id); holder != "" && pastLock {
		t = t.HeldBy(holder)
	}
	for i := range writes {
		writes[i].Table = t
	}
	return coordinator.WriteBulk(sched.AsBulk(c.Context()), c.Store().Write, writes)
}

// ClaimRows claims the values of one page of a table's rows in transactions. It returns where the next page begins, or
// nil after the last. Two rows with one value give a *DuplicateError.
func (c Checker) ClaimRows(t *schema.Table, index *schema.Index, after *row.Position) (*row.Position, error) {
	now := c.Cluster.Seconds() - sweepMargin
	var rows []rowRef
	next, err := c.scanPage(t, wholeRing, after, func(ref rowRef, v row.View) {
		if k, err := c.claimIn(index, ref, v, now); k.key != nil || err != nil { // the round reports an error
			rows = append(rows, ref)
		}
	})
	if err != nil {
		return nil, err
	}
	return next, c.adopt(index, rows)
}

// adopt claims the values that some rows have now, as their writers would.
func (c Checker) adopt(index *schema.Index, all []rowRef) error {
	atOnce := adoptedAtOnce
	if c.buffers() {
		atOnce = scanRows
	}
	var jobs [][]rowRef // no partition is in two of them, so they don't conflict
	for _, ref := range all {
		if n := len(jobs); n == 0 || len(jobs[n-1]) >= atOnce && jobs[n-1][len(jobs[n-1])-1].id() != ref.id() {
			jobs = append(jobs, nil)
		}
		jobs[len(jobs)-1] = append(jobs[len(jobs)-1], ref)
	}
	_, err := txn.InParallel(len(jobs), buildRounds, func(i int) error {
		for rows := range slices.Chunk(jobs[i], atOnce) {
			var reads []txn.Read
			var work Work
			for _, ref := range rows {
				reads = append(reads, ref.read(c.Cluster.Seconds(), txn.ForWrite))
				work.adopt = append(work.adopt, claim{row: ref, index: index})
			}
			if err := c.Commit(reads, work, nil); err != nil {
				return err
			}
		}
		return nil
	})
	return err
}

// BuildFailed returns the client's error for a unique index that cannot be built.
func (c Checker) BuildFailed(e *DuplicateError) error {
	return c.duplicate(e, `could not create unique index "%s": Key %s is duplicated`)
}

// SweptClaims is the result of sweeping a page of claims.
type SweptClaims struct {
	Removed  int
	Expiring bool // a claim's row has a TTL, so the claim may die without a write
}

// SweepClaims removes the claims of one page whose rows no longer have their values. It calls pace before each claim
// that it looks at, and returns where the next page begins, or nil.
func (c Checker) SweepClaims(t *schema.Table, index *schema.Index, span vnodes.Range,
	after *row.Position, pace func() error) (next *row.Position, result SweptClaims, err error) {
	var found [][2]rowRef // a claim, and the row that it names
	next, err = c.scanPage(index.ClaimsTable(t), span, after, func(stored rowRef, v row.View) {
		if holder, ok := holderIn(t, v); ok {
			found = append(found, [2]rowRef{stored, holder})
		}
	})
	for i := 0; i < len(found) && err == nil; i++ {
		var swept bool
		if err = pace(); err == nil {
			swept, err = c.sweepClaim(index, found[i][0], found[i][1], &result.Expiring)
		}
		if swept {
			result.Removed++
		}
	}
	return next, result, err
}

// sweepClaim looks at a claim's row by a plain read first: most claims are needed, and cost no round then.
func (c Checker) sweepClaim(index *schema.Index, stored, holder rowRef, expiring *bool) (swept bool, err error) {
	t, now := holder.table, c.Cluster.Seconds()-sweepMargin
	needed := func(page []byte) (bool, error) {
		state, err := txn.ContentsOf(t, [][]byte{page})
		if err != nil {
			return false, err
		}
		v := state.Rows[string(holder.clustering)]
		*expiring = *expiring || v.HasExpiry()
		k, err := c.claimIn(index, holder, v, now)
		return bytes.Equal(k.key, stored.partition.Key), err
	}
	reads := []txn.Read{holder.read(now+sweepMargin, txn.ForWrite), stored.read(now+sweepMargin, txn.ForWrite)}
	page, err := c.ReadAtQuorum(reads[0])
	if err != nil {
		return false, err
	}
	if keep, err := needed(page); keep || err != nil {
		return false, err
	}
	err = c.Commit(reads, Work{}, func(pages [][]byte, stamp int64) ([]coordinator.Write, error) {
		swept = false
		state, err := txn.ContentsOf(stored.table, pages[1:])
		if now, ok := holderIn(t, state.Rows[""]); err != nil || !ok || !now.is(holder) || isShared(state.Rows[""]) {
			return nil, err
		}
		if keep, err := needed(pages[0]); keep || err != nil {
			return nil, err
		}
		var b row.Builder
		b.Delete(stamp)
		swept = true
		return []coordinator.Write{stored.write(b.Append(nil))}, nil
	})
	return swept && err == nil, err
}
