package view

import (
	"slices"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// ClassOf says how much of a full disk's reserve a new write may use. Beside tombstones, the few values that DELETE,
// TRUNCATE and DROP have to write count as deleting.
func (v *View) ClassOf(m *row.Mutation) storeapi.WriteClass {
	if len(m.Header)+len(m.Rows) == 0 { // it only ends a Paxos round
		return storeapi.Decided
	}
	if storeapi.ClassOf(m) == storeapi.Deleting || v.servesDeletion(m) {
		return storeapi.Deleting
	}
	return storeapi.Growing
}

func (v *View) servesDeletion(m *row.Mutation) bool {
	t, ok := v.Catalog.TableByStorage(m.Storage)
	if !ok {
		return false
	}
	if target := v.Catalog.LayerTarget(t); target != nil {
		t = target
	}
	if v.Catalog.Draft(t.Keyspace) != nil || t.HoldsSequences() { // a draft's outcome, and RESTART IDENTITY
		return true
	}
	others := *m
	others.Rows = slices.DeleteFunc(slices.Clone(m.Rows), func(e row.Entry) bool {
		cells := row.View(e.Fragment).Index()
		if l := v.Catalog.Link(t.Storage); l != nil { // the marker of a deleted parent names no child
			_, namesChild := cells.Find(schema.ClaimPartition)
			return !namesChild || l.OnDelete == schema.SetDefault // then the child's own write decides
		}
		return slices.ContainsFunc(v.Catalog.LinksOf(t), func(l *schema.Link) bool { return detaches(l, &cells) })
	})
	return storeapi.ClassOf(&others) == storeapi.Deleting
}

// detaches reports whether cells are those that ON DELETE SET NULL or SET DEFAULT writes to a child.
func detaches(l *schema.Link, cells *row.Index) (found bool) {
	if l.OnDelete != schema.SetNull && l.OnDelete != schema.SetDefault {
		return false
	}
	for i := range cells.Len() {
		c := cells.At(i)
		inKey := slices.ContainsFunc(l.From, func(from *schema.Column) bool {
			return from.Kind == schema.Regular && from.ID == c.Column
		})
		switch {
		case inKey && (c.Kind == row.Tombstone || l.OnDelete == schema.SetDefault):
			found = true
		case c.Column != row.Marker && c.Kind != row.Tombstone && !accompanies(l, c.Column):
			return false
		}
	}
	return found
}

// accompanies reports whether a change of a foreign key's columns writes another column too: one that is generated, or
// that shares a sorted index with them.
func accompanies(l *schema.Link, id row.ColumnID) bool {
	isIt := func(c *schema.Column) bool { return c.Kind == schema.Regular && c.ID == id }
	inKey := func(c *schema.Column) bool {
		return slices.ContainsFunc(l.From, func(from *schema.Column) bool { return from.Name == c.Name })
	}
	for _, g := range l.Child.Constraints.Generated {
		if isIt(l.Child.ColumnAt(g.Column)) {
			return true
		}
	}
	return slices.ContainsFunc(l.Child.Indexes, func(x *schema.Index) bool {
		return x.Sorted && slices.ContainsFunc(x.SortedBy(l.Child), isIt) && slices.ContainsFunc(x.SortedBy(l.Child), inKey)
	})
}
