package ddl

import (
	"cmp"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/vnodes/base/dbname"
	"github.com/nodedb/nodedb/vnodes/schema"
)

const noOwners = "OWNER TO changed nothing: only the objects of a database have owners. " +
	"Use GRANT to give a role permissions"

// newOwner adds the steps of OWNER TO.
type newOwner struct {
	script *script
	role   string
}

func (s *script) ownerNamed(role string) newOwner {
	if role == "current_user" || role == "current_role" || role == "session_user" {
		role = cmp.Or(s.params.Identity, role)
	}
	return newOwner{s, role}
}

// applies reports whether the role can own an object, and warns if not. A dump of PostgreSQL names its
// own roles, and must load without them.
func (o newOwner) applies(on schema.Resource) bool {
	keyspace := on.Keyspace()
	_, exists := o.script.schema.Catalog.Roles.Role(o.role)
	switch {
	case !o.script.schema.Catalog.HasPrivileges(keyspace):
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
	if !o.applies(on) {
		return nil
	}
	c := o.script.schema.Catalog
	needs = append(needs, plan.Need{May: schema.IsMember, On: schema.RoleResource(o.role)})
	switch kind := o.script.Kind; {
	case kind == "ALTER DATABASE", kind == "ALTER SCHEMA" && c.Keyspaces[on.Keyspace()].Place.Schema != dbname.Public:
		return o.ofKeyspace(on, needs)
	case kind == "ALTER TABLE" && c.Roles.OwnerOf(on) == "":
		o.script.remark("%s had no owner: the roles with all of CQL's permissions on it lose that grant", on.NameIn(c))
	}
	return o.script.add(grantPlan(o.role, on, schema.Owns, false, needs))
}

// ofKeyspace gives the role an existing database or schema. Release 0.6.0 stored that ownership as all permissions on
// the keyspace, and objects without owners are reached only through these. So the role keeps such a grant, and former
// owners lose it. The owner is recorded last, so that repeating an interrupted statement completes it.
func (o newOwner) ofKeyspace(on schema.Resource, needs []plan.Need) error {
	s, roles, all := o.script, o.script.schema.Catalog.Roles, on.InCQL()
	// The needs are checked only here, because a step may take them from the session's role.
	err := s.engine.Allow(&plan.Plan{Kind: s.Kind, Needs: needs})
	if err != nil {
		return err
	}
	role, _ := roles.Role(o.role)
	owner, recorded := roles.OwnerOf(on), schema.Owns
	if owner == "" && role.HasAllOn(all) && !role.Superuser {
		recorded = s.schema.Catalog.OwnerPermissions(on[0])
	}
	for _, name := range roles.Names() {
		if former, _ := roles.Role(name); name != o.role && (owner == "" || name == owner) && former.HasAllOn(all) {
			s.remark("role %s counts as a former owner, and loses its permissions on %s", name,
				all.NameIn(s.schema.Catalog))
			err = cmp.Or(err, s.add(grantPlan(name, all, all.Applicable(), true, nil)))
		}
	}
	if err != nil {
		return err
	}
	return s.add(grantPlan(o.role, on, recorded, false, nil))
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
	if s.Kind == "CREATE DATABASE" {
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
	s, on := o.script, schema.TableResource(k.Name, name)
	if !o.applies(on) {
		return nil
	}
	roles := s.schema.Catalog.Roles
	switch t, c := plan.FindSequence(k, name); {
	case c != nil && roles.OwnerOf(t.SerialResource(c)) != o.role:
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
func (s *script) succeeding(from schema.Resource, p *plan.Plan) *plan.Plan {
	if s.schema.Catalog.HasPrivileges(from.Keyspace()) {
		p.Body.(*plan.Change).Role = schema.RoleDef{SQL: true, Resource: from[0]}
	}
	return p
}
