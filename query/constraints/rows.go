package constraints

import (
	"bytes"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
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
		partitions: make(map[txn.PartitionID]*knownPartition, 2*len(tx.Pages)),
		written:    make(map[txn.PartitionID][]*row.Mutation, 2*len(tx.Pages)),
	}
}

// reading returns a rowReader that sees the same writes, and reads its rows anew for another use.
func (c *rowReader) reading(use txn.Use) *rowReader {
	other := *c
	other.use, other.partitions = use, map[txn.PartitionID]*knownPartition{}
	return &other
}

// stamp returns the timestamp of the wave's writes. It may rise with each read.
func (c *rowReader) stamp() int64 { return c.tx.Stamp + 2*c.wave }

// knownPartition is what a transaction has read and written of a partition.
type knownPartition struct {
	pages [][]byte

	// These are the merge of the first mergedPages pages and mergedWrites writes.
	header                    row.Header
	only                      knownRow // that with the empty clustering key
	rows                      map[string]*knownRow
	mergedPages, mergedWrites int
}

type knownRow struct {
	cells   row.View // without regard to the header
	fetched bool
}

func (c *rowReader) partition(id txn.PartitionID) *knownPartition {
	p := c.partitions[id]
	if p == nil {
		p = &knownPartition{header: row.EmptyHeader}
		c.partitions[txn.PartitionID{Storage: id.Storage, Key: strings.Clone(id.Key)}] = p // so that id stays on the stack
	}
	return p
}

func (p *knownPartition) row(clustering []byte) *knownRow {
	if len(clustering) == 0 {
		return &p.only
	}
	r := p.rows[string(clustering)]
	if r == nil {
		if r = new(knownRow); p.rows == nil {
			p.rows = map[string]*knownRow{}
		}
		p.rows[string(clustering)] = r
	}
	return r
}

// catchUp merges the pages and writes that have come since its last call.
func (p *knownPartition) catchUp(written []*row.Mutation) error {
	for ; p.mergedPages < len(p.pages); p.mergedPages++ {
		found, _, err := row.PageMutations(0, p.pages[p.mergedPages])
		for i := 0; i < len(found) && err == nil; i++ {
			err = p.merge(&found[i])
		}
		if err != nil {
			return err
		}
	}
	for ; p.mergedWrites < len(written); p.mergedWrites++ {
		if err := p.merge(written[p.mergedWrites]); err != nil {
			return err
		}
	}
	return nil
}

func (p *knownPartition) merge(m *row.Mutation) (err error) {
	if header := m.Header; len(header) > 0 {
		if !p.header.IsEmpty() {
			header, err = row.MergeHeaders(nil, p.header.Append(nil), header)
		}
		if err == nil {
			p.header, err = row.DecodeHeader(header)
		}
	}
	for i := 0; i < len(m.Rows) && err == nil; i++ {
		if r := p.row(m.Rows[i].Clustering); len(r.cells) == 0 {
			r.cells = m.Rows[i].Fragment
		} else {
			r.cells, err = row.Merge(nil, r.cells, m.Rows[i].Fragment)
		}
	}
	return err
}

// learn keeps the pages of reads that name single rows.
func (c *rowReader) learn(reads []txn.Read, pages [][]byte) {
	isRange := func(s storeapi.Slice) bool {
		return len(s.End) != len(s.Start)+1 || !bytes.HasPrefix(s.End, s.Start) || s.End[len(s.Start)] != 0
	}
	for i := range reads {
		spec := &reads[i].Spec
		if spec.RowLimit > 0 || spec.NoRows || spec.Reverse || len(spec.Slices) == 0 || slices.ContainsFunc(spec.Slices, isRange) {
			continue
		}
		p := c.partition(txn.PartitionID{Storage: spec.Storage, Key: string(spec.Key)})
		p.pages = append(p.pages, pages[i])
		for _, s := range spec.Slices {
			p.row(s.Start).fetched = true
		}
	}
}

// fetch reads the rows that the transaction has not read yet.
func (c *rowReader) fetch(refs []rowRef) error {
	var reads []txn.Read
	for i, ref := range refs {
		if r := c.partition(ref.id()).row(ref.clustering); !r.fetched {
			if r.fetched = true; reads == nil {
				reads = make([]txn.Read, 0, len(refs)-i)
			}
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
	if err := p.catchUp(c.written[ref.id()]); err != nil {
		return nil, err
	}
	cells := p.row(ref.clustering).cells
	if deletion := p.header.Covering(ref.clustering); deletion != row.NoDeletion && len(cells) > 0 {
		cells = row.Shadow(nil, cells, deletion)
	}
	return ref.table.Missing().Fill(ref.table.Unreadable().Visible(cells)), nil
}

// rowAfter returns a fetched row as the transaction leaves it so far, or nil.
func (c *rowReader) rowAfter(ref rowRef) (*plan.Row, error) {
	v, err := c.after(ref)
	if err != nil {
		return nil, err
	}
	return ref.decodeAsWritten(v, c.now)
}
