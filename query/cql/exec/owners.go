package exec

import (
	"maps"
	"slices"

	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// AllowDatabase checks that a role has CONNECT on a database, which is "" for a session that has entered none.
func (x *Executor) AllowDatabase(role, database string) error {
	if database == "" {
		return nil
	}
	if me := x.Catalog().Roles.Access(role); me != nil && !me.MayConnect(database) {
		return lacksConnect(role, database)
	}
	return nil
}

func lacksConnect(role, database string) error {
	return refused("permission denied for database %s: role %s has no CONNECT privilege", database, role)
}

// recordCreator gives a role what a change creates. What a superuser creates in a database without an owner gets no
// owner, so that a restore brings back the objects of earlier releases as they were.
func (x *Executor) recordCreator(ch *schema.Change, role string) {
	isEnum := ch.Op == schema.CreateType && ch.More.SQL != nil && ch.More.SQL.Enum != nil
	if ch.Op == schema.CreateKeyspace || ch.Op == schema.CreateTable || ch.Op == schema.CreateFunction {
		ch.Owner = role
	}
	catalog := x.Catalog()
	if ch.Op != schema.CreateTable && ch.Op != schema.CreateSQLView && !isEnum || !catalog.HasPrivileges(ch.Keyspace) {
		return
	}
	me, database := catalog.Roles.Access(role), schema.DatabaseResource(catalog.DatabaseOf(ch.Keyspace))
	if me != nil && (!me.Superuser || catalog.Roles.OwnerOf(database) != "") {
		ch.Owner, ch.Role.SQL = role, true
	}
}

// checkOwned refuses to drop a role that owns something.
func (r *roleRequest) checkOwned(name string) error {
	role, ok := r.x.Catalog().Roles.Role(name)
	if !ok {
		return nil
	}
	for _, resource := range slices.Sorted(maps.Keys(role.Granted)) {
		if role.Granted[resource]&schema.Owns != 0 {
			return wire.Errorf(wire.CodeInvalid, "role %s cannot be dropped because it owns %s: drop that, or use "+
				"ALTER … OWNER TO", name, schema.Resource{resource}.NameIn(r.x.Catalog())).WithState(sqlstate.DependentObjects)
		}
	}
	return nil
}

// refusal explains why a role lacks a permission, in the words that GRANT accepts for the resource.
func refusal(catalog *schema.Catalog, me *schema.Access, p schema.Permissions, on schema.Resource) error {
	keyspace := on.Keyspace()
	switch barrier := me.Barrier(p, on); {
	case p == schema.IsMember:
		return refused("User %s must be a member of %s", me.Name, on)
	case barrier == schema.MayConnect:
		return lacksConnect(me.Name, catalog.DatabaseOf(keyspace))
	case barrier == schema.MayUse:
		return refused("permission denied for schema %s: role %s has no USAGE privilege",
			catalog.Keyspaces[keyspace].SchemaName(), me.Name)
	case p&schema.Owns != 0:
		return refused("User %s must be the owner of %s", me.Name, on.NameIn(catalog))
	case catalog.HasPrivileges(keyspace), p&^schema.CQLPermissions == 0:
	case p == schema.MayReference:
		p = schema.MayAlter
	default:
		p = p&schema.CQLPermissions | schema.MayModify
	}
	return lacks(catalog, me, p, on)
}
