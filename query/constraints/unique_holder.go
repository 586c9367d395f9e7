package constraints

import (
	"bytes"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Holder returns the primary key of a row that has the values of an INSERT in one of some unique indexes, or nil. In a
// transaction, COMMIT validates the answer.
func (c Checker) Holder(insert *coordinator.Write, indexes []*schema.Index) (key [][]byte, err error) {
	t, m, now := insert.Table, &insert.Mutation, c.Cluster.Seconds()
	ref := rowRef{t, plan.Partition{Token: m.Token, Key: m.Key}, m.Rows[0].Clustering}
	cells, err := c.withGenerated(ref, m.Rows[0].Fragment, now)
	if err != nil {
		return nil, c.ClientError(err)
	}
	var claims []claim
	var reads []txn.Read
	for _, x := range indexes {
		k, err := c.claimIn(x, ref, cells, now)
		if err != nil {
			return nil, c.ClientError(err)
		}
		if k.key != nil {
			claims, reads = append(claims, k), append(reads, c.stored(&k).read(now, txn.ForWrite))
		}
	}
	if claims == nil {
		return nil, nil
	}
	evaluate := func(tx *txn.Transaction) (_ []coordinator.Write, err error) {
		rows := c.newClaimer(tx)
		rows.learn(reads, tx.Pages)
		key = nil
		for i := 0; i < len(claims) && key == nil && err == nil; i++ {
			key, err = rows.keyOfHolder(&claims[i])
		}
		return nil, err
	}
	err = c.RunRound(&txn.Request{Reads: reads, ReadOnly: true, Evaluate: evaluate})
	if err != nil {
		return nil, c.ClientError(err)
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
func (c Checker) withGenerated(ref rowRef, cells row.View, now int64) (row.View, error) {
	generated := ref.table.Constraints.Generated
	r, err := ref.decode(cells, now)
	if r == nil || generated == nil || err != nil {
		return cells, err
	}
	var b row.Builder
	for _, g := range generated {
		column := ref.table.ColumnAt(g.Column)
		value, _, err := c.evaluate(r, &g.Value, column)
		if err != nil {
			return nil, err
		}
		if value != nil {
			b.Add(row.Cell{Column: column.ID, Timestamp: row.Never - 1, Value: value})
		}
	}
	return row.Merge(nil, cells, b.Append(nil))
}
