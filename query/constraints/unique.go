package constraints

import (
	"bytes"
	"errors"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// A unique index has a hidden table that maps each value to the row that claimed it last (schema.Index.ClaimsTable).
//
// Invariant: if a row has a value, the value's claim names that row. The converse does not hold, so deletions and TTLs
// need no work. A write that gives a row a value reads the claim in its transaction. If the claim names another row,
// that row is read too, and the write fails if the row still has the value after the transaction's own writes.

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
	return violation(t, sqlstate.UniqueViolation, x.Name, format, x.Name, c.keyText(t, names, of, e.Values))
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

// mayGiveValue reports whether a fragment writes a value of a unique index or, if the index has only key columns, any
// value.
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

// claimOf returns the claim that a fetched row needs after the transaction. Its key is nil if it needs none.
func (c *rowReader) claimOf(ref rowRef, x *schema.Index) (claim, error) {
	view, err := c.after(ref)
	if err != nil {
		return claim{index: x}, err
	}
	return c.claimIn(x, ref, view, c.now)
}

// stored returns the claim's row in the index's hidden table.
func (c Checker) stored(k *claim) rowRef {
	claims, ok := c.Catalog().TableByStorage(k.index.Unique.Claims)
	if !ok { // the index was dropped a moment ago, and the read will say so
		claims = k.index.ClaimsTable(k.row.table)
	}
	return rowRef{claims, plan.Partition{Token: vnodes.PartitionToken(k.key), Key: k.key}, []byte{}}
}

// holderIn returns the row of t that a stored claim names.
func holderIn(t *schema.Table, stored row.View) (ref rowRef, ok bool) { return holderAt(t, stored, 0) }

// holderAt is holderIn for any of the rows of a shared claim.
func holderAt(t *schema.Table, stored row.View, i int) (ref rowRef, ok bool) {
	partition, ok := stored.Find(holderColumn(schema.ClaimPartition, i))
	if !ok || partition.Kind != row.Live {
		return ref, false
	}
	clustering, _ := stored.Find(holderColumn(schema.ClaimClustering, i))
	p := plan.Partition{Token: t.Token(partition.Value), Key: partition.Value}
	return rowRef{t, p, append([]byte{}, clustering.Value...)}, true
}

// withValues returns the wanted claims of rows that have values, after checking them against each other.
func (c *rowReader) withValues(wanted []claim, onDuplicate func(*claim) error) (claims []claim, err error) {
	refs := make([]rowRef, len(wanted))
	for i := range wanted {
		refs[i] = wanted[i].row
	}
	if err := c.fetch(refs); err != nil {
		return nil, err
	}
	taken, claims := make(map[txn.PartitionID]rowRef, len(wanted)), make([]claim, 0, len(wanted))
	for _, w := range wanted {
		k, err := c.claimOf(w.row, w.index)
		id := txn.PartitionID{Storage: k.index.Unique.Claims, Key: string(k.key)}
		switch {
		case err != nil:
			return nil, err
		case k.key == nil, c.leavesToBuild(&k), taken[id].table != nil && taken[id].is(k.row):
		case taken[id].table != nil:
			if err := onDuplicate(new(k)); err != nil {
				return nil, err
			}
		default:
			taken[id], claims = k.row, append(claims, k)
		}
	}
	return claims, nil
}

// ErrOrderMatters says that one of the writes with Work.InOrder may take a unique value that another gives up. Whether
// that is a duplicate depends on their order, so they have to be checked one by one.
var ErrOrderMatters = errors.New("the rows have to be written one at a time")

func (c Checker) inOrder() bool { return c.round != nil && c.round.InOrder }

// settle returns the writes that record the wanted claims. A row whose values another row has goes without its claim,
// unless onDuplicate fails.
func (c *rowReader) settle(wanted []claim, onDuplicate func(*claim) error) (writes []coordinator.Write, err error) {
	claims, err := c.withValues(wanted, onDuplicate)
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
		if isShared(view) && c.inOrder() {
			return nil, ErrOrderMatters
		}
		if isShared(view) {
			taken, err := c.takeShared(&claims[i], view, onDuplicate)
			if err != nil {
				return nil, err
			}
			writes = append(writes, taken...)
			continue
		}
		holder, held := holderIn(k.row.table, view)
		if held && holder.is(k.row) && k.index.Unique.Stage == schema.UniqueReady { // a build may overwrite its own claims
			continue
		}
		if held && !holder.is(k.row) {
			holders, contested = append(holders, holder), append(contested, k)
			continue
		}
		writes = append(writes, claimWrite(stored[i], k.row, c.stamp()))
	}
	if err := c.fetch(holders); err != nil {
		return nil, err
	}
	for i, k := range contested {
		if c.inOrder() && c.written[holders[i].id()] != nil {
			return nil, ErrOrderMatters
		}
		theirs, err := c.claimOf(holders[i], k.index)
		if err != nil {
			return nil, err
		}
		if !bytes.Equal(theirs.key, k.key) {
			writes = append(writes, claimWrite(c.stored(&k), k.row, c.stamp()))
		} else if err := onDuplicate(&contested[i]); err != nil {
			return nil, err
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

// DuplicateKey returns the error of an INSERT of a key that exists.
func DuplicateKey(t *schema.Table) error {
	var names []string
	for _, c := range slices.Concat(t.PartitionKey, t.Clustering) {
		names = append(names, c.Name)
	}
	return violation(t, sqlstate.UniqueViolation, t.KeyName(), `duplicate key value violates unique constraint "%s": table %s `+
		"already has a row with this (%s)", t.KeyName(), t.FullName(), strings.Join(names, ", "))
}

// claimIn returns the claim that a row with some cells has in a unique index at a time. Its key is nil if it has none.
func (c Checker) claimIn(index *schema.Index, ref rowRef, v row.View, now int64) (claim, error) {
	t, k := ref.table, claim{row: ref, index: index}
	if !index.IsComputed() {
		k.values = index.UniqueValues(t, ref.partition.Key, ref.clustering, v, now)
		k.key = index.ClaimKey(t, k.values)
		return k, nil
	}
	r, err := ref.decode(t.Unreadable().Visible(v), now)
	if r == nil || err != nil {
		return k, err
	}
	shape := index.Shape
	if shape.Where != nil {
		if holds, _, err := c.evaluate(r, shape.Where, plan.Truth); err != nil || len(holds) == 0 || holds[0] == 0 {
			return k, err
		}
	}
	k.values, k.types = make([][]byte, len(shape.Terms)), make([]*types.Type, len(shape.Terms))
	for i := range shape.Terms {
		if k.values[i], k.types[i], err = c.evaluate(r, &shape.Terms[i].Value, nil); err != nil || k.values[i] == nil && !shape.NullsEqual {
			return k, err
		}
	}
	k.key = index.Hash(k.values, func(i int) *types.Type { return k.types[i] })
	return k, nil
}

// ClaimKey returns what two rows have in common if they are duplicates in a unique index, or nil if a row claims nothing.
func (c Checker) ClaimKey(t *schema.Table, index *schema.Index, key, clustering []byte, v row.View, now int64) ([]byte, error) {
	k, err := c.claimIn(index, rowRef{t, plan.Partition{Key: key}, clustering}, v, now)
	return k.key, err
}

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
		rows := c.newRowReader(tx)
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
func (c *rowReader) keyOfHolder(k *claim) ([][]byte, error) {
	stored, err := c.after(c.stored(k))
	if err != nil {
		return nil, err
	}
	holders, err := c.stillHolding(k, stored)
	if err != nil || len(holders) == 0 {
		return nil, err
	}
	return holders[0].primaryKey()
}

func (ref rowRef) primaryKey() ([][]byte, error) {
	key, err := ref.table.SplitPartitionKey(nil, ref.partition.Key)
	if err != nil {
		return nil, err
	}
	clustering, err := ref.table.SplitClustering(nil, ref.clustering)
	return append(key, clustering...), err
}

// ClaimedKeys returns the primary keys of the rows of t that the page of one claim names. Those rows may be gone, or
// have other values now.
func ClaimedKeys(t *schema.Table, page []byte) (keys [][][]byte, _ error) {
	stored, _, err := row.PageMutations(0, page)
	if err != nil || len(stored) == 0 || len(stored[0].Rows) == 0 {
		return nil, err
	}
	for _, holder := range holdersIn(t, stored[0].Rows[0].Fragment) {
		key, err := holder.primaryKey()
		if err != nil {
			return nil, err
		}
		keys = append(keys, key)
	}
	return keys, nil
}
