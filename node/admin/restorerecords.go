package admin

import (
	"bytes"
	"context"
	"slices"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storage"
)

// recordsPerRead bounds the records of a bucket that one read names.
const recordsPerRead = 128

// reconcileRecords changes the restored records of a bucket so that none mixes with another version of its object. A
// write that follows the read has all its tombstones, so it needs no such help. The chunks of the version that loses
// become garbage.
func (a *API) reconcileRecords(ctx context.Context, t *schema.Table, m *row.Mutation) error {
	bucket, err := a.Objects().Open(t.Keyspace, t.Name)
	if err != nil {
		return err
	}
	byClustering := func(e row.Entry, key []byte) int { return bytes.Compare(e.Clustering, key) }
	for restored := range slices.Chunk(m.Rows, recordsPerRead) {
		spec := storage.ReadSpec{Storage: t.Storage, Token: m.Token, Key: m.Key, Now: a.Clock.Seconds()}
		for _, e := range restored {
			spec.Slices = append(spec.Slices, storage.Slice{Start: e.Clustering, End: append(slices.Clone(e.Clustering), 0)})
		}
		for more := true; more; more = spec.After != nil {
			partitions, stop, err := a.readPartitions(ctx, t, spec)
			if err != nil {
				return err
			}
			for _, stored := range row.KeyedRows(partitions) {
				if at, ok := slices.BinarySearchFunc(restored, stored.Clustering, byClustering); ok {
					if restored[at].Fragment, err = bucket.Merge(ctx, restored[at], stored.Cells); err != nil {
						return err
					}
				}
			}
			spec.After = stop
		}
	}
	return nil
}
