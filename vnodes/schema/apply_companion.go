package schema

import "slices"

// This file keeps a companion in step with its owner.

// linkCompanions records the owners of the companions in the change's keyspace. No plan depends on that, so the tables
// keep their epochs.
func (e *edit) linkCompanions() {
	k := e.next.Keyspaces[e.ch.Keyspace]
	if !e.ch.More.Companions && e.ch.Op != ChangeDraft {
		return
	}
	for t := range k.Tables.Having(mayOwnCompanion) {
		if c := k.Companion(t); c != nil && c.PartOf != t.ID {
			linked := *c
			linked.PartOf = t.ID
			e.own(e.next.Keyspaces[k.Name]).put(&linked)
		}
	}
}

// following returns the companions that a RENAME, TRUNCATE or DROP of a table includes. Before cluster version 16, that
// was only its rollup table.
func (k *Keyspace) following(t *Table, ch *Change) []*Table {
	all := k.companions(t)
	switch {
	case ch.More.Companions || len(all) == 0:
		return all
	case t.Series == nil:
		return nil
	}
	return all[:1]
}

// isDoneWithBucket reports whether the change drops or renames chunks that have gone with their bucket already.
func (e *edit) isDoneWithBucket(k *Keyspace) bool {
	return k != nil && e.ch.More.Companions &&
		(e.ch.Op == DropTable && k.WentWithBucket(e.ch.Name) || k.MovedWithBucket(e.ch.Name, e.ch.sql().RenameTo))
}

// alterCompanion passes an ALTER TABLE on to the table's companion.
func (e *edit) alterCompanion(k *Keyspace, old, t *Table) error {
	if t.Series != nil {
		return e.alterRollupTable(k, old, t)
	}
	chunks, to := k.following(old, e.ch), e.ch.sql().RenameTo
	if len(chunks) == 0 || to == "" {
		return nil
	}
	ch := &Change{Op: AlterTable, Keyspace: k.Name, Name: chunks[0].Name}
	ch.SQL().RenameTo = old.CompanionNameAs(to)
	if _, err := (&edit{next: e.next, ch: ch}).alterTable(); err != nil {
		return err
	}
	k = e.own(e.next.Keyspaces[k.Name])
	moved := *k.Tables.Get(ch.SQL().RenameTo)
	moved.CameWithOwner = true
	k.put(&moved)
	return nil
}

// outlivesDrop reports whether a DROP TABLE that names only c leaves it alone. Scripts for earlier releases replace a
// bucket in this order: drop it, rename the new one, drop the old chunks, rename the new chunks. By the third step, the
// name is that of the new chunks.
func (k *Keyspace) outlivesDrop(c *Table) bool { return c.CameWithOwner && k.Owner(c) != nil }

// alterRollupTable drops, renames and masks in a table's rollup table what an ALTER TABLE has in the table itself, and
// passes 'keep_rollup' on.
func (e *edit) alterRollupTable(k *Keyspace, old, t *Table) error {
	r := k.Companion(old)
	if r == nil {
		if r = k.Companion(t); r != nil {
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
		name = old.CompanionNameAs(to)
		ch.SQL().RenameTo = name
	}
	if _, err := (&edit{next: e.next, ch: ch}).alterTable(); err != nil {
		return err
	}
	e.maskRollups(e.next.Keyspaces[k.Name].Tables.Get(name), old, t)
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
	return &Change{Op: AlterTable, Keyspace: t.Keyspace, Name: t.CompanionName(), Options: map[string]string{optionSeries: option}}
}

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
	k := e.own(e.next.Keyspaces[r.Keyspace])
	masked := r.rebuilt(e.next.Epoch, func(c *Column) {
		if mask, changes := masks[c.Name]; changes {
			c.Mask = mask
		}
	})
	k.put(masked)
	if coarser := k.Companion(masked); coarser != nil && e.ch.More.Companions {
		e.maskRollups(coarser, r, masked)
	}
}
