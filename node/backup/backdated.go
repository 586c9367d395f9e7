package backup

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// A write with an old timestamp is visible in a table that has purged the tombstone above it. The archive has no purges,
// so a restore to a time brings that tombstone back. This file finds the writes that are hidden in this way, by merging
// their partitions in a temporary store. A table without writes below its purge horizon pays nothing.

// backdatedCheck has the partitions of one table that were written below its purge horizon. A nil one checks nothing.
type backdatedCheck struct {
	tokens map[vnodes.Token]bool
	merged *expectedRows // nil until something is added
}

// note takes a change that will be replayed.
func (b *backdatedCheck) note(m *row.Mutation) *backdatedCheck {
	if m.Admitted == 0 {
		return b
	}
	if b == nil {
		b = &backdatedCheck{tokens: map[vnodes.Token]bool{}}
	}
	b.tokens[m.Token] = true
	return b
}

// add takes a partition of the backup, or a change.
func (b *backdatedCheck) add(scratch string, m *row.Mutation) (err error) {
	if b == nil || !b.tokens[m.Token] {
		return nil
	}
	if b.merged == nil {
		if b.merged, err = openExpectedRows(scratch); err != nil {
			return err
		}
	}
	own, _, err := row.DecodeMutation(m.Append(nil)) // a page's memory is reused
	if err != nil {
		return err
	}
	return b.merged.add(&own)
}

// addPage takes a page of the backup.
func (b *backdatedCheck) addPage(scratch string, page []byte) error {
	if b == nil {
		return nil
	}
	partitions, _, err := row.PageMutations(allWrites, page)
	for i := 0; i < len(partitions) && err == nil; i++ {
		err = b.add(scratch, &partitions[i])
	}
	return err
}

func (b *backdatedCheck) close() {
	if b != nil && b.merged != nil {
		_ = b.merged.close() // nothing in it is needed again
		b.merged = nil
	}
}

// checkBackdated reports the replayed writes of a table that an earlier deletion hides. The table's rows are missing if
// that deletion was old enough to be purged. REQUIRES: the check has the backup's pages and all changes.
func (r *restoring) checkBackdated(ctx context.Context, t *schema.Table, log *pastLog) error {
	b := log.backdated
	defer b.close()
	if b == nil || b.merged == nil {
		return nil
	}
	if err := b.merged.flush(); err != nil {
		return err
	}
	var purgeable, others int
	err := r.past.each(ctx, t, log, r.meter, func(at int64, m *row.Mutation) error {
		if m.Admitted == 0 || m.Storage != log.storage {
			return nil
		}
		deleted, byBackdated, err := b.oldestHiding(ctx, m)
		switch {
		case deleted <= at-int64(t.Options.GCGraceSeconds)*1e6:
			purgeable++
		case deleted <= at || byBackdated:
			others++
		}
		return err
	})
	const advice = "Check those rows, or restore a backup that was taken after they were written."
	if purgeable > 0 {
		r.missing = append(r.missing, fmt.Sprintf("writes with old timestamps to %s (%d in all)", r.targets[t], purgeable))
		r.past.note("In %s, deletions that were older than gc_grace_seconds hide later writes with even older timestamps. "+
			"The table showed those writes if it had purged the deletions. %s", r.targets[t], advice)
	}
	if others > 0 {
		r.past.note("In %s, recent deletions hide writes with old timestamps (%d in all). They did so in the original table too, "+
			"unless it had purged them. %s", r.targets[t], others, advice)
	}
	return err
}

// oldestHiding returns the timestamp of the oldest deletion that hides a value of a change, or row.Never. Deletions that
// were backdated themselves are told apart, because their timestamps don't show whether they came before the change.
func (b *backdatedCheck) oldestHiding(ctx context.Context, m *row.Mutation) (oldest int64, byBackdated bool, _ error) {
	header, err := row.DecodeHeader(m.Header)
	if err != nil {
		return row.Never, false, err
	}
	oldest = row.Never
	check := func(k *row.PrimaryKey, written row.View) error {
		if !written.LiveAt(math.MinInt64) {
			return nil
		}
		all, errAll := b.merged.rowWithDeletions(ctx, allWrites, k)
		backdated, errBackdated := b.merged.rowWithDeletions(ctx, backdatedWrites, k)
		x := written.Index()
		for i := range x.Len() {
			c := x.At(i)
			if deleted := deletionOver(all, &c); deleted != row.Never && deleted == deletionOver(backdated, &c) {
				byBackdated = true
			} else {
				oldest = min(oldest, deleted)
			}
		}
		return errors.Join(errAll, errBackdated)
	}
	err = check(&row.PrimaryKey{Token: m.Token, Key: m.Key, Static: true}, header.Static)
	for i := 0; i < len(m.Rows) && err == nil; i++ {
		err = check(&row.PrimaryKey{Token: m.Token, Key: m.Key, Clustering: m.Rows[i].Clustering}, m.Rows[i].Fragment)
	}
	return oldest, byBackdated, err
}

// deletionOver returns the timestamp of the newest deletion that hides a written value in a row. It is row.Never if the
// row has that value or a newer one. A cell with a TTL counts as deleted when it expires.
func deletionOver(cells row.View, written *row.Cell) int64 {
	if written.Kind != row.Live {
		return row.Never
	}
	x := cells.Index()
	deleted := x.Deletion()
	for i, end := x.Span(written.Column); i < end; i++ {
		switch c := x.At(i); {
		case c.Kind != row.ComplexTombstone && comparePlaces(c, *written) != 0:
		case c.WrittenKind() != row.Live:
			deleted = max(deleted, c.Timestamp)
		case c.Expiry == row.NoExpiry || sameCell(&c, written):
			return row.Never
		default:
			deleted = max(deleted, c.Expiry*1e6)
		}
	}
	if deleted < written.Timestamp {
		return row.Never
	}
	return deleted
}

// rowWithDeletions reads a row. A deletion of its range or partition is a tombstone of the row.
func (e *expectedRows) rowWithDeletions(ctx context.Context, table row.StorageID, k *row.PrimaryKey) (row.View, error) {
	only := storeapi.Slice{Start: k.Clustering, End: append(slices.Clone(k.Clustering), 0)}
	page, err := e.engine.Read(ctx, &storeapi.ReadSpec{Storage: table, Token: k.Token, Key: k.Key, Slices: []storeapi.Slice{only}}, nil)
	if err != nil {
		return nil, err
	}
	partitions, _, err := row.PageMutations(table, page)
	if err != nil || len(partitions) == 0 {
		return nil, err
	}
	header, err := row.DecodeHeader(partitions[0].Header)
	if err != nil {
		return nil, err
	}
	cells, deleted := header.Static, header.Deletion
	if !k.Static {
		if cells, deleted = nil, header.Covering(k.Clustering); len(partitions[0].Rows) > 0 {
			cells = partitions[0].Rows[0].Fragment
		}
	}
	if deleted == row.NoDeletion {
		return cells, nil
	}
	var tombstone row.Builder
	tombstone.Delete(deleted)
	return row.Merge(nil, cells, tombstone.Append(nil))
}
