package schema

import (
	"maps"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/types"
)

// This file moves tables into and out of the keyspaces of a draft, and locks them.

// stageEmptyCopy copies a table and its companions. The copy has no change log, because nobody may see its rows yet.
func (e *edit) stageEmptyCopy(step *DraftChange) error {
	k, t, err := e.table()
	staging := e.next.Keyspaces[step.Staging]
	switch {
	case t == nil:
		return err
	case staging == nil || staging.Draft == nil:
		return errDraftAborted
	}
	staging = e.own(staging)
	originals := []*Table{t}
	if !step.Alone {
		originals = append(originals, k.companions(t)...)
	}
	for _, original := range originals {
		n, err := original.movedTo(staging, e.next.Epoch)
		if err != nil {
			return err
		}
		n.Log, n.LogDeleted, n.PartOf, n.CameWithOwner = nil, false, [16]byte{}, false
		n = e.emptied(n)
		n.ID = n.hiddenID(n.Storage)
		staging.put(n)
	}
	return nil
}

// CopyTypes returns the changes that create the keyspace's user types in another keyspace.
func (k *Keyspace) CopyTypes(to string) (changes []*Change) {
	for _, name := range k.TypesInOrder() {
		ch := &Change{Op: CreateType, Keyspace: to, Name: name}
		for i, field := range k.Types[name].Fields {
			ch.Columns = append(ch.Columns, ColumnDef{Name: field, Type: k.Types[name].Elems[i].String(), Kind: Regular, Position: -1})
		}
		changes = append(changes, ch)
	}
	return changes
}

// movedTo returns the table as one of another keyspace, with that keyspace's user types.
func (t *Table) movedTo(k *Keyspace, epoch uint64) (n *Table, err error) {
	n = t.rebuilt(epoch, func(c *Column) {
		if err == nil && containsKind(c.Type, types.UDT) {
			var moved *types.Type
			if moved, err = k.parse(c.Name, c.Type.String()); err == nil {
				c.Type = moved
			}
		}
	})
	n.Keyspace, n.SQL, n.place = k.Name, k.SQL, k.Place
	return n, err
}

func (e *edit) publishTables(step *DraftChange) error {
	k, err := e.keyspace()
	staging := e.next.Keyspaces[step.Staging]
	switch {
	case err != nil:
		return err
	case staging == nil || staging.Draft == nil:
		return errDraftAborted
	case staging.Automatic() != k.Automatic(), !staging.placedLike(k) && !k.mayTakePlacement(staging):
		return invalid("The replication of %s was altered concurrently", k.Title())
	}
	replaces := e.ch.ID != [16]byte{}
	if old := k.Tables.Get(e.ch.Name); replaces && old != nil && (old.ID != e.ch.ID || step.Epoch != 0 && old.Epoch != step.Epoch) {
		return alteredMeanwhile(old)
	}
	k = e.own(k)
	k.Options, k.Former, k.Replication = staging.Options, staging.Former, staging.Replication
	delete(e.next.Keyspaces, staging.Name)
	for _, name := range staging.Tables.Names() {
		t, err := staging.Tables.Get(name).movedTo(k, e.next.Epoch)
		if err != nil {
			return err
		}
		if old := k.Tables.Get(name); replaces && old == nil {
			return missing("Table '%s' was dropped or renamed concurrently", k.NameOf(name))
		} else if replaces {
			e.continueTable(t, old)
			k.remove(name)
		}
		if err := k.checkNamesFree(t); err != nil {
			return err
		}
		k.put(t)
	}
	e.inheritMasks()
	if e.linkCompanions(); !replaces {
		created := &Change{Op: CreateTable, Keyspace: k.Name, Name: e.ch.Name, Owner: e.ch.Owner, Role: e.ch.Role}
		e.next.Roles = e.next.follow(created.WithCompanions(), e.next)
	}
	return nil
}

// continueTable gives the copy of a truncated table the identity and the change log of the original.
func (e *edit) continueTable(t, old *Table) {
	t.ID, t.PartOf, t.CameWithOwner = old.ID, old.PartOf, old.CameWithOwner
	if old.Log != nil && t.Log == nil {
		t.Log = old.Log
		t.Log = e.truncatedLog(t)
	}
	t.LogDeleted = t.LogDeleted || old.LogDeleted
}

func (k *Keyspace) placedLike(other *Keyspace) bool {
	if k.Class != other.Class || !maps.Equal(k.Options, other.Options) || (k.Former == nil) != (other.Former == nil) {
		return false
	}
	return k.Former == nil || k.Former.Class == other.Former.Class && maps.Equal(k.Former.Options, other.Former.Options)
}

// checkNamesFree fails if the keyspace has something with the name of a table, or of one of its indexes or views.
func (k *Keyspace) checkNamesFree(t *Table) error {
	names := []string{t.Name}
	for _, v := range t.NamedViews() {
		names = append(names, v.Name)
	}
	for _, name := range names {
		if k.Tables.Get(name) != nil || k.View(name) != nil || k.SQLViews[name] != "" {
			return &Error{Kind: ErrExists, Msg: "A table or view named " + k.NameOf(name).String() + " already exists", Keyspace: k.Name, Table: name}
		}
	}
	for _, x := range t.Indexes {
		if _, same := k.Index(x.Name); same != nil {
			return indexExists(x.Name)
		}
	}
	return nil
}

func (e *edit) renameIndex(to string, constraint bool) error {
	k, t, err := e.table()
	if t == nil {
		return err
	}
	from, n := e.ch.Index.Name, t.at(e.next.Epoch)
	if i := slices.IndexFunc(t.Indexes, func(x *Index) bool { return x.Name == from }); i >= 0 {
		renamed := *t.Indexes[i]
		renamed.Name = to
		if constraint {
			renamed.Options = map[string]string{OptionConstraint: "true"}
		}
		if _, same := k.Index(to); same != nil && (!constraint || to != from) {
			return indexExists(to)
		}
		n = t.withIndexes(e.next.Epoch, slices.Replace(slices.Clone(t.Indexes), i, i+1, &renamed))
	} else if i := slices.IndexFunc(t.Views, func(v *View) bool { return v.Name == from }); i >= 0 {
		renamed := *t.Views[i]
		renamed.Name = to
		if err := k.checkNamesFree(&Table{Name: to}); err != nil {
			return err
		}
		n.Views = slices.Replace(slices.Clone(t.Views), i, i+1, &renamed)
		slices.SortFunc(n.Views, func(a, b *View) int { return strings.Compare(a.Name, b.Name) })
	} else {
		return dberr.With(dberr.UndefinedObject, missing("Index '%s.%s' doesn't exist", k.FullName(), from))
	}
	e.own(k).put(n)
	return nil
}

// lockTables gives the tables a new epoch, so that a fence can tell the writes that were checked against the lock.
func (e *edit) lockTables(d *Draft, tables []row.StorageID) error {
	k, err := e.keyspace()
	switch {
	case err != nil:
		return err
	case d == nil:
		return errDraftAborted
	}
	named := func(id row.StorageID) bool { return slices.Contains(tables, id) }
	for _, other := range e.next.Keyspaces {
		if o := other.Draft; o != nil && (slices.ContainsFunc(o.Locked, named) || slices.ContainsFunc(tables, o.reserves)) {
			return invalid("A table of %s is locked by another transaction", k.Title())
		}
	}
	locking := *d
	locking.Locked = slices.Concat(d.Locked, tables)
	e.own(e.next.Keyspaces[d.ID]).Draft = &locking
	k = e.own(k)
	for t := range k.Tables.All() {
		if named(t.Storage) {
			k.put(t.at(e.next.Epoch))
		}
	}
	return nil
}

// LockOf returns the ID of the draft whose transaction alone may write to a table, or "".
func (c *Catalog) LockOf(id row.StorageID) string {
	if c.locks == nil {
		return ""
	}
	return c.locks[id]
}

// HeldBy returns the table with a Holder.
func (t *Table) HeldBy(draft string) *Table {
	held := *t
	held.Holder = draft
	return &held
}

// ReadsLike reports whether a query that was planned for an older version of the table may go on under this one.
func (t *Table) ReadsLike(older *Table) bool {
	kept := func(was *Index) bool { // Each stage of a build replaces the Index, but keeps its entries.
		return slices.ContainsFunc(t.Indexes, func(x *Index) bool { return x.Storage == was.Storage })
	}
	changed := func(was *Column) bool {
		c, ok := t.Column(was.Name)
		return !ok || c.ID != was.ID || c.Kind != was.Kind || c.Position != was.Position || !c.Type.Equal(was.Type) ||
			c.Mask != was.Mask || c.HiddenUpTo != was.HiddenUpTo
	}
	return t.Storage == older.Storage && t.Series == older.Series && t.Ordered == older.Ordered && t.Log == older.Log &&
		!slices.ContainsFunc(older.Columns, changed) && !slices.ContainsFunc(older.Indexes, func(x *Index) bool { return !kept(x) })
}
