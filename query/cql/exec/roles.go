package exec

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/query/auth"
	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/schema"
)

func refused(format string, args ...any) error {
	return wire.Errorf(wire.CodeUnauthorized, format, args...)
}

// roleRequest is one run of a statement on roles and permissions.
type roleRequest struct {
	x        *Executor
	ctx      context.Context
	me       asker
	warnings []string
	columns  []plan.ColumnSpec // the plan's

	inDatabase bool // the session has entered a database
}

// access runs a statement on roles and permissions.
func (r *request) access(p *plan.Access) (*Result, error) {
	me, err := r.asker()
	if err != nil {
		return nil, err
	}
	roles := &roleRequest{x: r.x, ctx: r.ctx, me: me, columns: r.plan.Columns,
		inDatabase: r.plan.Settings.OwnDatabase() != ""}
	res, err := roles.run(p, r.params.Identity)
	r.warnings = append(r.warnings, roles.warnings...)
	return res, err
}

func (r *roleRequest) run(p *plan.Access, identity string) (_ *Result, err error) {
	ch := &schema.Change{}
	switch st := p.Statement.(type) {
	case *cql.ListRoles:
		return r.listRoles(st)
	case *cql.ListPermissions:
		return r.listPermissions(st, p)
	case *cql.ListServiceLevels:
		return r.listServiceLevels(st)
	case *cql.ChangeServiceLevel:
		return r.changeServiceLevel(st)
	case *cql.CreateRole:
		ch.Op, ch.Name, ch.IfExists, ch.Owner = schema.CreateRole, st.Role.Name, st.IfNotExists, identity
		if err = r.mayCreate(&st.Options); err == nil {
			err = r.roleOptions(ch, &st.Options, st.User)
		}
	case *cql.AlterRole:
		ch.Op, ch.Name, ch.IfExists = schema.AlterRole, st.Role.Name, st.IfExists
		if err = r.mayAlter(st.Role.Name, &st.Options); err == nil {
			err = r.roleOptions(ch, &st.Options, false)
		}
	case *cql.DropRole:
		ch.Op, ch.Name, ch.IfExists = schema.DropRole, st.Role.Name, st.IfExists
		err = cmp.Or(r.mayDrop(st.Role.Name), r.checkOwned(st.Role.Name))
	case *cql.GrantRole:
		ch.Op, ch.Name, ch.Role.Member = schema.GrantRole, st.Role.Name, st.Member.Name
		ch.Role.SQL = r.inDatabase
		if st.Revoke {
			ch.Op = schema.RevokeRole
		}
		if err = r.me.manages(schema.MayAuthorize, st.Role.Name); err == nil {
			err = r.above(st.Role.Name, "grant or revoke")
		}
	case *cql.Grant:
		if p.Grantee != "" {
			return r.changeGrant(p.Grantee, p, st.Revoke)
		}
		return r.grant(st, p)
	}
	if err != nil {
		return nil, err
	}
	return r.changeRoles(ch)
}

func (r *roleRequest) changeRoles(ch *schema.Change) (*Result, error) {
	certificates := r.certificateWarning(ch)
	_, warning, err := r.x.changeSchema(r.ctx, ch)
	if err != nil {
		return nil, err
	}
	return &Result{Kind: ResultVoid, Warnings: nonEmpty(warning, certificates)}, nil
}

// certificateWarning is for DROP ROLE. A certificate has only its role's name, and may be older than the role.
func (r *roleRequest) certificateWarning(ch *schema.Change) string {
	if _, exists := r.x.Catalog().Roles.Role(ch.Name); !exists || ch.Op != schema.DropRole || !r.x.certificateRoles {
		return ""
	}
	return fmt.Sprintf("Client certificates of role %s are not revoked: they log in as any later role with this name. "+
		"Give its successor another name.", ch.Name)
}

func (r *roleRequest) mayCreate(o *cql.RoleOptions) error {
	if err := r.me.manages(schema.MayCreate, ""); err != nil {
		return err
	}
	if o.Superuser != nil && *o.Superuser && !r.me.superuser() {
		return refused("Only superusers can create a role with superuser status")
	}
	return nil
}

// above refuses who is no superuser, and would become as good as one by what is done with a role that is.
func (r *roleRequest) above(role, do string) error {
	if other := r.x.Catalog().Roles.Access(role); other != nil && other.Superuser && !r.me.superuser() {
		return refused("Only superusers can %s a role with superuser status", do)
	}
	return nil
}

func (r *roleRequest) mayAlter(role string, o *cql.RoleOptions) error {
	switch {
	case o.Superuser != nil && r.me.Access != nil && slices.Contains(r.me.Roles, role):
		return refused("You aren't allowed to alter your own superuser status or that of a role granted to you")
	case o.Superuser != nil && !r.me.superuser():
		return refused("Only superusers are allowed to alter superuser status")
	case r.me.superuser():
		return nil
	case r.me.Name != role:
		if err := r.me.manages(schema.MayAlter, role); err != nil {
			return err
		}
		return r.above(role, "alter")
	case o.Login != nil:
		return refused("You aren't allowed to alter LOGIN")
	}
	return nil
}

func (r *roleRequest) mayDrop(role string) error {
	if err := r.me.manages(schema.MayDrop, role); err != nil || r.me.Access == nil {
		return err
	}
	if r.me.Name == role {
		return invalid("Cannot DROP primary role for current login")
	}
	return r.above(role, "drop")
}

// roleOptions turns what is said about a role into a change. A user that is made may log in.
func (r *roleRequest) roleOptions(ch *schema.Change, o *cql.RoleOptions, user bool) error {
	d := &ch.Role
	d.Login, d.Superuser = o.Login, o.Superuser
	if user {
		d.Login = &user
	}
	switch err := r.keyOptions(ch, o.Custom); {
	case err != nil:
		return err
	case o.Datacenters != nil || o.CIDRs != nil:
		return invalid("Restricting a role to datacenters or addresses is not supported; " +
			"only ACCESS TO ALL DATACENTERS and ACCESS FROM ALL CIDRS are accepted")
	case ch.Op == schema.AlterRole && o.Password == nil && o.Hashed == nil && o.Login == nil && o.Superuser == nil && !o.Access && o.Custom == nil:
		return invalid("ALTER [ROLE|USER] can't be empty")
	case o.Hashed != nil:
		d.Hash = o.Hashed
		return auth.CheckHash(*o.Hashed)
	case o.Password == nil:
		return nil
	case r.x.passwords == nil:
		return wire.Errorf(wire.CodeServer, "this node cannot hash passwords")
	}
	hash, err := r.x.passwords.Hash(r.ctx, *o.Password)
	d.Hash = &hash
	return err
}

// keyOptions reads a role's OPTIONS, which may be nil.
func (r *roleRequest) keyOptions(ch *schema.Change, options *cql.Property) error {
	if options == nil {
		return nil
	}
	d := &ch.Role
	lists := map[string]*[]int64{schema.OptionAddKeys: &d.AddKeys, schema.OptionRevokeKeys: &d.RevokeKeys}
	if len(options.Map) == 0 || slices.ContainsFunc(options.Map, func(p cql.Pair) bool { return lists[p.Key] == nil }) {
		return invalid("Role OPTIONS are not supported")
	}
	for _, p := range options.Map {
		for text := range strings.SplitSeq(p.Value, ",") {
			key, err := strconv.ParseUint(text, 10, 63)
			if err != nil || len(*lists[p.Key]) == schema.MaxAccessKeys {
				return invalid("%s requires up to %d numbers, separated by commas", p.Key, schema.MaxAccessKeys)
			}
			*lists[p.Key] = append(*lists[p.Key], int64(key))
		}
	}
	// A key's number is the time of its creation. Only a role that is restored gets old ones, so no revoked key comes back.
	now, margin := r.x.Cluster().Timestamp(), schema.ClockMargin.Microseconds()
	if slices.ContainsFunc(d.AddKeys, func(key int64) bool {
		return key > 2*now || ch.Op == schema.AlterRole && (key < now-margin || key > now)
	}) {
		return invalid("%s cannot add that key; create one with nodedb access-key --new", schema.OptionAddKeys)
	}
	return nil
}

// exists refuses a resource that isn't there.
func (r *roleRequest) exists(on schema.Resource, text string) error {
	root, rest, some := strings.Cut(on[0], "/")
	ok := !some
	if some && root == "roles" {
		_, ok = r.x.Catalog().Roles.Role(rest)
	} else if some {
		keyspace, table, one := strings.Cut(rest, "/")
		k, there := r.x.Schema().Keyspace(keyspace)
		if ok = there; ok && one && table != "*" && root == "data" { // a function was found by the plan
			_, table = schema.TableOfResource(on[0])
			ok = k.Tables.Get(table) != nil || k.View(table) != nil
		}
	}
	if !ok {
		return invalid(text, on.NameIn(r.x.Catalog()))
	}
	return nil
}

// grant grants or revokes permissions. Nobody gives what he doesn't have.
func (r *roleRequest) grant(st *cql.Grant, p *plan.Access) (*Result, error) {
	for _, one := range append([]schema.Permissions{schema.MayAuthorize}, split(p.Permissions)...) {
		if !r.me.may(one, p.On) {
			return nil, lacks(r.x.Catalog(), r.me.Access, one, p.On)
		}
	}
	role, ok := r.x.Catalog().Roles.Role(st.Role.Name)
	if !ok {
		return nil, dberr.With(dberr.UndefinedObject, plan.At(st.Role, "Role %s doesn't exist", st.Role.Name))
	}
	if err := r.exists(p.On, "Resource %s doesn't exist"); err != nil {
		return nil, err
	}
	keyspace, _, _ := strings.Cut(strings.TrimPrefix(p.On[0], "data/"), "/")
	if schema.IsSystem(keyspace) && !st.Revoke && p.Permissions != schema.MaySelect {
		return nil, refused("Granting permissions on system keyspaces is strictly limited, this operation is not permitted")
	}
	if keyspace == schema.AnswersKeyspace && !st.Revoke {
		return nil, refuseInternal(role.Name, p.Permissions, p.On)
	}
	idle, how := p.Permissions&role.Granted[p.On[0]], "already"
	if st.Revoke {
		idle, how = p.Permissions&^role.Granted[p.On[0]], "not"
		if held := role.Granted[p.On[0]]; held.Without(schema.MayModify) != held {
			idle &^= schema.MayModify
		}
	}
	if idle != 0 {
		r.warnings = append(r.warnings, "Role '"+role.Name+"' was "+how+" granted "+strings.Join(idle.Names(), ", ")+" on "+
			p.On.NameIn(r.x.Catalog()))
	}
	return r.changeGrant(role.Name, p, st.Revoke)
}

// changeGrant runs a GRANT or a REVOKE that is permitted.
func (r *roleRequest) changeGrant(role string, p *plan.Access, revoke bool) (*Result, error) {
	ch := &schema.Change{Op: schema.Grant, Name: role}
	ch.Role = schema.RoleDef{Resource: p.On[0], Permissions: p.Permissions, SQL: p.Grantee != ""}
	if revoke {
		ch.Op = schema.Revoke
	}
	if err := checkCompanionGrant(r.x.Catalog(), role, p, revoke); err != nil {
		return nil, err
	}
	for _, rollups := range r.x.Catalog().Roles.RollupsOf(p.On) {
		if held := r.x.Catalog().Roles.GrantedTo(role, rollups); revoke && held.Without(p.Permissions) != held {
			also := *ch
			also.Role.Resource = rollups
			if _, err := r.changeRoles(&also); err != nil {
				return nil, err
			}
			r.warnings = append(r.warnings, "The permissions are revoked on the table's rollups too")
		}
	}
	return r.changeRoles(ch)
}

// checkCompanionGrant refuses a GRANT or a REVOKE on a table that has the permissions of its owner, unless the role's
// grant on the owner already has that effect.
func checkCompanionGrant(catalog *schema.Catalog, role string, p *plan.Access, revoke bool) error {
	owner := catalog.Roles.Deciding(p.On)
	held := catalog.Roles.GrantedTo(role, owner[0])
	if owner[0] == p.On[0] || revoke && held.Without(p.Permissions) == held || !revoke && held&p.Permissions == p.Permissions {
		return nil
	}
	return invalid("This would have no effect, because %s has the permissions of %s: grant or revoke them there",
		p.On.NameIn(catalog), owner.NameIn(catalog))
}

// split gives the permissions of a set one by one.
func split(p schema.Permissions) (list []schema.Permissions) {
	for i := range schema.PermissionNames {
		if one := schema.Permissions(1 << i); p&one != 0 {
			list = append(list, one)
		}
	}
	return list
}
