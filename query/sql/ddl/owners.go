package ddl

import (
	"cmp"

	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/vnodes/schema"
)

const noOwners = "OWNER TO changed nothing: only the objects of a database have owners, once all nodes run this " +
	"release. Use GRANT to give a role permissions"

// newOwner adds the steps of OWNER TO.
type newOwner struct {
	script *script
	role   string
}

func ownerNamed(s *script, role string) newOwner {
	if role == "current_user" || role == "current_role" || role == "session_user" {
		role = cmp.Or(s.params.Identity, role)
	}
	return newOwner{s, role}
}

// hasPrivileges reports whether the objects of a keyspace can get owners and PostgreSQL's privileges.
func hasPrivileges(s *script, keyspace string) bool {
	return s.engine.HasPrivileges() && s.schema.Catalog.HasPrivileges(keyspace)
}

// applies reports whether the role can own something in a keyspace, and warns if not. A dump of PostgreSQL names its
// own roles, and must load without them.
func (o newOwner) applies(keyspace string) bool {
	_, exists := o.script.schema.Catalog.Roles.Role(o.role)
	switch {
	case !hasPrivileges(o.script, keyspace):
		o.script.notice(noOwners)
	case !exists:
		o.script.notice("OWNER TO changed nothing: role %s does not exist", o.role)
	default:
		return true
	}
	return false
}

// ofNew gives the role what the statement has created.
func (o newOwner) ofNew(on schema.Resource, needs ...plan.Need) error {
	if !o.applies(on.Keyspace()) {
		return nil
	}
	if o.script.schema.Catalog.Roles.OwnerOf(on) == "" &&
		(o.script.Kind == "ALTER DATABASE" || o.script.Kind == "ALTER TABLE") {
		o.script.remark("%s had no owner: the roles with all of CQL's permissions on it lose that grant", on)
	}
	needs = append(needs, plan.Need{May: schema.IsMember, On: schema.RoleResource(o.role)})
	return o.script.add(grantPlan(o.role, on, schema.Owns, false, needs))
}

// of gives the role an object. create is what creating the object would require.
func (o newOwner) of(on schema.Resource, create plan.Need) error {
	needs := ownerOr(on, on.InCQL(), on.InCQL().Applicable())
	if o.script.schema.Catalog.Roles.OwnerOf(on) != o.role {
		needs = append(needs, create)
	}
	return o.ofNew(on, needs...)
}

// inSchema is of for an object in a schema. The new owner requires CREATE there, unless a superuser asks.
func (o newOwner) inSchema(on schema.Resource) error {
	superuser := &plan.Need{May: schema.Owns, On: schema.KeyspaceResource("")}
	return o.of(on, plan.Need{May: schema.MayCreate, On: schema.TablesResource(on.Keyspace()), As: o.role,
		Or: superuser})
}

func (o newOwner) ofDatabase(name string) error {
	s, on := o.script, schema.DatabaseResource(name)
	switch _, exists := s.schema.Catalog.Roles.Role(o.role); {
	case exists && !s.engine.HasPrivileges():
		s.notice("role %s gets all permissions on keyspace %s and none loses any: repeat OWNER TO after the upgrade",
			o.role, on.Keyspace())
		all := cql.Resource{Kind: cql.OneKeyspace, Name: cql.Name{Keyspace: on.Keyspace()}}
		return s.addCQL(&cql.Grant{On: all, Role: cql.Ident{Name: o.role}})
	case s.Kind == "CREATE DATABASE":
		return o.ofNew(on)
	}
	return o.of(on, plan.Need{May: schema.MayCreate, On: schema.KeyspaceResource("")})
}

func (o newOwner) ofSchema(keyspace, _ string) error {
	k, err := o.script.existingKeyspace(keyspace)
	if err != nil {
		return err
	}
	return o.of(schema.SchemaResource(keyspace),
		plan.Need{May: schema.MayCreate, On: schema.DatabaseResource(k.Place.Database)})
}

// ofTable gives the role a table with its companions and the sequences of its columns.
func (o newOwner) ofTable(t *schema.Table) (err error) {
	s := o.script
	for _, part := range s.ownedSequences(t, t.Columns) {
		err = cmp.Or(err, o.inSchema(schema.TableResource(t.Keyspace, part.Name)))
	}
	if companion := s.keyspaceOf(t).Companion(t); companion != nil {
		err = cmp.Or(err, o.ofTable(companion))
	}
	return cmp.Or(err, o.inSchema(schema.TableResource(t.Keyspace, t.Name)))
}

// ofRelation is for a view, a sequence or an index.
func (o newOwner) ofRelation(k *schema.Keyspace, name string) error {
	if !o.applies(k.Name) {
		return nil
	}
	s, on := o.script, schema.TableResource(k.Name, name)
	roles := s.schema.Catalog.Roles
	switch t, c := plan.FindSequence(k, name); {
	case c != nil && roles.OwnerOf(schema.SerialResource(t, c)) != o.role:
		return s.errorf(sqlstate.FeatureNotSupported, "sequence %s has the owner of table %s: alter the table", name,
			t.Name)
	case c != nil:
		return s.need(t, schema.MayAlter)
	case t == nil && k.Tables.Get(name) != nil:
		return s.errorf(sqlstate.WrongObjectType, "%s is a table: use ALTER TABLE", name)
	case t == nil && k.SQLViews[name] == "":
		s.notice("OWNER TO changed nothing: %s has the owner of its table", name)
		return nil
	case t == nil && roles.OwnerOf(on) == "":
		s.notice("view %s had no owner. From now on, its readers require SELECT on the view itself", name)
	}
	return o.inSchema(on)
}

// succeeding has the object that a plan creates take over the owner and the privileges of another.
func succeeding(s *script, from schema.Resource, p *plan.Plan) *plan.Plan {
	if hasPrivileges(s, from.Keyspace()) {
		p.Body.(*plan.Change).Role = schema.RoleDef{SQL: true, Resource: from[0]}
	}
	return p
}
