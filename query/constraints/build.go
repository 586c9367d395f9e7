package constraints

import (
	"bytes"
	"errors"
	"slices"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storage"
)

// This file scans tables. It builds unique indexes and foreign keys for existing rows, and sweeps the claims that no row
// needs any more. Outside SQL transactions, node/maintenance/transactional decides when, and on which node.

var (
	scanRows      = sizes.Vary("constraints.scanRows", 512, 3)     // of a page
	adoptedAtOnce = sizes.Vary("constraints.adoptedAtOnce", 16, 1) // rows in one transaction of a build
	buildRounds   = sizes.Vary("constraints.buildRounds", 4, 1)    // transactions that a build has under way
)

// sweepMargin is how long a value has to be expired for its claim to be swept, in seconds. Other clocks may be behind.
const sweepMargin = 3600

// scanPage reads one page of a range at QUORUM, and calls each for its rows. It returns where the next page
// begins, or nil after the last page.
func (c Checker) scanPage(t *schema.Table, span vnodes.Range, after *row.Position, each func(rowRef, row.View)) (*row.Position, error) {
	spec := storage.ReadSpec{Storage: t.Storage, Range: span, After: after, Now: c.Cluster.Seconds(), RowLimit: scanRows}
	page, err := c.ReadAtQuorum(txn.Read{Table: t, Spec: spec})
	if err != nil {
		return nil, err
	}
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
			each(rowRef{t, p, append([]byte{}, reader.Clustering...)}, reader.Row)
		}
	}
}

// ClaimRows claims the values of one page of a table's rows for a unique index that is being built. It returns where
// the next page begins, or nil after the last. Two rows with one value give a *DuplicateError.
func (c Checker) ClaimRows(t *schema.Table, index *schema.Index, after *row.Position) (*row.Position, error) {
	now := c.Cluster.Seconds() - sweepMargin
	atOnce := adoptedAtOnce
	if c.buffers() {
		atOnce = scanRows
	}
	var jobs [][]rowRef // no partition is in two of them, so they don't conflict
	everything := vnodes.Range{Start: vnodes.MinToken, End: vnodes.MaxToken}
	next, err := c.scanPage(t, everything, after, func(ref rowRef, v row.View) {
		if k, err := c.claimIn(index, ref, v, now); k.key == nil && err == nil { // the round reports an error
			return
		}
		if n := len(jobs); n == 0 || len(jobs[n-1]) >= atOnce && jobs[n-1][len(jobs[n-1])-1].id() != ref.id() {
			jobs = append(jobs, nil)
		}
		jobs[len(jobs)-1] = append(jobs[len(jobs)-1], ref)
	})
	if err != nil {
		return nil, err
	}
	_, err = txn.InParallel(len(jobs), buildRounds, func(i int) error {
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
	return next, err
}

// BuildClaims is ClaimRows for all pages, in a SQL transaction. Errors are *wire.Error.
func (c Checker) BuildClaims(t *schema.Table, index *schema.Index) (err error) {
	for after, more := (*row.Position)(nil), true; more && err == nil; more = after != nil {
		after, err = c.ClaimRows(t, index, after)
	}
	if duplicate, ok := errors.AsType[*DuplicateError](err); ok {
		return c.BuildFailed(duplicate)
	}
	return c.ClientError(err)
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

// adoption lists rows that are older than a foreign key.
type adoption struct {
	link   *schema.Link
	rows   []rowRef
	verify bool // the rows must have their parents
	built  bool // the rows have their entries, so nothing is locked or written
}

// adoptReferences writes the entries of older rows.
func (e *enforcer) adoptReferences(a *adoption) error {
	var entries []entry
	for _, ref := range a.rows {
		v, err := e.after(ref)
		if err != nil {
			return err
		}
		link := *a.link
		link.ForeignKey = new(*link.ForeignKey)
		link.Full = link.Full && a.verify
		more, err := e.entriesOf(&link, &change{Move: Move{from: ref, to: ref}, after: v})
		if entries = append(entries, more...); err != nil {
			return err
		}
	}
	findOrphans := e.writeEntries
	if a.built {
		findOrphans = e.orphansAmong
	}
	orphans, err := findOrphans(entries)
	if err == nil && a.verify && orphans != nil {
		return e.violated(owe(orphans[0], inserted))
	}
	return err
}

// orphansAmong returns the values of entries that seem to have no parent.
func (e *enforcer) orphansAmong(entries []entry) ([]reference, error) {
	values := make([]reference, len(entries))
	for i := range entries {
		values[i] = entries[i].reference
	}
	return e.reading(txn.Unlocked).withoutParent(values)
}

// BuildReferences writes the entries of a new foreign key for the rows of its table, in a SQL transaction that has locked
// both tables. With verify, it fails at a row that has no parent. Errors are *wire.Error.
func (c Checker) BuildReferences(l *schema.Link, verify bool) error {
	return c.adoptAll(adoption{link: l, verify: verify})
}

// CheckReferences looks for the parents of a table's rows during concurrent writes, which cannot add an orphan. It may
// also fail at a row that is being deleted with its parent.
func (c Checker) CheckReferences(l *schema.Link) error {
	return c.adoptAll(adoption{link: l, verify: true, built: true})
}

func (c Checker) adoptAll(a adoption) (err error) {
	l := a.link
	everything := vnodes.Range{Start: vnodes.MinToken, End: vnodes.MaxToken}
	for after, more := (*row.Position)(nil), true; more && err == nil; more = after != nil {
		var reads []txn.Read
		work := Work{refer: new(a)}
		after, err = c.scanPage(l.Child, everything, after, func(ref rowRef, _ row.View) {
			read := ref.read(c.Cluster.Seconds(), txn.ForWrite)
			if a.built {
				read.Use = txn.Unlocked
			}
			reads, work.refer.rows = append(reads, read), append(work.refer.rows, ref)
		})
		if err == nil {
			err = c.Commit(reads, work, nil)
		}
	}
	return c.ClientError(err)
}
