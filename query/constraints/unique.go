package constraints

import (
	"bytes"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/types"
)

// A unique index has a hidden table that maps each value to the row that claimed it last (schema.Index.ClaimsTable).
//
// Invariant: if a row has a value, the value's claim names that row. The converse does not hold, so deletions and TTLs
// need no work. A write that gives a row a value reads the claim in its transaction. If the claim names another row,
// that row is read too, and the write fails if the row still has the value after the transaction's own writes.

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

// claim is a row's claim on its values in a unique index.
type claim struct {
	row    rowRef
	index  *schema.Index
	values [][]byte
	types  []*types.Type // of values, if the index is computed
	key    []byte
}

func (k *claim) duplicate() error { return &DuplicateError{k.row.table, k.index, k.values, k.types} }

// DuplicateError says that two rows have the same values in a unique index.
type DuplicateError struct {
	Table  *schema.Table
	Index  *schema.Index
	Values [][]byte
	Types  []*types.Type // of Values, if the index is computed
}

func (e *DuplicateError) Error() string { return "duplicate key in unique index " + e.Index.Name }

// duplicate returns the error for the client, from a format for the index's name and the key.
func (c Checker) duplicate(e *DuplicateError, format string) error {
	t, x := e.Table, e.Index
	names, of := x.Unique.Columns, e.Types
	if x.IsComputed() {
		names = nil
		for i := range x.Shape.Terms {
			names = append(names, x.Shape.Terms[i].Value.SQL(t))
		}
	} else {
		for _, c := range x.Columns(t) {
			of = append(of, c.Type)
		}
	}
	return violation(sqlstate.UniqueViolation, x.Name, format, x.Name, c.keyText(t, names, of, e.Values))
}

// keyText returns (a, b)=(1, 2) for an error. It has the values only if the client may read them.
func (c Checker) keyText(t *schema.Table, names []string, of []*types.Type, values [][]byte) string {
	key := "(" + strings.Join(names, ", ") + ")"
	if !c.MayRead(t) {
		return key
	}
	texts := slices.Repeat([]string{"null"}, len(values))
	for i, v := range values {
		if v != nil {
			texts[i] = plan.Shorten(of[i].AppendText(nil, v))
		}
	}
	return key + "=(" + strings.Join(texts, ", ") + ")"
}

// claimer reads the rows that one evaluation of a transaction needs for its constraints.
type claimer struct {
	Checker
	tx         *txn.Transaction
	now        int64
	wave       int64
	use        txn.Use // of its reads
	partitions map[txn.PartitionID]*knownPartition
	written    map[txn.PartitionID][]*row.Mutation
}

func (c Checker) newClaimer(tx *txn.Transaction) *claimer {
	return &claimer{Checker: c, tx: tx, now: c.Cluster.Seconds(),
		partitions: map[txn.PartitionID]*knownPartition{}, written: map[txn.PartitionID][]*row.Mutation{}}
}

// reading returns a claimer that sees the same writes, and reads its rows anew for another use.
func (c *claimer) reading(use txn.Use) *claimer {
	other := *c
	other.use, other.partitions = use, map[txn.PartitionID]*knownPartition{}
	return &other
}

// stamp is the timestamp of the wave's writes. It may rise with each read.
func (c *claimer) stamp() int64 { return c.tx.Stamp + 2*c.wave }

// knownPartition is what a transaction has read of a partition.
type knownPartition struct {
	rows   map[string]bool // the clustering keys that pages cover
	pages  [][]byte
	after  *txn.Contents // nil: not worked out yet
	writes int           // that after includes
}

func (c *claimer) partition(id txn.PartitionID) *knownPartition {
	if c.partitions[id] == nil {
		c.partitions[id] = &knownPartition{rows: map[string]bool{}}
	}
	return c.partitions[id]
}

// wantedClaims lists the rows that may get new values in a unique index. The values are not known yet.
func (c Checker) wantedClaims(writes []coordinator.Write) (wanted []claim) {
	for i := range writes {
		t, m := c.Catalog().Current(writes[i].Table), &writes[i].Mutation
		for _, x := range t.Indexes.Unique() {
			for _, entry := range m.Rows {
				if mayGiveValue(t, x, entry.Fragment) {
					ref := rowRef{t, plan.Partition{Token: m.Token, Key: m.Key}, entry.Clustering}
					wanted = append(wanted, claim{row: ref, index: x})
				}
			}
		}
	}
	return wanted
}

// mayGiveValue reports whether a fragment writes a value of a unique index or, if the index has only key columns, any value.
func mayGiveValue(t *schema.Table, x *schema.Index, fragment row.View) bool {
	if x.IsComputed() { // a null may give a value too
		return len(fragment) > 0
	}
	onlyKeys := true
	for _, name := range x.Unique.Columns {
		if c, _ := t.Column(name); c.Kind == schema.Regular {
			if cell, ok := fragment.Find(c.ID); ok && cell.Kind == row.Live {
				return true
			}
			onlyKeys = false
		}
	}
	return onlyKeys && fragment.LiveAt(row.Ever)
}

// learn keeps the pages of reads that name single rows.
func (c *claimer) learn(reads []txn.Read, pages [][]byte) {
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
func (c *claimer) fetch(refs []rowRef) error {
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
func (c *claimer) after(ref rowRef) (row.View, error) {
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

// claimOf returns the claim that a fetched row needs after the transaction. Its key is nil if it needs none.
func (c *claimer) claimOf(ref rowRef, x *schema.Index) (claim, error) {
	view, err := c.after(ref)
	if err != nil {
		return claim{index: x}, err
	}
	return c.claimIn(x, ref, view, c.now)
}

// stored names the claim's own row.
func (c Checker) stored(k *claim) rowRef {
	claims, ok := c.Catalog().TableByStorage(k.index.Unique.Claims)
	if !ok { // the index was dropped a moment ago, and the read will say so
		claims = k.index.ClaimsTable(k.row.table)
	}
	return rowRef{claims, plan.Partition{Token: vnodes.PartitionToken(k.key), Key: k.key}, []byte{}}
}

// holderIn returns the row of t that a stored claim names.
func holderIn(t *schema.Table, stored row.View) (ref rowRef, ok bool) {
	partition, ok := stored.Find(schema.ClaimPartition)
	if !ok || partition.Kind != row.Live {
		return ref, false
	}
	clustering, _ := stored.Find(schema.ClaimClustering)
	p := plan.Partition{Token: t.Token(partition.Value), Key: partition.Value}
	return rowRef{t, p, append([]byte{}, clustering.Value...)}, true
}

// withValues returns the wanted claims of rows that have values, after checking them against each other.
func (c *claimer) withValues(wanted []claim) (claims []claim, err error) {
	refs := make([]rowRef, len(wanted))
	for i := range wanted {
		refs[i] = wanted[i].row
	}
	if err := c.fetch(refs); err != nil {
		return nil, err
	}
	taken := map[txn.PartitionID]rowRef{}
	for _, w := range wanted {
		k, err := c.claimOf(w.row, w.index)
		id := txn.PartitionID{Storage: k.index.Unique.Claims, Key: string(k.key)}
		switch {
		case err != nil:
			return nil, err
		case k.key == nil, taken[id].table != nil && taken[id].is(k.row):
		case taken[id].table != nil:
			return nil, k.duplicate()
		default:
			taken[id], claims = k.row, append(claims, k)
		}
	}
	return claims, nil
}

// settle returns the writes that record the wanted claims, or a *DuplicateError.
func (c *claimer) settle(wanted []claim) (writes []coordinator.Write, err error) {
	claims, err := c.withValues(wanted)
	if err != nil {
		return nil, err
	}
	stored := make([]rowRef, len(claims))
	for i := range claims {
		stored[i] = c.stored(&claims[i])
	}
	if err := c.fetch(stored); err != nil {
		return nil, err
	}
	var holders []rowRef
	var contested []claim
	for i, k := range claims {
		view, err := c.after(stored[i])
		if err != nil {
			return nil, err
		}
		holder, held := holderIn(k.row.table, view)
		if held && holder.is(k.row) {
			continue
		}
		if held {
			holders, contested = append(holders, holder), append(contested, k)
		}
		writes = append(writes, claimWrite(stored[i], k.row, c.stamp()))
	}
	if err := c.fetch(holders); err != nil {
		return nil, err
	}
	for i, k := range contested {
		theirs, err := c.claimOf(holders[i], k.index)
		if err != nil {
			return nil, err
		}
		if bytes.Equal(theirs.key, k.key) {
			return nil, k.duplicate()
		}
	}
	return writes, nil
}

func claimWrite(stored, holder rowRef, stamp int64) coordinator.Write {
	var b row.Builder
	holder.pointTo(&b, stamp, row.Lifetime{})
	return stored.write(b.Append(nil))
}

// pointTo adds the cells that holderIn reads.
func (ref rowRef) pointTo(b *row.Builder, stamp int64, l row.Lifetime) {
	b.Add(row.Cell{Column: schema.ClaimPartition, Timestamp: stamp, TTL: l.TTL, Expiry: l.Expiry, Value: ref.partition.Key})
	b.Add(row.Cell{Column: schema.ClaimClustering, Timestamp: stamp, TTL: l.TTL, Expiry: l.Expiry, Value: ref.clustering})
}

// write returns the write of a fragment to the row.
func (ref rowRef) write(fragment []byte) coordinator.Write {
	return coordinator.Write{Table: ref.table, Mutation: row.Mutation{
		Storage: ref.table.Storage, Token: ref.partition.Token, Key: ref.partition.Key,
		Rows: []row.Entry{{Clustering: ref.clustering, Fragment: fragment}},
	}}
}

// DuplicateKey is the error of an INSERT of a key that exists.
func DuplicateKey(t *schema.Table) error {
	var names []string
	for _, c := range slices.Concat(t.PartitionKey, t.Clustering) {
		names = append(names, c.Name)
	}
	return violation(sqlstate.UniqueViolation, t.KeyName(), `duplicate key value violates unique constraint "%s": table %s.%s `+
		"already has a row with this (%s)", t.KeyName(), t.Keyspace, t.Name, strings.Join(names, ", "))
}

// read returns the read of the row.
func (ref rowRef) read(now int64, use txn.Use) txn.Read {
	read := txn.Partition{Table: ref.table, Token: ref.partition.Token, Key: ref.partition.Key}.ReadRows(now, ref.clustering)
	read.Use = use
	return read
}
