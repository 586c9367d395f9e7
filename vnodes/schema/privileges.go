package schema

import (
	"strings"

	"github.com/nodedb/nodedb/vnodes/base/dbname"
)

// This file decides what a role may do in a database. query/auth/DESIGN.md has the design, and owners.go the changes.

// PublicRole holds the grants to PUBLIC. It is stored like a role, but Roles.Role and Roles.Names don't know it.
const PublicRole = "\x00public"

// Sets of permissions.
const (
	// CQLPermissions are those that CQL's GRANT can name.
	CQLPermissions = MayInsert - 1
	// MayControl comes with the ownership of any object.
	MayControl = Owns | MayAlter | MayDrop | MayAuthorize

	TablePrivileges    = MaySelect | partsOfModify | MayReference
	SequencePrivileges = MaySelect | MayUpdate | MayUse
	SchemaPrivileges   = MayCreate | MayUse
	DatabasePrivileges = MayCreate | MayConnect | MayCreateTemporary

	mayWriteRows  = MayInsert | MayUpdate | MayDelete
	partsOfModify = mayWriteRows | MayTruncate
)

// The objects that CQL lacks are resources beside the tables of their keyspace, under names that no escaped name equals.
const (
	databaseName = "@database"
	schemaName   = "@schema"
	typePrefix   = "@type:"
)

// The lengths of the resources below "data".
const (
	keyspaceDepth = 2 + iota
	allTablesDepth
	tableDepth
	serialDepth
)

// DatabaseResource is that of a database.
func DatabaseResource(database string) Resource {
	return objectResource(dbname.Keyspace(database, dbname.Public), databaseName)
}

// SchemaResource is that of a schema of a database. Unlike KeyspaceResource, it passes nothing on to tables.
func SchemaResource(keyspace string) Resource { return objectResource(keyspace, schemaName) }

// EnumResource is that of an enum.
func EnumResource(keyspace, name string) Resource {
	return objectResource(keyspace, typePrefix+escapeInResource(name))
}

// SerialResource is that of the sequence of a serial or identity column.
func (t *Table) SerialResource(c *Column) Resource {
	table := TableResource(t.Keyspace, t.Name)
	return append(Resource{table[0] + "/" + c.Name}, table...)
}

// objectText is ResourceText for what is in a keyspace.
func objectText(keyspace, name string) string {
	if enum, ok := strings.CutPrefix(name, typePrefix); ok {
		return "<type " + keyspace + "." + unescapeInResource(enum) + ">"
	}
	if table, column, ok := strings.Cut(name, "/"); ok {
		return "<sequence of " + keyspace + "." + unescapeInResource(table) + "." + column + ">"
	}
	if name == databaseName || name == schemaName {
		return "<" + name[1:] + " " + keyspace + ">"
	}
	return "<table " + keyspace + "." + unescapeInResource(name) + ">"
}

// HasPrivileges reports whether PostgreSQL's privileges apply in a keyspace: it is a permanent schema of a database.
func (c *Catalog) HasPrivileges(keyspace string) bool {
	return c.DatabaseOf(keyspace) != "" && !dbname.IsTemporary(keyspace)
}

func (c *Catalog) places() map[string]Place {
	places := map[string]Place{}
	for name, k := range c.Keyspaces {
		if c.HasPrivileges(name) {
			places[name] = k.Place
		}
	}
	return places
}

// privilegeIndex is what the checks of all roles share. It follows from the roles and the keyspaces.
type privilegeIndex struct {
	public    map[string]Permissions // by resource, with the defaults
	ownerOf   map[string]string      // by resource
	schemas   map[string]*schemaGate // by keyspace
	databases map[string]Resource    // by name
}

// schemaGate has the resources on which a role requires CONNECT and USAGE to reach the objects of a schema.
type schemaGate struct {
	database Resource
	schema   string
	isPublic bool
}

func newPrivilegeIndex(byName map[string]*Role, places map[string]Place) *privilegeIndex {
	x := &privilegeIndex{map[string]Permissions{}, map[string]string{}, map[string]*schemaGate{}, map[string]Resource{}}
	for keyspace, place := range places {
		g := &schemaGate{DatabaseResource(place.Database), SchemaResource(keyspace)[0], place.Schema == dbname.Public}
		x.schemas[keyspace], x.databases[place.Database] = g, g.database
		x.public[g.database[0]], x.public[g.schema] = publicDefault(g.database[0]), publicDefault(g.schema)
	}
	for name, role := range byName {
		for resource, p := range role.Granted {
			if name == PublicRole {
				x.public[resource] = p
			} else if p&Owns != 0 {
				x.ownerOf[resource] = max(x.ownerOf[resource], name)
			}
		}
	}
	return x
}

// publicDefault returns what PUBLIC has on a resource for which it has no entry. Earlier releases recorded neither
// CONNECT nor USAGE, so their databases and schemas stay open.
func publicDefault(resource string) Permissions {
	switch _, name := splitResource(resource); name {
	case databaseName:
		return MayConnect | MayCreateTemporary
	case schemaName:
		return MayUse
	}
	return 0
}

func splitResource(resource string) (keyspace, name string) {
	keyspace, name, _ = strings.Cut(strings.TrimPrefix(resource, "data/"), "/")
	return keyspace, name
}

// OwnerOf returns the role that is recorded as the owner of a resource, or "".
func (r *Roles) OwnerOf(on Resource) string {
	if r == nil {
		return ""
	}
	return r.index().ownerOf[on[0]]
}

// GrantedTo returns what a role, or PublicRole, was granted on exactly one resource.
func (r *Roles) GrantedTo(role, resource string) Permissions {
	return grantedTo(r.all(), role, resource)
}

func grantedTo(byName map[string]*Role, role, resource string) Permissions {
	if one := byName[role]; one != nil {
		if p, ok := one.Granted[resource]; ok {
			return p
		}
	}
	if role == PublicRole {
		return publicDefault(resource)
	}
	return 0
}

// WithImplied adds to a stored grant the privileges that its CQL permissions include.
func (p Permissions) WithImplied() Permissions {
	if p&MayModify != 0 {
		p |= partsOfModify | HasModify
	}
	if p&(MayAlter|Owns) == MayAlter {
		p |= MayReference | HasAlter
	}
	return p
}

// Without returns what is left of a stored grant after a REVOKE.
func (p Permissions) Without(revoked Permissions) Permissions {
	if revoked&MayModify != 0 {
		revoked |= partsOfModify | MayUse
	}
	if revoked&MayAlter != 0 {
		revoked |= MayReference
	}
	if revoked&MayAuthorize != 0 {
		revoked |= Owns
	}
	if p&MayModify != 0 && revoked&partsOfModify != 0 {
		p = p&^MayModify | partsOfModify
	}
	return p &^ revoked
}

// on returns what the role and PUBLIC have on some resources.
func (a *Access) on(resources ...string) (p Permissions) {
	for _, name := range resources {
		p |= a.granted[name] | a.index.public[name]
	}
	return p
}

func (a *Access) onSchema(g *schemaGate) Permissions {
	if g.isPublic && a.index.ownerOf[g.schema] == "" && a.on(g.database[0])&Owns != 0 { // like pg_database_owner
		return MayControl | SchemaPrivileges
	}
	return a.on(g.schema)
}

// inSchema returns what the role has on a resource of a database.
func (a *Access) inSchema(g *schemaGate, r Resource) Permissions {
	p, schema := a.on(r...), a.onSchema(g)
	switch {
	case len(r) == keyspaceDepth && g.isPublic:
		return p | a.on(g.database[0])&(MayAlter|MayDrop)
	case len(r) == keyspaceDepth:
		return p | a.on(g.database[0])&MayAlter | schema&(MayAlter|MayDrop)
	case len(r) == allTablesDepth:
		return p | schema&(MayCreate|MayAlter|MayDrop)
	case r[0] == g.database[0]:
		return p
	case r[0] == g.schema:
		return p | schema
	case len(r) == serialDepth && p&HasModify == 0: // the privileges on its table don't count
		if p = a.on(r[0]) | a.on(r[2:]...); a.index.ownerOf[r[0]] == "" {
			p |= a.on(r[1]) & MaySelect
		}
	}
	if p&mayWriteRows == mayWriteRows {
		p |= MayModify
	}
	return p | schema&MayDrop
}

func (a *Access) gateOf(r Resource) *schemaGate {
	if a.index == nil {
		return nil
	}
	return a.index.schemas[r.Keyspace()]
}

// Barrier returns the privilege, MayConnect or MayUse, whose lack keeps the role from using p on a resource, or 0.
// CQL's permissions on whole keyspaces require neither.
func (a *Access) Barrier(p Permissions, r Resource) Permissions {
	switch g := a.gateOf(r); {
	case g == nil, a.Superuser, r[0] == g.database[0], len(r) == keyspaceDepth,
		a.on(r[len(r)-allTablesDepth:]...)&p != 0:
	case !a.connects(g.database):
		return MayConnect
	case len(r) >= tableDepth && r[0] != g.schema && a.onSchema(g)&MayUse == 0 &&
		a.on(r[len(r)-allTablesDepth:]...)&^MayCreate == 0:
		return MayUse
	}
	return 0
}

// MayConnect reports whether the role may run statements in a database.
func (a *Access) MayConnect(database string) bool {
	return a.Superuser || a.index == nil || a.index.databases[database] == nil ||
		a.connects(a.index.databases[database])
}

func (a *Access) connects(database Resource) bool {
	return a.on(database...)&(MayConnect|MaySelect|MayModify) != 0
}
