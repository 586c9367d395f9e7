package exec

import (
	"bytes"
	"context"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Holder returns the primary key of a row that has the values of an INSERT in one of some unique indexes, or nil. In a
// transaction, COMMIT validates the answer. It must not run beside Check or Write.
func (w *RowWriter) Holder(insert Bound, indexes []*schema.Index) (key [][]byte, err error) {
	writes, err := w.build(nil, insert)
	if w.builder.stamp = 0; err != nil || len(writes) == 0 || len(writes[0].Mutation.Rows) == 0 {
		return nil, err
	}
	r := &request{x: w.x, ctx: context.WithoutCancel(w.ctx), params: &w.params}
	t, m, now := writes[0].Table, &writes[0].Mutation, w.x.cluster.Seconds()
	ref := rowRef{t, plan.Partition{Token: m.Token, Key: m.Key}, m.Rows[0].Clustering}
	cells, err := w.x.withGenerated(ref, m.Rows[0].Fragment, now)
	if err != nil {
		return nil, WireError(err)
	}
	var claims []claim
	var reads []TxnRead
	for _, x := range indexes {
		k, err := w.x.claimIn(x, ref, cells, now)
		if err != nil {
			return nil, WireError(err)
		}
		if k.key != nil {
			stored := (&claimer{r: r}).stored(&k)
			claims, reads = append(claims, k), append(reads, r.readRows(stored.table, stored.partition, stored.clustering))
		}
	}
	if claims == nil {
		return nil, nil
	}
	evaluate := func(tx *txn.Transaction) (_ []coordinator.Write, err error) {
		c := r.newClaimer(tx)
		c.learn(reads, tx.Pages)
		key = nil
		for i := 0; i < len(claims) && key == nil && err == nil; i++ {
			key, err = c.keyOfHolder(&claims[i])
		}
		return nil, err
	}
	err = w.x.cluster.Transact(r.ctx, &txn.Request{Level: r.commitLevel(), Reads: reads, ReadOnly: true, Evaluate: evaluate})
	if err != nil {
		return nil, WireError(err)
	}
	return key, nil
}

// keyOfHolder returns the primary key of the row that has a claim's values, or nil. REQUIRES: the claim was read.
func (c *claimer) keyOfHolder(k *claim) ([][]byte, error) {
	t := k.row.table
	stored, err := c.after(c.stored(k))
	holder, held := holderIn(t, stored)
	if err != nil || !held {
		return nil, err
	}
	if err := c.fetch([]rowRef{holder}); err != nil {
		return nil, err
	}
	if theirs, err := c.claimOf(holder, k.index); err != nil || !bytes.Equal(theirs.key, k.key) {
		return nil, err
	}
	key, err := t.SplitPartitionKey(nil, holder.partition.Key)
	if err != nil {
		return nil, err
	}
	clustering, err := t.SplitClustering(nil, holder.clustering)
	return append(key, clustering...), err
}

// withGenerated returns the cells of a new row with those of its generated columns.
func (x *Executor) withGenerated(ref rowRef, cells row.View, now int64) (row.View, error) {
	generated := ref.table.Constraints.Generated
	r, err := ref.decode(cells, now)
	if r == nil || generated == nil || err != nil {
		return cells, err
	}
	var b row.Builder
	for _, g := range generated {
		c := ref.table.ColumnAt(g.Column)
		value, _, err := x.evaluate(r, &g.Value, c)
		if err != nil {
			return nil, err
		}
		if value != nil {
			b.Add(row.Cell{Column: c.ID, Timestamp: row.Never - 1, Value: value})
		}
	}
	return row.Merge(nil, cells, b.Append(nil))
}
