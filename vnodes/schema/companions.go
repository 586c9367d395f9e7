package schema

import (
	"fmt"
	"maps"
	"slices"
)

// A companion is a named table that holds a part of another table, its owner: the rollups of a series table, or the
// chunks of an S3 bucket. Claims, logs and histories are hidden tables, which statements reach only through their owner.
//
// Invariants:
//  1. A role has on a companion the permissions that it has on the owner. Grants on chunks are ignored. Grants on
//     rollups count too, since those are useful by themselves; a REVOKE on the owner removes them.
//  2. A table that stops being a companion gets its owner's grants, so that ignored ones don't take effect again.
//  3. No role gains access to a table by making it a companion (CheckCompanionAccess).

// CompanionsVersion is the protocol version that More.Companions requires.
const CompanionsVersion = 16

// ChunksSuffix follows the name of a bucket's main table in the name of its table of chunks.
const ChunksSuffix = "__chunks"

// keyIs reports whether the columns of a table's primary key have these names.
func (t *Table) keyIs(names ...string) bool {
	return len(t.PartitionKey)+len(t.Clustering) == len(names) &&
		slices.EqualFunc(slices.Concat(t.PartitionKey, t.Clustering), names, func(c *Column, name string) bool { return c.Name == name })
}

// companionOf returns the companion of one of the keyspace's tables, or nil.
func (k *Keyspace) companionOf(t *Table) *Table {
	if t.Series != nil {
		return k.RollupTable(t)
	}
	if !t.keyIs("shard", "kind", "key", "id", "number") {
		return nil
	}
	if chunks := k.Tables[t.Name+ChunksSuffix]; chunks != nil && chunks.keyIs("part", "number") {
		return chunks
	}
	return nil
}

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
	for _, k := range c.Keyspaces {
		for _, t := range k.Tables {
			companion := k.companionOf(t)
			if companion == nil {
				continue
			}
			if all == nil {
				all = map[string]ownership{}
			}
			all[TableResource(k.Name, companion.Name)[0]] = ownership{k.Name, t.Name, t.Series == nil && t.Masked(), t.Series != nil}
		}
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

// WithCompanions returns a change with More.Companions set, if it alters or drops a series table, a bucket's table or a
// companion. REQUIRES: the cluster has CompanionsVersion.
func (c *Catalog) WithCompanions(ch *Change) *Change {
	k := c.Keyspaces[ch.Keyspace]
	if k == nil || ch.Op != AlterTable && ch.Op != DropTable {
		return ch
	}
	if t := k.Tables[ch.Name]; t == nil || t.Series == nil && len(k.companionsAround(t.Name)) == 0 {
		return ch
	}
	own := *ch
	own.More.Companions = true
	return &own
}

// companionsAround returns the named table's companion, and the table itself if it is one.
func (k *Keyspace) companionsAround(name string) (list []*Table) {
	for _, t := range k.Tables {
		if companion := k.companionOf(t); companion != nil && (t.Name == name || companion.Name == name) {
			list = append(list, companion)
		}
	}
	return list
}

// passGrants gives the companions that a change may separate from their owners the grants that decide on them.
func (e *rolesEdit) passGrants(c *Catalog, ch *Change) {
	k := c.Keyspaces[ch.Keyspace]
	if k == nil || !ch.More.Companions {
		return
	}
	owners := c.owners()
	for _, companion := range k.companionsAround(ch.Name) {
		to := TableResource(k.Name, companion.Name)
		from, _ := deciding(owners, to)
		if !owners[to[0]].rollups {
			e.forget(to[0])
		}
		for _, role := range slices.Collect(maps.Keys(e.byName)) {
			e.grant(role, to[0], e.byName[role].Granted[from[0]])
		}
	}
}

// CheckCompanionAccess refuses a role's change that makes one table the companion of another, if that would let a role
// read or change data that it could not before.
func (c *Catalog) CheckCompanionAccess(ch *Change, role string) error {
	before := c.Keyspaces[ch.Keyspace]
	if before == nil || ch.Op != CreateTable && ch.Op != AlterTable || !before.mayGetCompanions() {
		return nil
	}
	next, _, refused := c.Apply(ch, c.Epoch+1)
	if refused != nil {
		return nil //nolint:nilerr // the metadata log reports what is wrong with the change
	}
	after := next.Keyspaces[ch.Keyspace]
	separate := newRoles(next.Roles.all(), c.owners())
	for _, name := range slices.Sorted(maps.Keys(after.Tables)) {
		t := after.Tables[name]
		companion := after.companionOf(t)
		if companion == nil || before.pairs(t, companion) {
			continue
		}
		if t.Series != nil {
			if err := separate.checkNewRollups(t, companion, role); err != nil {
				return fmt.Errorf("table %s would hold the rollups of %s.%s, but %w", companion.Name, t.Keyspace, t.Name, err)
			}
		} else if err := separate.checkControl(companion, role); err != nil {
			return fmt.Errorf("table %s would hold the chunks of %s.%s, but %w", companion.Name, t.Keyspace, t.Name, err)
		}
	}
	return nil
}

// mayGetCompanions reports whether one change can make a new pair of an owner and its companion.
func (k *Keyspace) mayGetCompanions() bool {
	for _, t := range k.Tables {
		if t.Series != nil || t.keyIs("part", "number") {
			return true
		}
	}
	return false
}

// pairs reports whether the keyspace has a table as the companion of t, under any names.
func (k *Keyspace) pairs(t, companion *Table) bool {
	for _, own := range k.Tables {
		if own.ID == t.ID {
			found := k.companionOf(own)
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
