package backup

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storage/core"
)

// A target that lacks one of the backup's missing values gets it written to its rows (snapshot.Filler). Only a whole row
// shows whether it has that value, and for how long. So the replicas and changes of such a table are merged first.

// lacksMissing reports whether a table lacks a missing value of the result of fitColumns.
func lacksMissing(t *schema.Table, columns []*schema.Column) bool {
	return slices.ContainsFunc(columns, func(c *schema.Column) bool {
		own, _ := t.Column(c.Name)
		return c.Missing != nil && !c.Missing.SameValue(own.Missing)
	})
}

// wholeRows merges the rows of some tables in a temporary store. The zero value has no tables.
type wholeRows struct {
	store *expectedRows
	ids   map[*schema.Table]row.StorageID
}

func (r *restoring) openWholeRows() (w wholeRows, err error) {
	w.ids = map[*schema.Table]row.StorageID{}
	kinds, highest := map[row.StorageID]core.TableKind{}, backdatedWrites
	for _, t := range r.tables {
		if r.targets[t].needsWholeRows {
			highest++
			w.ids[t], kinds[highest] = highest, core.OnDisk
		}
	}
	if len(kinds) == 0 {
		return w, nil
	}
	if w.store, err = openExpectedRows(r.scratch); err != nil {
		return w, err
	}
	if err := w.store.engine.SetTables(kinds, highest); err != nil {
		return w, errors.Join(err, w.store.close())
	}
	return w, nil
}

func (w wholeRows) close() {
	if w.store != nil {
		_ = w.store.close() // Nothing in it is needed again.
	}
}

// add merges a page of one of the tables.
func (w wholeRows) add(t *schema.Table, page []byte) error {
	partitions, _, err := row.PageMutations(w.ids[t], bytes.Clone(page))
	if err != nil {
		return err
	}
	var parts []row.Mutation
	for _, m := range partitions {
		if len(m.Header)+len(m.Rows) > 0 {
			parts = m.Split(parts)
		}
	}
	return w.store.engine.ApplyParts(parts)
}

// sendWholeRows writes the merged rows to their targets.
func (r *restoring) sendWholeRows(ctx context.Context) error {
	everything := vnodes.Range{Start: vnodes.MinToken, End: vnodes.MaxToken}
	for _, t := range r.tables {
		var after *row.Position
		to := r.targets[t]
		for more := to.needsWholeRows; more; more = after != nil {
			page, err := r.whole.store.pages(r.whole.ids[t])(ctx, everything, after, false)
			if err == nil {
				_, after, err = row.PageMutations(t.Storage, page)
			}
			if err == nil {
				err = to.post(ctx, r.node, "", slices.Concat(to.layout, page), nil)
			}
			if err == nil {
				err = r.meter.pass(ctx, len(page))
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}
