package schema

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/vnodes/base/dbname"
)

// This file changes the owners and the privileges of the objects of databases.
//
// Invariants:
//  1. The owner of an object is the role whose grant on it has Owns. Its other privileges can be revoked.
//  2. An object of an earlier release has no owner. The roles that have all of CQL's permissions on it count as its
//     owners, and lose that grant to a Grant of only Owns. A Grant of OwnerPermissions takes nothing from any role.
//  3. The sequence of a serial or identity column has the owner of its table.

// OwnerPermissions returns what the first owner of an object gets, or 0 if no database has such an object.
func (c *Catalog) OwnerPermissions(resource string) Permissions {
	keyspace, name := splitResource(resource)
	if !strings.HasPrefix(resource, "data/") || !c.HasPrivileges(keyspace) {
		return 0
	}
	k := c.Keyspaces[keyspace]
	name, column, isSerial := strings.Cut(name, "/")
	enum, isEnum := strings.CutPrefix(name, typePrefix)
	switch t := k.Tables.Get(unescapeInResource(name)); {
	case name == databaseName:
		return MayControl | DatabasePrivileges
	case name == schemaName:
		return MayControl | SchemaPrivileges
	case isEnum && k.Enums[unescapeInResource(enum)] != nil:
		return MayControl
	case isEnum, name == "*":
		return 0
	case k.SQLViews[unescapeInResource(name)] != "":
		return MayControl | TablePrivileges
	case t == nil, isSerial && (t.byName[column] == nil || !hasSequence(t.byName[column])):
		return 0
	case isSerial, t.Options.IsSequence():
		return MayControl | SequencePrivileges
	}
	return MayControl | TablePrivileges | MayUnmask | MaySelectMasked
}

func hasSequence(c *Column) bool {
	return strings.HasPrefix(c.Default, "nextval(") || strings.HasPrefix(c.Default, "identity(")
}

// InCQL returns the resource by which CQL knows an object: for a database or a schema, that is its keyspace.
func (r Resource) InCQL() Resource {
	if keyspace, name := splitResource(r[0]); name == databaseName || name == schemaName {
		return KeyspaceResource(keyspace)
	}
	return r
}

// set replaces a role's grant on a resource.
func (e *rolesEdit) set(role, resource string, p Permissions) {
	if grantedTo(e.byName, role, resource) == p {
		return
	}
	if role == PublicRole && e.byName[role] == nil {
		e.byName[role] = &Role{Name: role, Granted: map[string]Permissions{}, origin: &roleOrigin{}}
	}
	if e.byName[role] == nil {
		return
	}
	granted := e.own(role).Granted
	if delete(granted, resource); grantedTo(e.byName, role, resource) != p {
		granted[resource] = p
	}
}

func (e *rolesEdit) names() []string { return slices.Sorted(maps.Keys(e.byName)) }

func (e *rolesEdit) ownerOf(resource string) (owner string) {
	for name, role := range e.byName {
		if role.Granted[resource]&Owns != 0 {
			owner = max(owner, name)
		}
	}
	return owner
}

// copyGrants gives each role on one resource what it has of some permissions on another.
func (e *rolesEdit) copyGrants(from, to string, which Permissions) {
	for _, role := range e.names() {
		e.grant(role, to, e.byName[role].Granted[from]&which)
	}
}

// serialsOf returns the resources of the sequences of a table's columns, if a resource is that of a table.
func (c *Catalog) serialsOf(resource string) (list []string) {
	if t, ok := c.Table(TableOfResource(resource)); ok {
		for _, column := range t.Columns {
			if hasSequence(column) {
				list = append(list, t.SerialResource(column)[0])
			}
		}
	}
	return list
}

// changeGrant applies a Grant or a Revoke.
func (e *rolesEdit) changeGrant(c *Catalog, ch *Change) error {
	resource, p := ch.Role.Resource, ch.Role.Permissions
	switch held := grantedTo(e.byName, ch.Name, resource); {
	case ch.Op == Revoke:
		if e.set(ch.Name, resource, held.Without(p)); held&Owns != held.Without(p)&Owns {
			for _, serial := range c.serialsOf(resource) {
				e.set(ch.Name, serial, 0)
			}
		}
	case ch.Role.SQL && c.OwnerPermissions(resource) == 0:
		return missing("Resource %s doesn't exist", Resource{resource}.NameIn(c))
	case p == Owns:
		for _, serial := range c.serialsOf(resource) {
			if e.ownerOf(serial) == "" { // until now, the table's readers could read it
				e.dropUnrecordedOwners(c, resource)
				e.copyGrants(resource, serial, MaySelect)
			}
			e.setOwner(c, ch.Name, serial)
		}
		e.setOwner(c, ch.Name, resource)
	default:
		e.grant(ch.Name, resource, p)
	}
	return nil
}

// setOwner moves the grant of an object's owner to another role.
func (e *rolesEdit) setOwner(c *Catalog, role, resource string) {
	e.dropUnrecordedOwners(c, resource)
	var moved Permissions
	for _, name := range e.names() {
		if held := e.byName[name].Granted[resource]; held&Owns != 0 {
			moved |= held
			e.set(name, resource, 0)
		}
	}
	e.grant(role, resource, cmp.Or(moved, c.OwnerPermissions(resource)))
}

// dropUnrecordedOwners keeps invariant 2 for an object that is about to get an owner.
func (e *rolesEdit) dropUnrecordedOwners(c *Catalog, resource string) {
	keyspace, name := splitResource(resource)
	ofDatabase := name == schemaName && c.Keyspaces[keyspace].Place.Schema == dbname.Public
	if ofDatabase || e.ownerOf(resource) != "" {
		return
	}
	on := objectResource(keyspace, name).InCQL()
	for _, role := range e.names() {
		if e.byName[role].HasAllOn(on) {
			e.set(role, on[0], 0)
		}
	}
}

// HasAllOn reports whether the role itself was granted all of CQL's permissions on exactly one resource.
func (r *Role) HasAllOn(on Resource) bool { return r.Granted[on[0]]&on.Applicable() == on.Applicable() }

// followCreate records the owner of the object that a change with RoleDef.SQL has created.
func (e *rolesEdit) followCreate(before, after *Catalog, ch *Change) {
	on := TableResource(ch.Keyspace, ch.Name)
	switch place := after.Keyspaces[ch.Keyspace].Place; {
	case ch.Op == CreateKeyspace && place.Schema == dbname.Public:
		on = DatabaseResource(place.Database)
	case ch.Op == CreateKeyspace:
		on = SchemaResource(ch.Keyspace)
		e.set(PublicRole, on[0], 0)
	case ch.Op == CreateSQLView && before.SQLView(ch.Keyspace, ch.Name) != "", ch.Op == CreateType && ch.More.Replace:
		return
	case ch.Op == CreateType:
		on = EnumResource(ch.Keyspace, ch.Name)
	}
	if from := ch.Role.Resource; from != "" {
		if e.copyGrants(from, on[0], ^Permissions(0)); ch.Op != CreateTable || e.ownerOf(from) != "" {
			return
		}
	}
	for _, resource := range append(after.serialsOf(on[0]), on[0]) {
		e.grant(ch.Owner, resource, after.OwnerPermissions(resource))
	}
}

// followSerials has the grants on the sequences of a table's columns follow an AlterTable.
func (e *rolesEdit) followSerials(before, after *Catalog, ch *Change) {
	from := TableResource(ch.Keyspace, ch.Name)[0]
	to := TableResource(ch.Keyspace, cmp.Or(ch.sql().RenameTo, ch.Name))[0]
	if ch.sql().Replaces != nil {
		from = to
	}
	remaining := after.serialsOf(to)
	for _, old := range before.serialsOf(from) {
		column := old[len(from)+1:]
		for _, pair := range ch.Renamed {
			if pair[0] == column {
				column = pair[1]
			}
		}
		now := to + "/" + column
		if slices.Contains(remaining, now) {
			if e.copyGrants(old, now, ^Permissions(0)); now == old {
				continue
			}
		}
		e.forget(old)
	}
	for _, serial := range remaining {
		if e.ownerOf(serial) == "" {
			e.grant(e.ownerOf(from), serial, after.OwnerPermissions(serial))
		}
	}
}
