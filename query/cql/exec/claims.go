package exec

import (
	"bytes"
	"errors"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/readrepair"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storage"
)

// A unique index has a hidden table that maps each value to the row that claimed it last (schema.Table.ClaimsOf).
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

func (ref rowRef) id() partitionID { return partitionID{ref.table.Storage, string(ref.partition.Key)} }

func (ref rowRef) is(other rowRef) bool {
	return bytes.Equal(ref.partition.Key, other.partition.Key) && bytes.Equal(ref.clustering, other.clustering)
}

// claim is a row's claim on its values in a unique index.
type claim struct {
	row    rowRef
	index  *schema.Index
	values [][]byte
	key    []byte
}

// DuplicateError says that two rows have the same values in a unique index.
type DuplicateError struct {
	Table  *schema.Table
	Index  *schema.Index
	Values [][]byte
}

func (e *DuplicateError) Error() string { return "duplicate key in unique index " + e.Index.Name }

// duplicate returns the error for the client, from a format for the index's name and the key. The key has its values
// only if the client may read them.
func (r *request) duplicate(e *DuplicateError, format string) error {
	me, err := r.asker()
	if err != nil {
		return err
	}
	on, columns := schema.TableResource(e.Table.Keyspace, e.Table.Name), e.Index.Unique.Columns
	key := "(" + strings.Join(columns, ", ") + ")"
	if me.may(schema.MaySelect, on) && (!e.Table.Masked() || me.may(schema.MayUnmask, on)) {
		texts := make([]string, len(columns))
		for i, name := range columns {
			c, _ := e.Table.Column(name)
			texts[i] = shorten(c.Type.AppendText(nil, e.Values[i]))
		}
		key += "=(" + strings.Join(texts, ", ") + ")"
	}
	return wire.Errorf(wire.CodeInvalid, format, e.Index.Name, key).WithState(sqlstate.UniqueViolation)
}

// pageAfter merges complete pages of a partition and some mutations.
func pageAfter(t *schema.Table, pages [][]byte, mutations ...*row.Mutation) ([]byte, error) {
	pages = slices.Clip(pages)
	for _, m := range mutations {
		page, err := m.Page()
		if err != nil {
			return nil, err
		}
		pages = append(pages, page)
	}
	if len(pages) == 1 {
		return pages[0], nil
	}
	merged, err := readrepair.Merge(t.Storage, pages, false)
	if err != nil {
		return nil, err
	}
	return merged.Page, nil
}

// stateOf returns the rows of pageAfter.
func stateOf(t *schema.Table, pages [][]byte, mutations ...*row.Mutation) (before, error) {
	state := before{rows: map[string]row.View{}}
	page, err := pageAfter(t, pages, mutations...)
	if err == nil {
		_, err = state.take(t, page)
	}
	return state, err
}

// claimer adds the claims to one evaluation of a transaction.
type claimer struct {
	r          *request
	tx         *txn.Transaction
	now        int64
	partitions map[partitionID]*knownPartition
}

// knownPartition is what a transaction has read of a partition, and what it writes there.
type knownPartition struct {
	rows    map[string]bool // the clustering keys that pages cover
	pages   [][]byte
	written []*row.Mutation
	after   *before // nil: not worked out yet
}

func (c *claimer) partition(id partitionID) *knownPartition {
	if c.partitions[id] == nil {
		c.partitions[id] = &knownPartition{rows: map[string]bool{}}
	}
	return c.partitions[id]
}

// withClaims returns a transaction's writes together with the claims that they and the adopted rows need.
func (r *request) withClaims(tx *txn.Transaction, reads []TxnRead, writes []coordinator.Write,
	adopt []claim) ([]coordinator.Write, error) {
	wanted := append(r.wantedClaims(writes), adopt...)
	if len(wanted) == 0 {
		return writes, nil
	}
	c := &claimer{r: r, tx: tx, now: r.x.cluster.Seconds(), partitions: map[partitionID]*knownPartition{}}
	c.learn(reads, tx.Pages)
	for i := range writes {
		m := &writes[i].Mutation
		p := c.partition(partitionID{m.Storage, string(m.Key)})
		p.written = append(p.written, m)
	}
	claims, err := c.settle(wanted)
	if duplicate, ok := errors.AsType[*DuplicateError](err); ok && adopt == nil {
		return nil, r.duplicate(duplicate, `duplicate key value violates unique constraint "%s": Key %s already exists`)
	}
	return append(slices.Clip(writes), claims...), err
}

// wantedClaims lists the rows that may get new values in a unique index. The values are not known yet.
func (r *request) wantedClaims(writes []coordinator.Write) (wanted []claim) {
	for i := range writes {
		t, m := r.x.current(writes[i].Table), &writes[i].Mutation
		for _, x := range t.Uniques() {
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
func (c *claimer) learn(reads []TxnRead, pages [][]byte) {
	isRange := func(s storage.Slice) bool {
		return len(s.End) != len(s.Start)+1 || !bytes.HasPrefix(s.End, s.Start) || s.End[len(s.Start)] != 0
	}
	for i := range reads {
		spec := &reads[i].Spec
		if spec.RowLimit > 0 || spec.NoRows || spec.Reverse || len(spec.Slices) == 0 || slices.ContainsFunc(spec.Slices, isRange) {
			continue
		}
		p := c.partition(partitionID{spec.Storage, string(spec.Key)})
		p.pages, p.after = append(p.pages, pages[i]), nil
		for _, s := range spec.Slices {
			p.rows[string(s.Start)] = true
		}
	}
}

// fetch reads the rows that the transaction has not read yet.
func (c *claimer) fetch(refs []rowRef) error {
	var reads []TxnRead
	for _, ref := range refs {
		if p := c.partition(ref.id()); !p.rows[string(ref.clustering)] {
			p.rows[string(ref.clustering)] = true
			read := c.r.readRows(ref.table, ref.partition, ref.clustering)
			read.Spec.Now = 0 // it has no limit, and the same read in a later evaluation is then free
			reads = append(reads, read)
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
	if p.after == nil {
		state, err := stateOf(ref.table, p.pages, p.written...)
		if err != nil {
			return nil, err
		}
		p.after = &state
	}
	return p.after.rows[string(ref.clustering)], nil
}

// claimOf returns the claim that a fetched row needs after the transaction. Its key is nil if it needs none.
func (c *claimer) claimOf(ref rowRef, x *schema.Index) (claim, error) {
	view, err := c.after(ref)
	values := ref.table.UniqueValues(x, ref.partition.Key, ref.clustering, view, c.now)
	return claim{ref, x, values, ref.table.ClaimKey(x, values)}, err
}

// stored names the claim's own row.
func (c *claimer) stored(k *claim) rowRef {
	claims, ok := c.r.x.Catalog().TableByStorage(k.index.Unique.Claims)
	if !ok { // the index was dropped a moment ago, and the read will say so
		claims = k.row.table.ClaimsOf(k.index)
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
	taken := map[partitionID]bool{}
	for _, w := range wanted {
		k, err := c.claimOf(w.row, w.index)
		id := partitionID{k.index.Unique.Claims, string(k.key)}
		switch {
		case err != nil:
			return nil, err
		case k.key == nil:
		case taken[id]:
			return nil, &DuplicateError{k.row.table, k.index, k.values}
		default:
			taken[id], claims = true, append(claims, k)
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
		writes = append(writes, claimWrite(stored[i], k.row, c.tx.Stamp))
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
			return nil, &DuplicateError{k.row.table, k.index, k.values}
		}
	}
	return writes, nil
}

func claimWrite(stored, holder rowRef, stamp int64) coordinator.Write {
	var b row.Builder
	b.Add(row.Cell{Column: schema.ClaimPartition, Timestamp: stamp, Value: holder.partition.Key})
	b.Add(row.Cell{Column: schema.ClaimClustering, Timestamp: stamp, Value: holder.clustering})
	return stored.write(b.Append(nil))
}

// write returns the write of a fragment to the row.
func (ref rowRef) write(fragment []byte) coordinator.Write {
	return coordinator.Write{Table: ref.table, Mutation: row.Mutation{
		Storage: ref.table.Storage, Token: ref.partition.Token, Key: ref.partition.Key,
		Rows: []row.Entry{{Clustering: ref.clustering, Fragment: fragment}},
	}}
}
