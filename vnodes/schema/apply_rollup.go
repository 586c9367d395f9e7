package schema

import (
	"slices"
)

// This file keeps a rollup table in step with the table of its points. Only their names tie the two together.

// alterRollupTable drops, renames and masks in a table's rollup table what an ALTER TABLE has in the table itself, and
// passes 'keep_rollup' on.
func (e *edit) alterRollupTable(k *Keyspace, old, t *Table) error {
	r := k.RollupTable(old)
	if r == nil {
		if r = k.RollupTable(t); r != nil {
			e.maskRollups(r, old, t)
			return e.keepRollups(r.Name, old, t)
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
	return e.keepRollups(name, old, t)
}

// keepRollups makes a new 'keep_rollup' the 'keep' of the rollup table.
func (e *edit) keepRollups(name string, old, t *Table) error {
	if !e.ch.More.Companions || t.Series.KeepRollup == 0 || t.Series.KeepRollup == old.Series.KeepRollup {
		return nil
	}
	ch := t.KeepRollups()
	ch.Name = name
	_, err := (&edit{next: e.next, ch: ch}).alterTable()
	return err
}

// KeepRollups returns the change that sets the 'keep' of the table's rollup table. REQUIRES: t has 'keep_rollup'.
func (t *Table) KeepRollups() *Change {
	option := SeriesOption(map[string]string{"keep": formatSpan(t.Series.KeepRollup)})
	return &Change{Op: AlterTable, Keyspace: t.Keyspace, Name: t.RollupName(), Options: map[string]string{optionSeries: option}}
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
