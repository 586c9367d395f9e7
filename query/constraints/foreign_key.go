package constraints

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"maps"
	"slices"

	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
	"github.com/nodedb/nodedb/vnodes/types"
)

// A foreign key has a hidden table with a partition for each value (schema.ForeignKey.ReferencesTable). Its first row
// is the marker, and each further row is the entry of a child.
//
// Invariants:
//  1. If a child has a value, the value's partition has the child's entry.
//  2. A transaction that takes a value from a parent reads all of the partition, and writes a new marker.
//  3. A transaction that gives a child a value reads the marker and writes its entry. So it conflicts with 2, but not with
//     other children or with other changes of the parent.

// markerSeconds is how long a marker says that a read of the parent below SERIAL may be stale.
const markerSeconds = schema.DefaultGCGrace

// markerKey is the clustering key of a marker. It is the lowest one.
var markerKey = entryKey(nil)

func entryKey(hash []byte) []byte {
	key, _ := types.BlobType.AppendKey(nil, append([]byte{}, hash...), false) // any bytes are a blob
	return key
}

// reference is the values of a foreign key in a row. Integers of any width have 8 bytes here.
type reference struct {
	link   *schema.Link
	values [][]byte
}

func isInteger(t *types.Type) bool {
	return t.Kind == types.Tinyint || t.Kind == types.Smallint || t.Kind == types.Int || t.Kind == types.Bigint
}

// valuesOf returns the values of a row as a reference has them, or nil if the row is nil or one of them is null.
func valuesOf(r *plan.Row, columns []*schema.Column) (values [][]byte) {
	for i := 0; r != nil && i < len(columns); i++ {
		v := r.Value(0, columns[i])
		if v == nil {
			return nil
		}
		if isInteger(columns[i].Type) && len(v) > 0 {
			v = types.AppendInt64(nil, types.Integer(v))
		}
		values = append(values, v)
	}
	return values
}

// referenceTo returns the reference that children of a parent have.
func referenceTo(parent *plan.Row, l *schema.Link) reference {
	if l.Index != nil && l.Index.IsByValue() { // no other parent has the other zero
		return reference{l, withOneFloat(parent, l.To)}
	}
	return reference{l, valuesOf(parent, l.To)}
}

// referenceIn returns the reference that a child has. A float -0 refers to 0, which is what SQL writes to a key.
func referenceIn(child *plan.Row, l *schema.Link) reference {
	return reference{l, withOneFloat(child, l.From)}
}

// withOneFloat is valuesOf with 0 for -0.
func withOneFloat(r *plan.Row, columns []*schema.Column) [][]byte {
	values := valuesOf(r, columns)
	for i, v := range values {
		if plan.HasFloats(columns[i].Type) {
			values[i] = plan.OneFloat(columns[i].Type, v)
		}
	}
	return values
}

// narrow returns a value of a reference as a column stores it, and whether the column can have an equal one.
func narrow(c *schema.Column, value []byte) (_ []byte, ok bool) {
	if isInteger(c.Type) && len(value) > 0 {
		width := map[types.Kind]int{types.Tinyint: 1, types.Smallint: 2, types.Int: 4, types.Bigint: 8}[c.Type.Kind]
		if short := value[8-width:]; types.Integer(short) == types.Integer(value) {
			value = short
		} else {
			return nil, false
		}
	}
	fitted, err := c.Fit(value)
	return fitted, err == nil && c.Type.Compare(fitted, value) == 0
}

func (f reference) typeOf(i int) *types.Type {
	if t := f.link.To[i].Type; !isInteger(t) {
		return t
	}
	return types.BigintType
}

// key returns the partition key of the value's entries, or nil for no value.
func (f reference) key() []byte {
	if f.values == nil {
		return nil
	}
	if schema.NeedsByValue(f.link.To...) {
		return schema.HashByValue(f.values, f.typeOf)[:16]
	}
	return schema.HashValues(f.values, f.typeOf)[:16]
}

// equals reports whether two references of one foreign key have the same key.
func (f reference) equals(other reference) bool {
	return slices.EqualFunc(f.values, other.values, bytes.Equal) ||
		f.values != nil && other.values != nil && bytes.Equal(f.key(), other.key())
}

// marker names the first row of the value's partition.
func (e *enforcer) marker(f reference) rowRef {
	references, ok := e.catalog.TableByStorage(f.link.References)
	if !ok {
		references = f.link.ReferencesTable(f.link.Child)
	}
	key := f.key()
	return rowRef{references, plan.Partition{Token: vnodes.PartitionToken(key), Key: key}, markerKey}
}

// entry is a child's row in the partition of a value.
type entry struct {
	reference
	child    rowRef
	lifetime row.Lifetime
	removed  bool
}

func (e *enforcer) rowOf(n *entry) rowRef {
	ref := e.marker(n.reference)
	key := n.child.partition.Key
	sum := sha256.Sum256(slices.Concat(binary.AppendUvarint(nil, uint64(len(key))), key, n.child.clustering))
	ref.clustering = entryKey(sum[:16])
	return ref
}

// entryOf returns the entry that a row needs. Its values are nil if it needs none.
func (e *enforcer) entryOf(l *schema.Link, ref rowRef, v row.View) (entry, error) {
	r, err := ref.decode(v, e.now)
	n := entry{reference: referenceIn(r, l), child: ref}
	if n.values != nil {
		n.lifetime, _ = r.Cells.Longest(0, r.Cells.Len(), e.now)
	}
	return n, err
}

// followReferences updates the entries and markers for a wave's changes, and records their obligations.
func (e *enforcer) followReferences(changes []change) error {
	var entries []entry
	var gone []Obligation
	for i := range changes {
		c := &changes[i]
		for _, l := range e.catalog.LinksOf(c.to.table) {
			more, err := e.entriesOf(l, c)
			if entries = append(entries, more...); err != nil {
				return err
			}
		}
		for _, l := range e.catalog.LinksTo(c.to.table) {
			o, err := e.lostBy(l, c)
			if err != nil {
				return err
			}
			if o != nil {
				gone = append(gone, *o)
			}
		}
	}
	orphans, err := e.writeEntries(entries)
	for _, f := range orphans {
		e.owed = append(e.owed, owe(f, inserted))
	}
	if err != nil {
		return err
	}
	first := len(e.owed)
	if err := e.writeMarkers(gone); err != nil {
		return err
	}
	return e.spareChildrenOfDuplicates(e.owed[first:])
}

// entriesOf returns the entries that a change of a child removes and writes.
func (e *enforcer) entriesOf(l *schema.Link, c *change) (entries []entry, err error) {
	was, err := e.entryOf(l, c.from, c.before)
	if err != nil {
		return nil, err
	}
	is, err := e.entryOf(l, c.to, c.after)
	if err == nil && is.values == nil && l.Full {
		err = e.checkFull(l, c.to, c.after)
	}
	stays := c.from.is(c.to) && was.equals(is.reference)
	if was.removed = true; was.values != nil && !stays {
		entries = append(entries, was)
	}
	if is.values != nil && (!stays || was.lifetime.Expiry != is.lifetime.Expiry) {
		entries = append(entries, is)
	}
	return entries, err
}

// writeEntries writes and removes entries, and returns the values of new entries that have no parent.
func (e *enforcer) writeEntries(entries []entry) (orphans []reference, err error) {
	if len(entries) == 0 {
		return nil, nil
	}
	groups := e.byValue(entries)
	reads := make([]txn.Read, len(groups))
	var added []reference
	for i, g := range groups {
		if g.adds {
			added = append(added, g.entries[0].reference)
		}
		reads[i] = g.ReadRows(0, append(g.keys, markerKey)...)
		reads[i].Use = txn.ForShare
	}
	if err := e.lockParents(added); err != nil {
		return nil, err
	}
	pages, err := e.tx.Read(reads...)
	if err != nil {
		return nil, err
	}
	var sought []search
	var b row.Builder
	for i, g := range groups {
		for j, n := range g.entries {
			if b.Reset(); n.removed {
				b.Delete(e.stamp())
			} else {
				n.child.pointTo(&b, e.stamp(), n.lifetime)
			}
			e.record(rowRef{g.Table, plan.Partition{Token: g.Token, Key: g.Key}, g.keys[j]}.write(b.Append(nil)))
		}
		if g.adds {
			sought = append(sought, search{reference: g.entries[0].reference, page: pages[i]})
		}
	}
	return e.withoutParent(sought)
}

// entryGroup is entries of one value, which share a read and the search for their parent.
type entryGroup struct {
	txn.Partition
	entries []*entry
	keys    [][]byte // their clustering keys
	adds    bool     // not all are removed
}

// groupEntries bounds an entryGroup.
var groupEntries = sizes.Vary("constraints.groupEntries", 256, 1)

func (e *enforcer) byValue(entries []entry) (groups []*entryGroup) {
	open := map[txn.PartitionID]*entryGroup{}
	for i := range entries {
		n := &entries[i]
		ref := e.rowOf(n)
		g := open[ref.id()]
		if g == nil || len(g.entries) == groupEntries {
			g = &entryGroup{Partition: txn.Partition{Table: ref.table, Token: ref.partition.Token, Key: ref.partition.Key}}
			open[ref.id()], groups = g, append(groups, g)
		}
		g.entries, g.keys, g.adds = append(g.entries, n), append(g.keys, ref.clustering), g.adds || !n.removed
	}
	return groups
}

// offeredBy returns the value that a parent has at a time. Children may refer to one that it has for ever.
func offeredBy(l *schema.Link, ref rowRef, v row.View, at int64) (reference, error) {
	r, err := ref.decode(v, at)
	return referenceTo(r, l), err
}

// lostBy returns what a change of a parent owes to the children, or nil if it keeps its value.
func (e *enforcer) lostBy(l *schema.Link, c *change) (*Obligation, error) {
	was, err := offeredBy(l, c.from, c.before, row.Never)
	if was.values == nil || err != nil {
		return nil, err
	}
	r, err := c.to.decodeAsWritten(c.after, e.now)
	is := referenceTo(r, l)
	o := owe(was, deleted)
	switch lasting, _ := offeredBy(l, c.to, c.after, row.Never); {
	case err != nil, lasting.equals(was):
		return nil, err
	case r == nil:
		o.action = l.OnDelete
	case bytes.Equal(is.key(), was.key()):
		o.cause, o.action = expiring, schema.Restrict
	default:
		o.cause, o.action, o.replacement = updated, l.OnUpdate, make([][]byte, len(l.To))
		for i := range l.To {
			if values := valuesOf(r, l.To[i:i+1]); values != nil {
				o.replacement[i] = bytes.Clone(values[0])
			}
		}
	}
	if e.work.NoActions && o.action >= schema.Cascade {
		o.action = schema.NoAction
	}
	return &o, nil
}

// writeMarkers marks the values that parents have lost. Those that may have children become obligations.
func (e *enforcer) writeMarkers(gone []Obligation) error {
	if err := e.completeReferences(gone); err != nil {
		return err
	}
	lists, err := e.childrenOf(gone, 2, txn.ForWrite) // the first may be the marker
	for i := 0; i < len(gone) && err == nil; i++ {
		var b row.Builder
		// The value differs from that of any earlier marker, so that a child which has read one notices.
		b.Add(row.Cell{
			Column: schema.ClaimClustering, Timestamp: e.stamp(), Value: types.AppendInt64(nil, e.stamp()),
			TTL: markerSeconds, Expiry: e.now + markerSeconds,
		})
		e.record(e.marker(gone[i].in(e.catalog)).write(b.Append(nil)))
		if lists[i].children != nil || lists[i].next != nil {
			e.owed = append(e.owed, gone[i])
		}
	}
	return err
}

// childList is one page of a value's entries.
type childList struct {
	children []rowRef
	next     []byte // where the next page begins; nil: this is the last
}

// childrenOf reads the next page of entries for each obligation. A child may no longer have the value.
func (e *enforcer) childrenOf(list []Obligation, rows int, use txn.Use) ([]childList, error) {
	if len(list) == 0 {
		return nil, nil
	}
	reads := make([]txn.Read, len(list))
	for i := range list {
		marker := e.marker(list[i].in(e.catalog))
		reads[i] = txn.Read{Table: marker.table, Use: use, Spec: storeapi.ReadSpec{
			Storage: marker.table.Storage, Token: marker.partition.Token, Key: marker.partition.Key, Now: e.now, RowLimit: rows,
			Slices: []storeapi.Slice{{Start: list[i].from}},
		}}
	}
	pages, err := e.tx.Read(reads...)
	lists := make([]childList, len(list))
	for i := 0; i < len(list) && err == nil; i++ {
		lists[i], err = e.listOf(&reads[i], pages[i], list[i].in(e.catalog).link.Child)
	}
	return lists, err
}

func (e *enforcer) listOf(read *txn.Read, page []byte, child *schema.Table) (list childList, err error) {
	_, stop, err := row.PageMutations(read.Spec.Storage, page)
	if err != nil {
		return list, err
	}
	start := read.Spec.Slices[0].Start
	if stop != nil && !stop.Done {
		if list.next = start; stop.Clustering != nil && !stop.Inclusive {
			list.next = append(slices.Clone(stop.Clustering), 0)
		} else if stop.Clustering != nil {
			list.next = slices.Clone(stop.Clustering)
		}
	}
	state, err := txn.ContentsOf(read.Table, [][]byte{page}, e.written[txn.PartitionID{Storage: read.Spec.Storage, Key: string(read.Spec.Key)}]...)
	for _, key := range slices.Sorted(maps.Keys(state.Rows)) {
		inPage := key >= string(start) && (list.next == nil || key < string(list.next))
		if ref, ok := holderIn(child, state.Rows[key]); ok && inPage && state.Rows[key].LiveAt(e.now) {
			list.children = append(list.children, ref)
		}
	}
	return list, err
}

// ReferenceKey returns what a child and its parent in one table have in common, for the columns of either, or nil.
func ReferenceKey(l *schema.Link, columns []*schema.Column, key, clustering []byte, v row.View, now int64) ([]byte, error) {
	r, err := rowRef{l.Child, plan.Partition{Key: key}, clustering}.decode(v, now)
	return reference{l, valuesOf(r, columns)}.key(), err
}

// ChildrenKey returns the partition key of the entries of a parent's children, or nil if it can have none.
func ChildrenKey(l *schema.Link, parent RowKey, v row.View) ([]byte, error) {
	f, err := offeredBy(l, rowRef{l.Parent, plan.Partition{Key: parent.Key}, parent.Clustering}, v, row.Never)
	return f.key(), err
}
