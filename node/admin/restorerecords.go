package admin

import (
	"bytes"
	"context"
	"slices"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// rowsPerRead bounds the restored rows that one read names.
var rowsPerRead = sizes.Vary("admin.rowsPerRead", 128, 1)

// reconcileRecords changes the restored records of a bucket so that none mixes with another version of its object. A
// write that follows the read has all its tombstones, so it needs no such help. The chunks of the version that loses
// become garbage.
func (a *API) reconcileRecords(ctx context.Context, t *schema.Table, m *row.Mutation) error {
	bucket, err := a.Objects().Open(t.Keyspace, t.Name)
	if err != nil {
		return err
	}
	return a.readStored(ctx, t, m, func(stored *row.Mutation) (err error) {
		for _, old := range stored.Rows {
			if e := findRow(m, old.Clustering); e != nil {
				if e.Fragment, err = bucket.Merge(ctx, *e, old.Fragment); err != nil {
					return err
				}
			}
		}
		return nil
	})
}

// readStored calls visit with each page that the table has of a restored partition's header and rows.
func (a *API) readStored(ctx context.Context, t *schema.Table, m *row.Mutation, visit func(*row.Mutation) error) error {
	rows := m.Rows
	if len(rows) == 0 {
		rows = []row.Entry{{}} // the read of any row returns the header
	}
	for restored := range slices.Chunk(rows, rowsPerRead) {
		spec := storeapi.ReadSpec{Storage: t.Storage, Token: m.Token, Key: m.Key, Now: a.Clock.Seconds()}
		for _, e := range restored {
			spec.Slices = append(spec.Slices, storeapi.Slice{Start: e.Clustering, End: append(slices.Clone(e.Clustering), 0)})
		}
		for stored, err := range a.partitions(ctx, t, spec) {
			if err != nil {
				return err
			}
			if err := visit(stored); err != nil {
				return err
			}
		}
	}
	return nil
}

// findRow returns a mutation's row with a clustering key, or nil.
func findRow(m *row.Mutation, clustering []byte) *row.Entry {
	byClustering := func(e row.Entry, key []byte) int { return bytes.Compare(e.Clustering, key) }
	if at, ok := slices.BinarySearchFunc(m.Rows, clustering, byClustering); ok {
		return &m.Rows[at]
	}
	return nil
}
