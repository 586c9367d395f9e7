package constraints

import (
	"cmp"
	"context"
	"math"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// This file has the two things that a foreign key does for the rows that are older than itself. It writes their entries,
// and it looks for their parents. Neither depends on the other.
//
// The entries are plain writes with lowestStamp, so whatever a writer does to an entry wins. An entry may outlive its
// child, so they can be written at any time, by anybody, and more than once.

// maxParentHashes bounds the memory of a validation. More parents require several passes.
var maxParentHashes = sizes.Vary("constraints.maxParentHashes", 4<<20, 256)

// IsBuiltEntry reports whether only a build has written a row of a foreign key's references. Such an entry may appear at
// any time, and says nothing new about its child, so it invalidates no read.
func IsBuiltEntry(v row.View) bool { return len(v) > 0 && v.MaxTimestamp() == lowestStamp }

// oldEntries collects the entries of some rows.
type oldEntries struct {
	*enforcer
	link  *schema.Link
	only  map[string]bool // the keys of the wanted values; nil: all
	cells row.Builder
}

func (c Checker) oldEntries(l *schema.Link) *oldEntries {
	return &oldEntries{enforcer: &enforcer{rowReader: c.newRowReader(new(txn.Transaction)), catalog: c.Catalog()}, link: l}
}

func (o *oldEntries) add(ref rowRef, v row.View) error {
	n, err := o.entryOf(o.link, ref, v)
	if n.values != nil && (o.only == nil || o.only[string(n.key())]) {
		o.cells.Reset()
		ref.pointTo(&o.cells, lowestStamp, n.lifetime)
		o.writes = append(o.writes, o.rowOf(&n).write(o.cells.Append(nil)))
	}
	return err
}

func (o *oldEntries) flush() error {
	writes := o.writes
	o.writes = nil
	return o.writeBulk(o.link.References, writes, true)
}

// ReferRows writes the entries of one page of a child's rows. It returns where the next page begins, or nil after the last.
func (c Checker) ReferRows(l *schema.Link, after *row.Position) (*row.Position, error) {
	entries := c.oldEntries(l)
	next, err := c.bulkPage("building foreign key", l.Child, after, entries.add)
	if err != nil {
		return nil, err
	}
	return next, entries.flush()
}

// BuildReferences is ReferRows for all pages. Errors are *wire.Error.
func (c Checker) BuildReferences(l *schema.Link) (err error) {
	for after, more := (*row.Position)(nil), true; more && err == nil; more = after != nil {
		after, err = c.ReferRows(l, after)
	}
	return c.ClientError(err)
}

// IsSmall reports whether a table has so few rows that working on each takes no time to speak of. Errors are *wire.Error.
func (c Checker) IsSmall(t *schema.Table) (bool, error) {
	next, err := c.scanPage(t, wholeRing, nil, func(rowRef, row.View) {})
	return next == nil, c.ClientError(err)
}

// completeReferences writes the entries of the values that parents lose, where the build may not have done so yet. As
// in PostgreSQL, that scans the child unless it has an index.
func (e *enforcer) completeReferences(gone []Obligation) error {
	var scans []*oldEntries
	for i := range gone {
		f := gone[i].in(e.catalog)
		if !f.link.Building {
			continue
		}
		if at := slices.IndexFunc(scans, func(o *oldEntries) bool { return o.link == f.link }); at >= 0 {
			scans[at].only[string(f.key())] = true
			continue
		}
		entries := e.oldEntries(f.link)
		entries.only = map[string]bool{string(f.key()): true}
		if lead := leadToChildren(f); lead.Match == nil {
			scans = append(scans, entries)
		} else if err := entries.writeStored(lead); err != nil {
			return err
		}
	}
	for _, entries := range scans {
		if err := entries.writeStored(storeapi.Lead{}); err != nil {
			return err
		}
	}
	return nil
}

// leadToChildren returns how an index finds the children of a value, or the zero value.
func leadToChildren(f reference) storeapi.Lead {
	for _, x := range f.link.Child.SortedIndexes() {
		if x.IsComputed() {
			continue
		}
		sorted := plan.NewSorted(f.link.Child, x, nil)
		if sorted == nil || !slices.Contains(f.link.From, sorted.Parts[0].Column) {
			continue
		}
		first := &sorted.Parts[0]
		if value, ok := narrow(first.Column, f.values[slices.Index(f.link.From, first.Column)]); ok {
			return (&plan.Terms{Index: sorted, Span: first.Between(value, value, false, false).Stored()}).Lead()
		}
	}
	return storeapi.Lead{}
}

// writeStored writes the entries of the committed rows that a lead finds.
func (o *oldEntries) writeStored(lead storeapi.Lead) error {
	ctx, t := o.Context(), o.link.Child
	for after, more := (*row.Position)(nil), true; more; more = after != nil {
		r := &coordinator.ReadRequest{Level: consistency.Quorum, Table: t, Spec: o.bulkSpec(t, after)}
		r.Spec.Match, r.Spec.Between = lead.Match, lead.Between
		page, err := coordinator.ReadAndWait(ctx, o.Store().Read, r)
		if err == nil {
			after, err = eachRow(t, page, o.add)
		}
		if err := cmp.Or(err, context.Cause(ctx), o.flush()); err != nil {
			return err
		}
	}
	return nil
}

// parentHashes has the hashes of the parents' values from low to high.
type parentHashes struct {
	low, high uint64
	hashes    []uint64 // ascending, after load
}

// hash is the same for values with the same bytes.
func (f reference) hash() (sum uint64) {
	var digest xxhash.Digest
	for _, value := range f.values {
		digest.ResetWithSeed(sum)
		_, _ = digest.Write(value) // it never fails
		sum = digest.Sum64()
	}
	return sum
}

func (p *parentHashes) covers(hash uint64) bool { return p.low <= hash && hash <= p.high }

// load scans the parents. It lowers high as far as maxParentHashes requires.
func (p *parentHashes) load(c Checker, l *schema.Link) (err error) {
	add := func(ref rowRef, v row.View) error {
		f, err := offeredBy(l, ref, v, row.Never)
		if hash := f.hash(); f.values != nil && p.covers(hash) {
			p.hashes = append(p.hashes, hash)
		}
		if len(p.hashes) > maxParentHashes {
			p.high = p.low + (p.high-p.low)/2
			p.hashes = slices.DeleteFunc(p.hashes, func(hash uint64) bool { return hash > p.high })
		}
		return err
	}
	for after, more := (*row.Position)(nil), true; more && err == nil; more = after != nil {
		after, err = c.bulkPage("validating foreign key: scanning referenced table", l.Parent, after, add)
	}
	slices.Sort(p.hashes)
	return err
}

// CheckReferences fails at a row that has no parent. It is a hash anti-join, and looks up only the rows that the join
// leaves. Concurrent writes cannot add an orphan, but a row that is being deleted with its parent looks like one. So it
// calls lock, which must keep out the writers of both tables, before it is sure of a violation. Errors are *wire.Error.
func (c Checker) CheckReferences(l *schema.Link, lock func() error) error {
	small, err := c.IsSmall(l.Child)
	for low, more := uint64(0), true; more && err == nil; more = low != 0 {
		parents := parentHashes{low: low, high: math.MaxUint64}
		if !small {
			err = parents.load(c, l)
		}
		for after, more := (*row.Position)(nil), true; more && err == nil; more = after != nil {
			after, err = c.checkChildren(l, &parents, after, lock)
		}
		low = parents.high + 1
	}
	return c.ClientError(err)
}

// checkChildren checks one page of rows, as far as their hashes are covered.
func (c Checker) checkChildren(l *schema.Link, parents *parentHashes, after *row.Position, lock func() error) (*row.Position, error) {
	var suspects []rowRef
	now := c.Cluster.Seconds()
	next, err := c.bulkPage("validating foreign key: scanning table", l.Child, after, func(ref rowRef, v row.View) error {
		r, err := ref.decode(v, now)
		f := referenceIn(r, l)
		hasValue := func(column *schema.Column) bool { return r.Value(0, column) != nil }
		if hash := f.hash(); f.values != nil && parents.covers(hash) {
			if _, found := slices.BinarySearch(parents.hashes, hash); !found {
				suspects = append(suspects, ref)
			}
		} else if f.values == nil && l.Full && r != nil && slices.ContainsFunc(l.From, hasValue) {
			suspects = append(suspects, ref)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	for rows := range slices.Chunk(suspects, scanRows) {
		if err := c.checkSuspects(&adoption{l, rows}, lock); err != nil {
			return nil, err
		}
	}
	return next, nil
}

// unlockedLooks is how often a violation must show before the tables are locked to make sure of it.
const unlockedLooks = 2

func (c Checker) checkSuspects(a *adoption, lock func() error) error {
	var reads []txn.Read
	for _, ref := range a.rows {
		reads = append(reads, ref.read(c.Cluster.Seconds(), txn.Unlocked))
	}
	for range unlockedLooks {
		if err := c.Commit(reads, Work{refer: a}, nil); sqlstate.Of(err) != sqlstate.ForeignKeyViolation {
			return err
		}
	}
	if err := lock(); err != nil {
		return err
	}
	return c.Commit(reads, Work{refer: a}, nil)
}

// adoption lists rows that are older than a foreign key.
type adoption struct {
	link *schema.Link
	rows []rowRef
}

// requireParents fails at the first row that violates the foreign key.
func (e *enforcer) requireParents(a *adoption) error {
	var entries []entry
	for _, ref := range a.rows {
		v, err := e.after(ref)
		if err != nil {
			return err
		}
		more, err := e.entriesOf(a.link, &change{Move: Move{from: ref, to: ref}, after: v})
		if entries = append(entries, more...); err != nil {
			return err
		}
	}
	orphans, err := e.orphansAmong(entries)
	if err == nil && orphans != nil {
		return e.violated(owe(orphans[0], inserted))
	}
	return err
}

// orphansAmong returns the values of entries that seem to have no parent.
func (e *enforcer) orphansAmong(entries []entry) ([]reference, error) {
	values := make([]reference, len(entries))
	for i := range entries {
		values[i] = entries[i].reference
	}
	return e.reading(txn.Unlocked).withoutParent(values)
}
