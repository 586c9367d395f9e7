package exec

import (
	"maps"
	"slices"

	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// table gathers the rows of a LIST.
type table struct{ Result }

func newTable(name string, columns ...any) *table {
	t := &table{Result{Kind: ResultRows}}
	for i := 0; i < len(columns); i += 2 {
		t.Columns = append(t.Columns, plan.ColumnSpec{Keyspace: "system_auth", Table: name, Name: columns[i].(string), Type: columns[i+1].(*types.Type)})
	}
	return t
}

func (t *table) row(values ...[]byte) {
	for _, v := range values {
		t.Rows = types.AppendElement(t.Rows, v)
	}
	t.RowCount++
}

func flag(v bool) []byte {
	if v {
		return []byte{1}
	}
	return []byte{0}
}

// listRoles lists who there is. Who may not see everybody sees the roles that he has.
func (r *roleRequest) listRoles(st *cql.ListRoles) (*Result, error) {
	roles := r.x.Catalog().Roles
	all := r.me.superuser() || r.me.may(schema.MayDescribe, schema.RoleResource(""))
	names := roles.Names()
	switch {
	case st.Of != nil:
		of := roles.Access(st.Of.Name)
		if !all && !slices.Contains(r.me.Roles, st.Of.Name) {
			return nil, refused("You are not authorized to view roles granted to %s ", st.Of.Name)
		}
		if of == nil {
			return nil, invalid("%s doesn't exist", schema.RoleResource(st.Of.Name))
		}
		if names = of.Roles; st.NoRecursive {
			one, _ := roles.Role(st.Of.Name)
			names = slices.Sorted(slices.Values(append([]string{one.Name}, one.MemberOf...)))
		}
	case !all:
		names = r.me.Roles
	}
	everywhere := []byte("ALL")
	out := newTable("roles", "role", types.VarcharType, "super", types.BooleanType, "login", types.BooleanType,
		"options", types.NewMap(types.VarcharType, types.VarcharType, false), "datacenters", types.VarcharType)
	if st.Users {
		out = newTable("users", "name", types.VarcharType, "super", types.BooleanType, "datacenters", types.VarcharType)
	}
	for _, name := range names {
		switch one, ok := roles.Role(name); {
		case !ok:
		case !st.Users:
			out.row([]byte(name), flag(one.Superuser), flag(one.Login), make([]byte, 4), everywhere)
		case one.Login:
			out.row([]byte(name), flag(roles.Access(name).Superuser), everywhere)
		}
	}
	return &out.Result, nil
}

// listPermissions lists what is granted to a role and to those that it has, or to everybody; for a resource and, unless it is alone, for what that is part of.
func (r *roleRequest) listPermissions(st *cql.ListPermissions, p *plan.Access) (*Result, error) {
	roles := r.x.Catalog().Roles
	names, whose := roles.Names(), "everyone's"
	if st.Of != nil {
		whose = st.Of.Name + "'s"
	}
	if !r.me.superuser() && !r.me.may(schema.MayDescribe, schema.RoleResource("")) && (st.Of == nil || !slices.Contains(r.me.Roles, st.Of.Name)) {
		return nil, refused("You are not authorized to view %s permissions", whose)
	}
	if p.On != nil {
		if err := r.exists(p.On, "%s doesn't exist"); err != nil {
			return nil, err
		}
	}
	if st.Of != nil {
		of := roles.Access(st.Of.Name)
		if of == nil {
			return nil, invalid("%s doesn't exist", schema.RoleResource(st.Of.Name))
		}
		names = of.Roles
	}
	out := newTable("permissions", "role", types.VarcharType, "username", types.VarcharType, "resource", types.VarcharType, "permission", types.VarcharType)
	for _, name := range names {
		one, _ := roles.Role(name)
		for _, resource := range slices.Sorted(maps.Keys(one.Granted)) {
			if on := p.On; on != nil && resource != on[0] && (st.NoRecursive || !slices.Contains(on, resource)) {
				continue
			}
			for _, permission := range (one.Granted[resource] & p.Permissions).Names() {
				out.row([]byte(name), []byte(name), []byte(schema.ResourceText(resource)), []byte(permission))
			}
		}
	}
	if out.RowCount == 0 {
		return &Result{Kind: ResultVoid}, nil
	}
	return &out.Result, nil
}
