package constraints

import (
	"bytes"
	"slices"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storage"
)

// This file names rows, and reads them as a transaction leaves them.

// rowRef names a row.
type rowRef struct {
	table      *schema.Table
	partition  plan.Partition
	clustering []byte
}

func (ref rowRef) id() txn.PartitionID {
	return txn.PartitionID{Storage: ref.table.Storage, Key: string(ref.partition.Key)}
}

// rowID is a rowRef as the key of a map.
type rowID struct {
	txn.PartitionID
	clustering string
}

func (ref rowRef) rowID() rowID { return rowID{ref.id(), string(ref.clustering)} }

func (ref rowRef) is(other rowRef) bool {
	return bytes.Equal(ref.partition.Key, other.partition.Key) && bytes.Equal(ref.clustering, other.clustering)
}

// read returns the read of the row.
func (ref rowRef) read(now int64, use txn.Use) txn.Read {
	read := txn.Partition{Table: ref.table, Token: ref.partition.Token, Key: ref.partition.Key}.ReadRows(now, ref.clustering)
	read.Use = use
	return read
}

// write returns the write of a fragment to the row.
func (ref rowRef) write(fragment []byte) coordinator.Write {
	return coordinator.Write{Table: ref.table, Mutation: row.Mutation{
		Storage: ref.table.Storage, Token: ref.partition.Token, Key: ref.partition.Key,
		Rows: []row.Entry{{Clustering: ref.clustering, Fragment: fragment}},
	}}
}

// decode returns the row that has some cells, or nil if it does not exist at a time.
func (ref rowRef) decode(v row.View, now int64) (r *plan.Row, err error) {
	if len(v) == 0 || !v.LiveAt(now) {
		return nil, nil
	}
	r = &plan.Row{Table: ref.table, Token: ref.partition.Token, Key: ref.partition.Key, Cells: v.Index(), Now: now}
	if r.KeyValues, err = ref.table.SplitPartitionKey(nil, ref.partition.Key); err == nil {
		r.Clustering, err = ref.table.SplitClustering(nil, ref.clustering)
	}
	return r, err
}

// decodeAsWritten is decode with the clustering values in the form in which they were written, such as 1.50.
func (ref rowRef) decodeAsWritten(v row.View, now int64) (*plan.Row, error) {
	r, err := ref.decode(v, now)
	if r != nil && err == nil {
		ref.table.Respell(r.Clustering, v)
	}
	return r, err
}

// rowWithKey names the row that has some values as its primary key.
func rowWithKey(t *schema.Table, values [][]byte) (rowRef, error) {
	key, err := t.PartitionKeyOf(values[:len(t.PartitionKey)])
	if err != nil {
		return rowRef{}, err
	}
	clustering, err := t.AppendClustering([]byte{}, values[len(t.PartitionKey):])
	if err != nil {
		return rowRef{}, err
	}
	return rowRef{t, plan.Partition{Token: t.Token(key), Key: key}, clustering}, nil
}

// rowReader reads the rows that one evaluation of a transaction needs for its constraints.
type rowReader struct {
	Checker
	tx         *txn.Transaction
	now        int64
	wave       int64
	use        txn.Use // how its reads are locked and validated
	partitions map[txn.PartitionID]*knownPartition
	written    map[txn.PartitionID][]*row.Mutation
}

func (c Checker) newRowReader(tx *txn.Transaction) *rowReader {
	return &rowReader{Checker: c, tx: tx, now: c.Cluster.Seconds(),
		partitions: map[txn.PartitionID]*knownPartition{}, written: map[txn.PartitionID][]*row.Mutation{}}
}

// reading returns a rowReader that sees the same writes, and reads its rows anew for another use.
func (c *rowReader) reading(use txn.Use) *rowReader {
	other := *c
	other.use, other.partitions = use, map[txn.PartitionID]*knownPartition{}
	return &other
}

// stamp returns the timestamp of the wave's writes. It may rise with each read.
func (c *rowReader) stamp() int64 { return c.tx.Stamp + 2*c.wave }

// knownPartition is what a transaction has read of a partition.
type knownPartition struct {
	rows   map[string]bool // the clustering keys that pages cover
	pages  [][]byte
	after  *txn.Contents // nil until it is computed
	writes int           // the number of writes that after includes
}

func (c *rowReader) partition(id txn.PartitionID) *knownPartition {
	if c.partitions[id] == nil {
		c.partitions[id] = &knownPartition{rows: map[string]bool{}}
	}
	return c.partitions[id]
}

// learn keeps the pages of reads that name single rows.
func (c *rowReader) learn(reads []txn.Read, pages [][]byte) {
	isRange := func(s storage.Slice) bool {
		return len(s.End) != len(s.Start)+1 || !bytes.HasPrefix(s.End, s.Start) || s.End[len(s.Start)] != 0
	}
	for i := range reads {
		spec := &reads[i].Spec
		if spec.RowLimit > 0 || spec.NoRows || spec.Reverse || len(spec.Slices) == 0 || slices.ContainsFunc(spec.Slices, isRange) {
			continue
		}
		p := c.partition(txn.PartitionID{Storage: spec.Storage, Key: string(spec.Key)})
		p.pages, p.after = append(p.pages, pages[i]), nil
		for _, s := range spec.Slices {
			p.rows[string(s.Start)] = true
		}
	}
}

// fetch reads the rows that the transaction has not read yet.
func (c *rowReader) fetch(refs []rowRef) error {
	var reads []txn.Read
	for _, ref := range refs {
		if p := c.partition(ref.id()); !p.rows[string(ref.clustering)] {
			p.rows[string(ref.clustering)] = true
			// The read has no limit and so needs no time. The same read in a later evaluation is then free.
			reads = append(reads, ref.read(0, c.use))
		}
	}
	if len(reads) == 0 {
		return nil
	}
	pages, err := c.tx.Read(reads...)
	if err == nil {
		c.learn(reads, pages)
	}
	return err
}

// after returns a fetched row as the transaction leaves it.
func (c *rowReader) after(ref rowRef) (row.View, error) {
	p := c.partition(ref.id())
	if written := c.written[ref.id()]; p.after == nil || p.writes != len(written) {
		state, err := txn.ContentsOf(ref.table, p.pages, written...)
		if err != nil {
			return nil, err
		}
		p.after, p.writes = &state, len(written)
	}
	return p.after.Rows[string(ref.clustering)], nil
}

// rowAfter returns a fetched row as the transaction leaves it so far, or nil.
func (c *rowReader) rowAfter(ref rowRef) (*plan.Row, error) {
	v, err := c.after(ref)
	if err != nil {
		return nil, err
	}
	return ref.decodeAsWritten(v, c.now)
}
