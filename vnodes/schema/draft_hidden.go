package schema

import (
	"maps"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/vnodes/row"
)

// This file keeps what a draft has staged from other clients.

// Public returns the catalog as clients see it: without the keyspaces of drafts, and without the columns, indexes and views
// that have a draft's temporary names. TableByStorage still returns tables as they are stored.
func (c *Catalog) Public() *Catalog {
	if c == nil || c.public == nil {
		return c
	}
	return c.public
}

func (c *Catalog) hideDrafts() {
	c.public, c.locks, c.publishing, c.reserved = nil, nil, nil, nil
	drafts := c.allDrafts()
	if drafts == nil {
		return
	}
	c.locks, c.publishing = map[row.StorageID]string{}, map[row.StorageID]bool{}
	for _, d := range drafts {
		for _, id := range d.Locked {
			if c.locks[id] = d.ID; len(d.Unapplied) > 0 {
				c.publishing[id] = true
			}
		}
	}
	c.noteReservations(drafts)
	e := newEdit(c, nil, c.Epoch)
	e.hide(drafts)
	public := *c
	public.Keyspaces = e.next.Keyspaces
	public.link()
	c.public = &public
}

// allDrafts is Drafts for a catalog that is not sealed yet.
func (c *Catalog) allDrafts() (list []*Draft) {
	for name := range c.Keyspaces {
		if d := c.Draft(name); d != nil {
			list = append(list, d)
		}
	}
	slices.SortFunc(list, func(a, b *Draft) int { return strings.Compare(a.ID, b.ID) })
	return list
}

// hide removes what some drafts have staged. The tables keep their epochs.
func (e *edit) hide(drafts []*Draft) {
	maps.DeleteFunc(e.next.Keyspaces, func(_ string, k *Keyspace) bool { return k.Draft != nil })
	temporary := func(name string) bool {
		return slices.ContainsFunc(drafts, func(d *Draft) bool { return strings.HasPrefix(name, d.ID) })
	}
	var keyspaces []string
	for _, d := range drafts {
		for _, ch := range d.Undo {
			keyspaces = append(keyspaces, ch.keyspace())
		}
	}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(keyspaces))) {
		k := e.next.Keyspaces[name]
		if k == nil {
			continue
		}
		for t := range k.Tables.All() {
			if shown := t.without(temporary); shown != t {
				e.own(e.next.Keyspaces[name]).put(shown)
			}
		}
	}
}

// without returns the table without the columns, indexes, views and foreign keys that have certain names, or t itself if it has none.
func (t *Table) without(named func(string) bool) *Table {
	column := func(c *Column) bool { return named(c.Name) }
	index := func(x *Index) bool { return named(x.Name) }
	view := func(v *View) bool { return named(v.Name) }
	key := func(f *ForeignKey) bool { return named(f.Name) }
	if !slices.ContainsFunc(t.Columns, column) && !slices.ContainsFunc(t.Indexes, index) && !slices.ContainsFunc(t.Views, view) &&
		!slices.ContainsFunc(t.Constraints.ForeignKeys, key) {
		return t
	}
	n := t.at(t.Epoch)
	n.Statics, n.Regulars = slices.DeleteFunc(slices.Clone(t.Statics), column), slices.DeleteFunc(slices.Clone(t.Regulars), column)
	n.Indexes, n.Views = slices.DeleteFunc(slices.Clone(t.Indexes), index), slices.DeleteFunc(slices.Clone(t.Views), view)
	n.Constraints.ForeignKeys = without(t.Constraints.ForeignKeys, key)
	if len(n.Statics)+len(n.Regulars) == len(t.Statics)+len(t.Regulars) {
		return n
	}
	return n.Index()
}

// publishKeyspace makes a keyspace that a draft has created an ordinary one.
func (e *edit) publishKeyspace(step *DraftChange) error {
	k := e.next.Keyspaces[e.ch.Keyspace]
	if k == nil || k.Draft == nil || k.Draft.ID != step.ID {
		return errDraftAborted
	}
	e.own(k).Draft = nil
	created := &Change{Op: CreateKeyspace, Keyspace: k.Name, Owner: e.ch.Owner, Role: e.ch.Role}
	e.next.Roles = e.next.follow(created, e.next)
	return nil
}
