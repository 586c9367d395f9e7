package schema

import (
	"fmt"
	"maps"
	"slices"
)

// This file keeps a rollup table in step with the table of its points. Only their names tie the two together.

// alterRollupTable drops, renames and masks in a table's rollup table what an ALTER TABLE has in the table itself.
func (e *edit) alterRollupTable(k *Keyspace, old, t *Table) error {
	r := k.RollupTable(old)
	if r == nil {
		if r = k.RollupTable(t); r != nil {
			e.maskRollups(r, old, t)
		}
		return nil
	}
	ch := &Change{Op: AlterTable, Keyspace: k.Name, Name: r.Name, IfColumn: true}
	keys := slices.Concat(t.PartitionKey, t.Clustering[:1])
	for i, was := range slices.Concat(old.PartitionKey, old.Clustering[:1], old.Regulars) {
		now, kept := t.ColumnByID(was.ID)
		if i < len(keys) {
			now, kept = keys[i], true
		}
		for _, suffix := range was.rollupSuffixes() {
			if !kept {
				ch.Dropped = append(ch.Dropped, was.Name+suffix)
			} else if now.Name != was.Name {
				ch.Renamed = append(ch.Renamed, [2]string{was.Name + suffix, now.Name + suffix})
			}
		}
	}
	ch.SQL().RenameAny = true
	name := r.Name
	if to := e.ch.sql().RenameTo; to != "" {
		name = old.rollupNameAs(to)
		ch.SQL().RenameTo = name
	}
	if _, err := (&edit{next: e.next, ch: ch}).alterTable(); err != nil {
		return err
	}
	e.maskRollups(e.next.Keyspaces[k.Name].Tables[name], old, t)
	return nil
}

// rollupNameAs is RollupName if the table had another name.
func (t *Table) rollupNameAs(name string) string { return name + t.RollupName()[len(t.Name):] }

// maskRollups hides the summaries of the masked columns of t, and shows those whose mask has just been dropped.
func (e *edit) maskRollups(r, old, t *Table) {
	masks := map[string]*Mask{}
	for _, c := range t.Regulars {
		was, existed := old.ColumnByID(c.ID)
		for _, suffix := range c.rollupSuffixes() {
			switch summary, ok := r.Column(c.Name + suffix); {
			case !ok:
			case c.Mask != nil && summary.Mask == nil:
				masks[summary.Name] = &Mask{Function: "mask_null"}
			case c.Mask == nil && existed && was.Mask != nil:
				masks[summary.Name] = nil
			}
		}
	}
	if len(masks) == 0 {
		return
	}
	e.own(e.next.Keyspaces[r.Keyspace]).Tables[r.Name] = r.rebuilt(e.next.Epoch, func(c *Column) {
		if mask, changes := masks[c.Name]; changes {
			c.Mask = mask
		}
	})
}

// followRollupTable forgets or moves the permissions on a rollup table that is dropped or renamed with its points.
func (e *rolesEdit) followRollupTable(c *Catalog, ch *Change) {
	t, ok := c.Table(ch.Keyspace, ch.Name)
	if !ok || c.Keyspaces[ch.Keyspace].RollupTable(t) == nil {
		return
	}
	if ch.Op == DropTable {
		e.forget(TableResource(ch.Keyspace, t.RollupName())[0])
	} else if to := ch.sql().RenameTo; ch.Op == AlterTable && to != "" {
		renamed := &Change{Keyspace: ch.Keyspace, Name: t.RollupName()}
		renamed.SQL().RenameTo = t.rollupNameAs(to)
		e.followRename(renamed)
	}
}

// CheckRollupAccess refuses a role's change that makes one table the rollup table of another, if that would let a role
// read or change data that it could not before.
func (c *Catalog) CheckRollupAccess(ch *Change, role string) error {
	before := c.Keyspaces[ch.Keyspace]
	if before == nil || ch.Op != CreateTable && ch.Op != AlterTable || !before.hasSeries() {
		return nil
	}
	next, _, refused := c.Apply(ch, c.Epoch+1)
	if refused != nil {
		return nil //nolint:nilerr // the metadata log reports what is wrong with the change
	}
	after := next.Keyspaces[ch.Keyspace]
	for _, name := range slices.Sorted(maps.Keys(after.Tables)) {
		t := after.Tables[name]
		if r := after.RollupTable(t); r != nil && !before.pairs(t, r) {
			if err := next.checkNewPair(t, r, role); err != nil {
				return fmt.Errorf("table %s would hold the rollups of %s.%s, but %w", r.Name, t.Keyspace, t.Name, err)
			}
		}
	}
	return nil
}

func (k *Keyspace) hasSeries() bool {
	for _, t := range k.Tables {
		if t.Series != nil {
			return true
		}
	}
	return false
}

// pairs reports whether the keyspace has r as the rollup table of t, under any names.
func (k *Keyspace) pairs(t, r *Table) bool {
	for _, own := range k.Tables {
		if own.ID == t.ID {
			rollups := k.RollupTable(own)
			return rollups != nil && rollups.ID == r.ID
		}
	}
	return false
}

func (c *Catalog) checkNewPair(t, r *Table, role string) error {
	points, rollups := TableResource(t.Keyspace, t.Name), TableResource(r.Keyspace, r.Name)
	me := c.Roles.Access(role)
	for _, on := range []Resource{points, rollups} {
		for _, p := range []Permissions{MaySelect, MayModify, MayDrop} {
			if me == nil || !me.May(p, on) {
				return fmt.Errorf("role %s has no %s permission on %s", role, p.Names()[0], on)
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(c.Roles.byName)) {
		if c.Roles.byName[name].Granted[rollups[0]] != 0 && !c.Roles.Access(name).May(MaySelect, points) {
			return fmt.Errorf("role %s has permissions on it and may not read the points: revoke them, or drop it", name)
		}
	}
	return nil
}
