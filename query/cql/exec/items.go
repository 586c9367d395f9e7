package exec

import (
	"context"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file is what DynamoDB's API (query/server/dynamodb) needs of the executor. Nothing in it checks permissions.

// TxnOfRows returns a transaction whose Decide looks its rows up by their keys. If it has one read, it runs as a
// lightweight transaction, and may share its round with others.
func TxnOfRows(reads []txn.Read, readOnly bool, decide func(pages [][]byte, stamp int64) ([]coordinator.Write, error)) *Txn {
	return &Txn{Reads: reads, Decide: decide, byKey: true, readOnly: readOnly}
}

// ReadPage reads one page. Errors are *wire.Error.
func (x *Executor) ReadPage(ctx context.Context, r *coordinator.ReadRequest) ([]byte, error) {
	if x.now != nil && r.Spec.Key != nil && r.Table.View == nil {
		if page, ok := x.now.ReadNow(r, nil); ok {
			return page, nil
		}
	}
	page, err := x.beginRead(ctx, r).wait()
	if err != nil {
		return nil, ClientError(err)
	}
	return page, nil
}

// AwaitOverlap precedes a read at QUORUM that has to see a table's commits at consistency.Overlap. Errors are *wire.Error.
func (x *Executor) AwaitOverlap(ctx context.Context, table row.StorageID) error {
	return ClientError(x.cluster.AwaitOverlap(ctx, table))
}

// SpansDatacenters reports whether a table has replicas in several datacenters.
func (x *Executor) SpansDatacenters(t *schema.Table) bool {
	k, ok := x.Catalog().Keyspace(t.Keyspace)
	return ok && consistency.SpansDatacenters(k.Replication)
}

// WriteBlindly writes to a table that is not transactional. Errors are *wire.Error.
func (x *Executor) WriteBlindly(ctx context.Context, r *coordinator.WriteRequest) error {
	w := x.newWaiter()
	x.cluster.Write(ctx, r, w.onWrite)
	_, err := w.wait()
	return ClientError(err)
}
