package ddl

import (
	"maps"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file has GRANT and REVOKE on the objects of databases. Elsewhere, roles.go translates them to CQL's permissions.

const (
	invalidGrant = "0LP01"
	// publicName stands for schema.PublicRole, unless CQL has created a role with this name.
	publicName = "public"
)

// privilegeNames are PostgreSQL's privileges. TRIGGER allows nothing, because there are no triggers.
var privilegeNames = map[string]schema.Permissions{
	"select": schema.MaySelect, "insert": schema.MayInsert, "update": schema.MayUpdate, "delete": schema.MayDelete,
	"truncate": schema.MayTruncate, "references": schema.MayReference, "trigger": 0, "usage": schema.MayUse,
	"create": schema.MayCreate, "connect": schema.MayConnect, "temporary": schema.MayCreateTemporary,
	"temp": schema.MayCreateTemporary,
}

// GrantsInDatabase reports whether a statement gives or takes PostgreSQL's privileges on objects of databases, so that
// its reading comes before CQL's. A session that has entered no database keeps CQL's meaning of ALL on a table.
func GrantsInDatabase(d *syntax.DDL, s *plan.Schema, keyspace string) bool {
	if d.Grant == nil || d.Grant.On == "" || d.Grant.MayBeCQLAll() && s.Settings.OwnDatabase() == "" {
		return false
	}
	onlyCQL := func(name string) bool {
		_, known := privilegeNames[name]
		return !known && name != "all"
	}
	return !slices.ContainsFunc(d.Grant.Privileges, onlyCQL) && namesDatabaseObjects(d, s, keyspace)
}

func namesDatabaseObjects(d *syntax.DDL, s *plan.Schema, keyspace string) bool {
	outside := func(name *syntax.From) bool { return !s.Catalog.HasPrivileges(keyspaceOf(d, name, s, keyspace)) }
	unknown := func(database string) bool { return !s.Catalog.HasDatabase(database) }
	return !slices.ContainsFunc(d.Names, outside) && !slices.ContainsFunc(d.Grant.Databases, unknown)
}

// privileges adds the steps of a GRANT or a REVOKE.
type privileges struct {
	script *script
	revoke bool
}

func (g privileges) add() error {
	s := g.script
	for _, role := range s.Roles {
		if _, ok := s.schema.Catalog.Roles.Role(role); !ok && role != publicName {
			return s.missing(false, sqlstate.UndefinedObject, "role "+role)
		}
	}
	for _, database := range s.Grant.Databases {
		if err := g.on(schema.DatabaseResource(database), schema.DatabasePrivileges); err != nil {
			return err
		}
	}
	return s.eachName(func(keyspace, name string) error {
		k := s.schema.Catalog.Keyspaces[keyspace]
		switch s.Grant.On {
		case "schema":
			return g.on(schema.SchemaResource(keyspace), schema.SchemaPrivileges)
		case "table", "sequence":
			return g.onRelation(k, name)
		}
		for _, name := range g.allIn(k) {
			if err := g.onRelation(k, name); err != nil {
				return err
			}
		}
		return g.onSequencesAsTables(k)
	})
}

// allIn lists ALL TABLES or ALL SEQUENCES of a schema.
func (g privileges) allIn(k *schema.Keyspace) []string {
	var tables, sequences []string
	for _, t := range k.Tables.Sorted() {
		if t.Options.IsSequence() {
			sequences = append(sequences, t.Name)
		} else if t.Name != plan.SequencesTable {
			tables = append(tables, t.Name)
		}
		for _, c := range t.Columns {
			if _, ok := plan.SequenceOf(c); ok {
				sequences = append(sequences, plan.SequenceName(t, c))
			}
		}
	}
	if g.script.Grant.On == "all sequences" {
		return sequences
	}
	for _, view := range slices.Sorted(maps.Keys(k.SQLViews)) {
		if g.script.schema.Catalog.Roles.OwnerOf(schema.TableResource(k.Name, view)) != "" {
			tables = append(tables, view)
		}
	}
	return tables
}

func (g privileges) onRelation(k *schema.Keyspace, name string) error {
	s, on := g.script, schema.TableResource(k.Name, name)
	switch t, c := plan.FindSequence(k, name); {
	case t != nil:
		return g.on(plan.SequenceResource(s.schema.Catalog, t, c), schema.SequencePrivileges)
	case s.Grant.On == "sequence":
		return s.missing(false, sqlstate.UndefinedTable, "sequence "+name)
	case k.View(name) != nil:
		return s.errorf(sqlstate.WrongObjectType, "materialized view %s has the privileges of table %s: grant or "+
			"revoke them there", name, k.View(name).Base.FullName())
	case k.SQLViews[name] == "":
		if _, err := s.table(k.Name, name, false); err != nil {
			return err
		}
	case s.schema.Catalog.Roles.OwnerOf(on) == "":
		s.notice("view %s has no owner, so its readers require SELECT on its tables. Its own privileges count after "+
			"ALTER VIEW … OWNER TO", name)
	}
	return g.on(on, schema.TablePrivileges)
}

// on adds the steps for one object, which can have some privileges.
func (g privileges) on(on schema.Resource, applicable schema.Permissions) error {
	s := g.script
	var named schema.Permissions
	for _, name := range s.Grant.Privileges {
		p, known := privilegeNames[name]
		if name == "all" {
			p = applicable
		} else if !known || p&^applicable != 0 {
			return s.errorf(invalidGrant, "there is no privilege %s on %s", strings.ToUpper(name),
				on.NameIn(s.schema.Catalog))
		}
		named |= p
	}
	needs := needsToGrant(on, named, applicable)
	if g.revoke && named == schema.TablePrivileges { // in release 0.6.0, ALL had no REFERENCES
		needs = needsToGrant(on, named&^schema.MayReference, applicable)
	}
	for _, role := range g.grantees() {
		p := named
		if g.revoke {
			p |= g.alsoRevoked(role, on, named, applicable)
		}
		if err := s.add(grantPlan(role, on, p, g.revoke, needs)); err != nil {
			return err
		}
		// Earlier releases stored CREATE on a schema or a database as CREATE on all tables of the keyspace.
		tables := schema.TablesResource(on.Keyspace())
		if g.revoke && named&s.schema.Catalog.Roles.GrantedTo(role, tables[0])&schema.MayCreate != 0 {
			if err := s.add(grantPlan(role, tables, schema.MayCreate, true, needs)); err != nil {
				return err
			}
		}
	}
	return nil
}

func (g privileges) grantees() (roles []string) {
	for _, role := range g.script.Roles {
		_, exists := g.script.schema.Catalog.Roles.Role(role)
		if exists {
			roles = append(roles, role)
		}
		if role == publicName && (!exists || g.revoke) {
			roles = append(roles, schema.PublicRole)
		}
	}
	return roles
}

// needsToGrant requires the object's owner, or as in CQL a role with AUTHORIZE that has the privileges itself.
func needsToGrant(on schema.Resource, named, applicable schema.Permissions) []plan.Need {
	if applicable == schema.SequencePrivileges && named&schema.MayUse != 0 {
		named |= schema.MayUpdate
	}
	return ownerOr(on, on, schema.MayAuthorize|named&^(schema.MayUse|schema.MayConnect|schema.MayCreateTemporary))
}

// ownerOr requires the ownership of an object, or else each of some permissions on a resource.
func ownerOr(object, on schema.Resource, all schema.Permissions) (needs []plan.Need) {
	for _, need := range eachOf(on, all) {
		needs = append(needs, plan.Need{May: schema.Owns, On: object, Or: &need})
	}
	return needs
}

// eachOf requires each of some permissions on a resource.
func eachOf(on schema.Resource, all schema.Permissions) (needs []plan.Need) {
	for i := range schema.PermissionNames {
		if p := all & (1 << i); p != 0 {
			needs = append(needs, plan.Need{May: p, On: on})
		}
	}
	return needs
}

func grantPlan(role string, on schema.Resource, p schema.Permissions, revoke bool, needs []plan.Need) *plan.Plan {
	st := &cql.Grant{Role: cql.Ident{Name: role}, Revoke: revoke}
	if role == schema.PublicRole {
		st.Role.Name = publicName
	}
	return &plan.Plan{Kind: st.Kind(), Needs: needs,
		Body: &plan.Access{Statement: st, On: on, Permissions: p, Grantee: role}}
}
