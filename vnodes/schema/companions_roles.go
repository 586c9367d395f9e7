package schema

import (
	"fmt"
	"maps"
	"slices"
)

// This file has the permissions on companions.
//
// Invariants:
//  1. A role has on a companion the permissions that it has on the owner. Grants on chunks are ignored, and removed when
//     the chunks are linked. Grants on rollups count too, since those are useful by themselves; a REVOKE on the owner
//     removes them.
//  2. A table that stops being a companion gets its owner's grants, so that ignored ones don't take effect again.
//  3. No role gains access to a table by making it a companion, or by taking it from its owner (CheckCompanionAccess).

// ownership is what permissions need to know of a companion's owner.
type ownership struct {
	keyspace, table string
	// needsUnmask says that the owner has masks which the companion's data evades.
	needsUnmask bool
	rollups     bool
}

// owners returns the owner of each companion, by the name of the companion's resource.
func (c *Catalog) owners() map[string]ownership {
	var all map[string]ownership
	for _, t := range c.Having(mayOwnCompanion) {
		k := c.Keyspaces[t.Keyspace]
		companion := k.Companion(t)
		if companion == nil {
			continue
		}
		if all == nil {
			all = map[string]ownership{}
		}
		all[TableResource(k.Name, companion.Name)[0]] = ownership{k.Name, t.Name, t.Series == nil && t.Masked(), t.Series != nil}
	}
	return all
}

// Deciding returns the resource whose grants decide on r: that of its bucket if r is a table of chunks, and else r.
func (r *Roles) Deciding(on Resource) Resource {
	if r != nil && len(on) > 0 && !r.owners[on[0]].rollups {
		on, _ = deciding(r.owners, on)
	}
	return on
}

// RollupsOf returns the resources of a table's rollup table, and of that table's in turn.
func (r *Roles) RollupsOf(on Resource) (list []string) {
	if r == nil {
		return nil
	}
	for rollups, owner := range r.owners {
		if owner.rollups && TableResource(owner.keyspace, owner.table)[0] == on[0] {
			return append(r.RollupsOf(Resource{rollups}), rollups)
		}
	}
	return nil
}

// deciding follows owners, because a rollup table may have rollups. An owner's name is shorter, so that ends.
func deciding(owners map[string]ownership, on Resource) (_ Resource, needsUnmask bool) {
	for len(owners) > 0 && len(on) > 0 {
		owner, ok := owners[on[0]]
		if !ok {
			break
		}
		on, needsUnmask = TableResource(owner.keyspace, owner.table), needsUnmask || owner.needsUnmask
	}
	return on, needsUnmask
}

// separate gives a companion that a change takes from its owner the grants that decided on it.
func (e *rolesEdit) separate(before, after *Catalog, ch *Change) {
	t, ok := before.Table(ch.Keyspace, ch.Name)
	if !ok || !ch.More.Companions {
		return
	}
	k, next := before.Keyspaces[t.Keyspace], after.Keyspaces[t.Keyspace]
	for _, c := range []*Table{t, k.Companion(t)} {
		if c == nil || k.Owner(c) == nil {
			continue
		}
		now, stays := after.tableByID(t.Keyspace, c.ID)
		if !stays || next.Owner(now) != nil && next.Owner(now).ID == k.Owner(c).ID {
			continue
		}
		to := TableResource(k.Name, c.Name)
		from, _ := deciding(before.owners(), to)
		if k.Owner(c).Series == nil {
			e.forget(to[0])
		}
		for _, role := range slices.Collect(maps.Keys(e.byName)) {
			e.grant(role, to[0], e.byName[role].Granted[from[0]])
		}
	}
}

func (c *Catalog) tableByID(keyspace string, id [16]byte) (*Table, bool) {
	for t := range c.Keyspaces[keyspace].Tables.All() {
		if t.ID == id {
			return t, true
		}
	}
	return nil, false
}

// followCompanions forgets or moves the permissions on the companions that are dropped or renamed with their owner.
func (e *rolesEdit) followCompanions(c *Catalog, ch *Change) {
	t, ok := c.Table(ch.Keyspace, ch.Name)
	if !ok {
		return
	}
	for _, companion := range c.Keyspaces[t.Keyspace].following(t, ch) {
		if ch.Op == DropTable {
			e.forget(TableResource(t.Keyspace, companion.Name)[0])
		} else if to := ch.sql().RenameTo; ch.Op == AlterTable && to != "" {
			renamed := &Change{Keyspace: t.Keyspace, Name: companion.Name}
			renamed.SQL().RenameTo = to + companion.Name[len(t.Name):]
			e.followRename(renamed)
		}
	}
}

// forgetChunks removes the grants on a keyspace's linked chunks, which would be listed and have no effect.
func (e *rolesEdit) forgetChunks(k *Keyspace) {
	for t := range k.Tables.Having(linkedToOwner) {
		if t.Series == nil && k.Owner(t) != nil {
			e.forget(TableResource(k.Name, t.Name)[0])
		}
	}
}

// CheckCompanionAccess refuses a role's change that makes or separates a pair of an owner and its companion, if that
// would let a role read or change data that it could not before.
func (c *Catalog) CheckCompanionAccess(ch *Change, role string) error {
	if err := c.checkRenameOfRollups(ch, role); err != nil {
		return err
	}
	before := c.Keyspaces[ch.Keyspace]
	if before == nil || ch.Op != CreateTable && ch.Op != AlterTable || !before.mayGetCompanions() {
		return nil
	}
	next, _, refused := c.Apply(ch, c.Epoch+1)
	if refused != nil {
		return nil //nolint:nilerr // the metadata log reports what is wrong with the change
	}
	after := next.Keyspaces[ch.Keyspace]
	separate := newRoles(next.Roles.all(), nil, c.owners(), next.places())
	for _, t := range sortTables(after.Tables.Having(mayOwnCompanion)) {
		companion := after.Companion(t)
		if companion == nil || before.pairs(t, companion) {
			continue
		}
		if t.Series != nil {
			if err := separate.checkNewRollups(t, companion, role); err != nil {
				return fmt.Errorf("table %s would hold the rollups of %s, but %w", companion.Name, t.FullName(), err)
			}
		} else if err := separate.checkControl(companion, role); err != nil {
			return fmt.Errorf("table %s would hold the chunks of %s, but %w", companion.Name, t.FullName(), err)
		}
	}
	return nil
}

// mayGetCompanions reports whether one change can make a new pair of an owner and its companion.
func (k *Keyspace) mayGetCompanions() bool { return k.Tables.marks()&(WithSeries|withChunkLayout) != 0 }

// pairs reports whether the keyspace has a table as the companion of t, under any names.
func (k *Keyspace) pairs(t, companion *Table) bool {
	for own := range k.Tables.Having(mayOwnCompanion) {
		if own.ID == t.ID {
			found := k.Companion(own)
			return found != nil && found.ID == companion.ID
		}
	}
	return false
}

// checkControl fails unless a role may read, write and drop a table.
func (r *Roles) checkControl(t *Table, role string) error {
	me, on := r.Access(role), TableResource(t.Keyspace, t.Name)
	for _, p := range []Permissions{MaySelect, MayModify, MayDrop} {
		if me == nil || !me.May(p, on) {
			return fmt.Errorf("role %s has no %s permission on %s", role, p.Names()[0], on)
		}
	}
	return nil
}

func (r *Roles) checkNewRollups(t, rollups *Table, role string) error {
	for _, table := range []*Table{t, rollups} {
		if err := r.checkControl(table, role); err != nil {
			return err
		}
	}
	points, on := TableResource(t.Keyspace, t.Name), TableResource(rollups.Keyspace, rollups.Name)
	for _, name := range r.Names() {
		if r.byName[name].Granted[on[0]] != 0 && !r.Access(name).May(MaySelect, points) {
			return fmt.Errorf("role %s has permissions on it and may not read the points: revoke them, or drop it", name)
		}
	}
	return nil
}
