package admin

import (
	"bytes"
	"context"
	"math"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// A restore sends a row once for each replica whose page differs, and again after a timeout. Consumers of a change log
// merge such writes by their timestamps, but the records of a DynamoDB stream have none. So an item table with a log
// gets only the writes that change it.

// itemReads bounds the partitions that are read at a time.
var itemReads = sizes.Vary("admin.itemReads", 128, 1)

// withoutStoredItems removes from restored partitions what the table has already, or has a newer version of.
func (a *API) withoutStoredItems(ctx context.Context, t *schema.Table, ms []row.Mutation) ([]row.Mutation, error) {
	reads, ctx := errgroup.WithContext(ctx)
	reads.SetLimit(itemReads)
	for i := range ms {
		reads.Go(func() error {
			m := &ms[i]
			err := a.readStored(ctx, t, m, func(stored *row.Mutation) error { return subtractItems(m, stored) })
			m.Rows = slices.DeleteFunc(m.Rows, func(e row.Entry) bool { return len(e.Fragment) == 0 })
			return err
		})
	}
	err := reads.Wait()
	return slices.DeleteFunc(ms, writesNothing), err
}

// subtractItems empties the rows of m that add nothing to a page of the stored partition. The other rows are merged
// with the stored ones, so that their records show the resulting items.
func subtractItems(m, stored *row.Mutation) error {
	has, err := row.DecodeHeader(stored.Header)
	if err != nil {
		return err
	}
	restored, err := row.DecodeHeader(m.Header)
	if err != nil {
		return err
	}
	if restored.Deletion <= has.Deletion && len(restored.Ranges) == 0 {
		m.Header = nil
	}
	for i, e := range m.Rows {
		if deletion := has.Covering(e.Clustering); deletion != row.NoDeletion && len(e.Fragment) > 0 {
			m.Rows[i].Fragment = row.Shadow(nil, e.Fragment, deletion)
		}
	}
	changeCell := row.Hidden{schema.ItemChangeColumn: math.MaxInt64} // it describes an earlier write
	for _, old := range stored.Rows {
		e := findRow(m, old.Clustering)
		if e == nil || len(e.Fragment) == 0 {
			continue
		}
		merged, err := row.Merge(nil, old.Fragment, e.Fragment)
		if err != nil {
			return err
		}
		if e.Fragment = changeCell.Visible(merged); bytes.Equal(merged, old.Fragment) {
			e.Fragment = nil
		}
	}
	return nil
}
