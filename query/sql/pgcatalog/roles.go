package pgcatalog

import (
	"cmp"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Everybody sees the schema, as in system_schema. A role sees itself and the roles that it is a member of, with their
// permissions. It sees the other roles only as far as it may read the tables of system_auth. Hashes are never shown.

// anonymousOID is that of a session's user on a node without logins.
const anonymousOID = 10

// me returns the permissions of the role that runs the query; nil if it may do everything.
func (r *reader) me() *schema.Access {
	if r.host == nil {
		return &schema.Access{}
	}
	name, enforced := r.host.Role()
	if !enforced {
		return nil
	}
	if a := r.Schema.Roles.Access(name); a != nil {
		return a
	}
	return &schema.Access{}
}

func (r *reader) mayRead(keyspace, table string) bool {
	me := r.me()
	return me == nil || me.May(schema.MaySelect, schema.TableResource(keyspace, table))
}

// sees reports whether the query may know what a table of system_auth says of a role.
func (r *reader) sees(name, table string) bool {
	return r.mayRead("system_auth", table) || slices.Contains(r.me().Roles, name)
}

// anonymous returns the session's user if that is no role, or "".
func (r *reader) anonymous() string {
	if r.me() != nil || r.roleOIDs[r.Session.User] != 0 {
		return ""
	}
	return r.Session.User
}

func (r *reader) roleOID(name string) int64 {
	switch {
	case name == ownerName:
		return ownerOID
	case name != "" && name == r.anonymous():
		return anonymousOID
	case r.sees(name, "roles"):
		return r.roleOIDs[name]
	}
	return 0
}

func (r *reader) roleName(oid int64) string {
	switch name, ok := r.byOID[oid].(role); {
	case oid == ownerOID:
		return ownerName
	case oid == anonymousOID:
		return r.anonymous()
	case ok && r.sees(string(name), "roles"):
		return string(name)
	}
	return ""
}

// eachRole goes through the roles of which the query may know what a table of system_auth says.
func (r *reader) eachRole(table string, f func(oid int64, one *schema.Role)) {
	for _, name := range r.Schema.Roles.Names() {
		if one, _ := r.Schema.Roles.Role(name); r.sees(name, table) {
			f(r.roleOIDs[name], one)
		}
	}
}

func (r *reader) roleRows(emit emit) {
	emit(ownerOID, ownerName, false, false, false, false)
	if name := r.anonymous(); name != "" {
		emit(anonymousOID, name, true, true, true, true)
	}
	r.eachRole("roles", func(oid int64, one *schema.Role) {
		creates := func(resource string) bool {
			return one.Superuser || r.sees(one.Name, "role_permissions") && one.Granted[resource]&schema.MayCreate != 0
		}
		emit(oid, one.Name, one.Superuser, creates("data"), creates("roles"), one.Login)
	})
}

func init() {
	fill("pg_roles", "oid rolname rolsuper rolcreatedb rolcreaterole rolcanlogin rolinherit=t rolreplication=f "+
		"rolconnlimit=-1 rolpassword=******** rolbypassrls=f", (*reader).roleRows)
	fill("pg_user", "usesysid usename usesuper usecreatedb userepl=f usebypassrls=f passwd=********", func(r *reader, emit emit) {
		r.roleRows(func(role ...any) {
			if role[5] == true {
				emit(role...)
			}
		})
	})
	fill("pg_auth_members", "roleid member grantor=$owner", func(r *reader, emit emit) {
		r.eachRole("role_members", func(oid int64, one *schema.Role) {
			for _, of := range one.MemberOf {
				emit(r.roleOIDs[of], oid)
			}
		})
	})
	fill("pg_group", "grosysid groname grolist", func(r *reader, emit emit) {
		members := map[any][]int64{}
		r.eachRole("role_members", func(oid int64, one *schema.Role) {
			for _, of := range one.MemberOf {
				members[of] = append(members[of], oid)
			}
		})
		r.roleRows(func(role ...any) {
			if role[5] == false {
				emit(role[0], role[1], members[role[1]])
			}
		})
	})
	fill("enabled_roles", "role_name", func(r *reader, emit emit) {
		r.roleRows(func(role ...any) {
			if me := r.me(); me == nil || me.Superuser || slices.Contains(me.Roles, role[1].(string)) {
				emit(role[1])
			}
		})
	})
}

// privilege is one of PostgreSQL's, with its letter in an access control list, and the permission that gives it.
type privilege struct {
	name, letter string
	needs        schema.Permissions
}

// privileges are those of each kind of object.
var privileges = map[string][]privilege{
	"table": {
		{"INSERT", "a", schema.MayInsert}, {"SELECT", "r", schema.MaySelect}, {"UPDATE", "w", schema.MayUpdate},
		{"DELETE", "d", schema.MayDelete}, {"TRUNCATE", "D", schema.MayTruncate},
		{"REFERENCES", "x", schema.MayReference},
		{"TRIGGER", "t", schema.MayAlter},
	},
	"schema":   {{"USAGE", "U", schema.MayUse}, {"CREATE", "C", schema.MayCreate}},
	"sequence": {{"SELECT", "r", schema.MaySelect}, {"UPDATE", "w", schema.MayUpdate}, {"USAGE", "U", schema.MayUse}},
	"function": {{"EXECUTE", "X", schema.MayExecute}},
	"database": {{"CREATE", "C", schema.MayCreate}, {"TEMPORARY", "T", schema.MayCreateTemporary},
		{"CONNECT", "c", schema.MayConnect}},
}

// resource is what permissions on a relation are granted on. A materialized view has its table's.
func (rel *relation) resource() schema.Resource {
	switch rel.kind {
	case "i":
		return rel.on.resource()
	case "m":
		return schema.TableResource(rel.table.Keyspace, rel.table.Base.Name)
	case "S":
		return schema.TableResource(rel.sequence.stored.Keyspace, rel.sequence.stored.Name)
	}
	return schema.TableResource(rel.in.keyspaceName(), rel.name)
}

func (n *namespace) keyspaceName() string {
	if n.keyspace == nil {
		return n.name
	}
	return n.keyspace.Name
}

// allows reports whether a role, or everybody if it is nil, has a privilege on a relation. The catalog, and SQL views
// without an owner, require none of their own.
func (r *reader) allows(rel *relation, a *schema.Access, p privilege) bool {
	if rel.system != nil || rel.kind == "v" && r.Schema.Roles.OwnerOf(rel.resource()) == "" {
		return p.name == "SELECT"
	}
	return a == nil || a.Holds(p.needs, rel.resource())
}

// publicName is the grantee that stands for all roles.
const publicName = "PUBLIC"

// defaultOwner owns what has no other owner. Without logins, that is the session's user, who may do everything.
func (r *reader) defaultOwner() string { return cmp.Or(r.anonymous(), ownerName) }

// ownerOf returns the name of an object's owner. ownerName also stands for a role that the query may not see.
func (r *reader) ownerOf(on schema.Resource) string {
	owner := r.Schema.Roles.OwnerOf(on)
	if n := r.byKeyspace[on.Keyspace()]; owner == "" &&
		(n == nil || n.oid != publicOID || on[0] != schema.SchemaResource(on.Keyspace())[0]) {
		return r.defaultOwner()
	}
	return choose(owner != "" && r.sees(owner, "roles"), owner, ownerName)
}

func (r *reader) owner(rel *relation) string {
	if rel.system != nil {
		return r.defaultOwner()
	}
	return r.ownerOf(rel.resource())
}

// eachGrantee goes through the roles whose grants on an object the query may know. In a database, a role that may
// grant the object's privileges sees them all. Otherwise its pg_dump would leave them out.
func (r *reader) eachGrantee(on schema.Resource, f func(*schema.Role)) {
	me := r.me()
	controls := me != nil && r.Schema.HasPrivileges(on.Keyspace()) && me.Holds(schema.MayAuthorize, on)
	for _, name := range r.Schema.Roles.Names() {
		if controls || r.sees(name, "role_permissions") {
			one, _ := r.Schema.Roles.Role(name)
			f(one)
		}
	}
}

// eachGrant goes through the roles that have privileges on a relation by their own grants.
func (r *reader) eachGrant(rel *relation, f func(role string, granted []privilege, grantable bool)) {
	if rel.table == nil && r.owner(rel) == r.defaultOwner() || rel.kind == "i" || rel.kind == "S" {
		return
	}
	resource := r.Schema.Roles.Deciding(rel.resource())
	r.x.Charge(0)
	r.eachGrantee(resource, func(one *schema.Role) {
		var has schema.Permissions
		for _, name := range resource {
			has |= one.Granted[name].WithImplied()
		}
		access := r.Schema.Roles.Access(one.Name)
		granted := slices.DeleteFunc(slices.Clone(privileges["table"]), func(p privilege) bool {
			return has&p.needs == 0 || !access.Holds(p.needs, resource)
		})
		if len(granted) > 0 {
			f(one.Name, granted, has&schema.MayAuthorize != 0)
		}
	})
	public := r.Schema.Roles.GrantedTo(schema.PublicRole, resource[0])
	if public != 0 {
		f(publicName, slices.DeleteFunc(slices.Clone(privileges["table"]),
			func(p privilege) bool { return public&p.needs == 0 }), false)
	}
}

func aclItem(grantee, grantor string, granted []privilege, grantable bool) string {
	item := choose(grantee == "" || grantee == publicName, "", quote(grantee)) + "="
	for _, p := range granted {
		item += p.letter + choose(grantable, "*", "")
	}
	return item + "/" + quote(grantor)
}

// acl is relacl: NULL if nothing is granted.
func (r *reader) acl(rel *relation) any {
	if rel.kind == "S" {
		return r.objectACL("sequence", plan.SequenceResource(r.Schema, rel.sequence.stored, rel.sequence.column))
	}
	owner := r.owner(rel)
	items := []string{aclItem(owner, owner, privileges["table"], false)}
	r.eachGrant(rel, func(role string, granted []privilege, grantable bool) {
		if role != owner { // pg_restore would fail at WITH GRANT OPTION
			grantable = grantable && !r.Schema.HasPrivileges(rel.in.keyspaceName())
			items = append(items, aclItem(role, owner, granted, grantable))
		}
	})
	if len(items) == 1 {
		return nil
	}
	return items
}

// objectACL is acl for a schema or a sequence.
func (r *reader) objectACL(kind string, on schema.Resource) any {
	if !r.Schema.HasPrivileges(on.Keyspace()) {
		return nil
	}
	owner := r.ownerOf(on)
	items := []string{aclItem(owner, owner, privileges[kind], false)}
	add := func(role, shown string) {
		has := r.Schema.Roles.GrantedTo(role, on[0]).WithImplied()
		modifies := func(resource string) bool { return r.Schema.Roles.GrantedTo(role, resource)&schema.MayModify != 0 }
		if kind == "sequence" && slices.ContainsFunc(on, modifies) { // CQL's MODIFY allows nextval
			has |= schema.MayUse
		}
		granted := slices.DeleteFunc(slices.Clone(privileges[kind]), func(p privilege) bool { return has&p.needs == 0 })
		if len(granted) > 0 && role != owner {
			items = append(items, aclItem(shown, owner, granted, false))
		}
	}
	add(schema.PublicRole, publicName)
	r.eachGrantee(on, func(one *schema.Role) { add(one.Name, one.Name) })
	return choose[any](len(items) > 1, items, nil)
}

// accessOf returns the permissions of a role that a has_…_privilege function names; nil if it may do everything.
func (r *reader) accessOf(oid int64) *schema.Access {
	name := r.roleName(oid)
	switch {
	case r.me() == nil || name == ownerName:
		return nil
	case name == "" || !r.sees(name, "role_permissions"):
		eval.FailAs("42501", "the permissions of other roles require SELECT on system_auth.role_permissions")
	}
	return r.Schema.Roles.Access(name)
}

// anyPrivilege reports whether has holds for one of the privileges in a comma-separated list.
func anyPrivilege(kind, list string, has func(privilege) bool) (found bool) {
	for name := range strings.SplitSeq(strings.ToUpper(list), ",") {
		name, withGrant := strings.CutSuffix(strings.TrimSpace(name), " WITH GRANT OPTION")
		i := slices.IndexFunc(privileges[kind], func(p privilege) bool {
			return p.name == name || name == "TEMP" && p.letter == "T"
		})
		if i < 0 {
			eval.FailAs("22023", "unrecognized privilege type: %.40q", name)
		}
		found = found || has(privileges[kind][i]) && (!withGrant || has(privilege{needs: schema.MayAuthorize}))
	}
	return found
}
