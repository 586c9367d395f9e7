package changes

import (
	"context"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// DeletedLog is one replica's part of a deleted log, in a snapshot. It may lack batches, and have an earlier head than
// other replicas. All that it has was decided, so the hash chain shows whether some replicas together have everything.
type DeletedLog struct {
	Table *schema.Table // as it was before the deletion
	Store interface {
		Read(ctx context.Context, spec *storeapi.ReadSpec, buf []byte) ([]byte, error)
	}
}

func (l DeletedLog) spec(stream int, rows storeapi.Slice) *storeapi.ReadSpec {
	key := l.Table.Log.StreamKey(stream)
	return &storeapi.ReadSpec{
		Storage: l.Table.Log.Storage, Token: vnodes.PartitionToken(key), Key: key, Slices: []storeapi.Slice{rows}, ByteLimit: storedPageBytes,
	}
}

// Head returns the end of a stream's chain, and the time up to which that has all changes.
func (l DeletedLog) Head(ctx context.Context, stream int) (_ Link, complete int64, _ error) {
	stored, err := l.Store.Read(ctx, l.spec(stream, noRows), nil)
	if err != nil {
		return Link{}, 0, err
	}
	page, err := (&partition{table: l.Table}).decode(stored)
	if err != nil {
		return Link{}, 0, err
	}
	return Link{page.head.Last, page.head.Hash}, page.head.Watermark.Complete(), nil
}

// Stored returns the first batches of a stream that end after a position.
func (l DeletedLog) Stored(ctx context.Context, stream int, after Position) (out StoredPage, err error) {
	for spec := l.spec(stream, rowsBetween(kindBatch, after, endOfLog)); ; {
		page, err := l.Store.Read(ctx, spec, nil)
		if err != nil {
			return out, err
		}
		partitions, stop, err := row.PageMutations(spec.Storage, page)
		for i := 0; i < len(partitions) && err == nil; i++ {
			err = out.add(&partitions[i])
		}
		if spec.After = stop; err != nil || len(out.Batches) > 0 || stop == nil {
			return out, err
		}
	}
}
