package exec

import (
	"fmt"
	"strings"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/cql/systables"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Rights are what a role could see when a statement began. A CQL page is read when it is requested, and needs none. An
// SQL query computes rows ahead and keeps them between pages, so it may go on only while its Rights are unchanged.
type Rights struct {
	plan     *plan.Plan
	role     string // "": there is nothing to check
	identity schema.RoleIdentity
	login    bool // the role could log in
	access   *schema.Access
	masks    string
}

// Enforced reports whether the role's permissions count: it has logged in, and the node has an authorizer.
func (r Rights) Enforced() bool { return r.role != "" }

// SeesMasks reports whether the role sees a table through masks.
func (r Rights) SeesMasks(t *schema.Table) bool { return r.Enforced() && seesMasks(r.access, t) }

// MayModify reports whether the role may update the rows of a table.
func (r Rights) MayModify(t *schema.Table) bool {
	return !r.Enforced() || r.access != nil && r.access.May(schema.MayUpdate, schema.TableResource(t.Keyspace, t.Name))
}

// seesMasks is true for a table with masks, unless the role exists and has UNMASK.
func seesMasks(role *schema.Access, t *schema.Table) bool {
	return t.Masked() && (role == nil || !role.May(schema.MayUnmask, schema.TableResource(t.Keyspace, baseOf(t).Name)))
}

// RightsOf returns a role's current rights for a plan that it may run.
func (x *Executor) RightsOf(role string, p *plan.Plan) Rights {
	if role == "" || !x.authorizes {
		return Rights{}
	}
	catalog := x.Catalog()
	rights := Rights{plan: p, role: role}
	if r, ok := catalog.Roles.Role(role); ok {
		rights.identity, rights.login, rights.access = r.Identity(), r.Login, catalog.Roles.Access(role)
		rights.masks = masksFor(rights.access, p.Tables)
	}
	return rights
}

// CheckRights returns an error if the role may no longer run the plan, or would now see other masks.
func (x *Executor) CheckRights(r Rights) error {
	if r.role == "" {
		return nil
	}
	catalog := x.Catalog()
	role, ok := catalog.Roles.Role(r.role)
	if !ok || !role.Is(r.identity) {
		return noLogin(r.role)
	}
	if r.login && !role.Login {
		return refused("%s is not permitted to log in any more", r.role)
	}
	if err := x.Allow(r.role, r.plan); err != nil {
		return err
	}
	if masksFor(catalog.Roles.Access(r.role), currentTables(catalog, r.plan.Tables)) != r.masks {
		return refused("The masks that apply to %s have changed since this query began; run the query again", r.role)
	}
	return nil
}

// currentTables returns the catalog's version of each table, and for a materialized view that of its base table.
func currentTables(catalog *schema.Catalog, tables []*schema.Table) []*schema.Table {
	current := make([]*schema.Table, len(tables))
	for i, t := range tables {
		current[i] = baseOf(t)
		if now, ok := catalog.Table(current[i].Keyspace, current[i].Name); ok {
			current[i] = now
		}
	}
	return current
}

func baseOf(t *schema.Table) *schema.Table {
	if t.Base != nil {
		return t.Base
	}
	return t
}

// masksFor describes the masks through which a role sees tables. Descriptions are equal if the masks are.
func masksFor(role *schema.Access, tables []*schema.Table) string {
	var text []byte
	for _, t := range tables {
		t = baseOf(t)
		if !seesMasks(role, t) {
			continue
		}
		for _, c := range t.Columns {
			if c.Mask != nil {
				text = fmt.Appendf(text, "%q %q %q %q\n", t.Keyspace, t.Name, c.Name, *c.Mask)
			}
		}
	}
	return string(text)
}

// sourceOf returns the source of a system table's rows. Without SELECT on a table of system_traces, a role sees only its
// own traces there. Only superusers see the errors of background jobs, and only a table's readers its top partitions.
// Only superusers see the statements of other roles.
func (r *request) sourceOf(t *schema.Table) (systables.Source, error) {
	jobs := t.Keyspace == "system_views" && t.Name == "jobs"
	keys := t.Keyspace == "system" && t.Name == "top_partitions"
	statements := t.Keyspace == "system_views" && t.Name == "statements"
	if t.Keyspace != "system_traces" && !jobs && !keys && !statements {
		return r.x.node, nil
	}
	me, err := r.asker()
	if err != nil {
		return nil, err
	}
	if statements {
		if me.superuser() {
			return systables.StatementsOf(r.x.node, ""), nil
		}
		return systables.StatementsOf(r.x.node, me.Name), nil
	}
	if keys {
		return systables.WithKeysOf(r.x.node, func(of *schema.Table) bool {
			resource := schema.TableResource(of.Keyspace, of.Name)
			return me.may(schema.MaySelect, resource) && (!of.Masked() || me.may(schema.MayUnmask, resource))
		}), nil
	}
	if jobs && !me.superuser() {
		return systables.WithoutJobErrors(r.x.node), nil
	}
	if jobs || me.may(schema.MaySelect, schema.TableResource(t.Keyspace, t.Name)) {
		return r.x.node, nil
	}
	return systables.TracesOf(r.x.node, me.Name), nil
}

// refuseInternal explains a refusal on an internal keyspace, whose permissions are not inherited. It returns nil for
// any other resource.
func refuseInternal(role string, p schema.Permissions, on schema.Resource) error {
	switch on.Keyspace() {
	case schema.AnswersKeyspace:
		return refused("Only superusers may use the keyspace %s, which stores the responses to other roles' requests",
			schema.AnswersKeyspace)
	case schema.ImportKeyspace:
		return refused("User %s has no %s permission on %s, and permissions on all keyspaces "+
			"don't cover it. Import as a superuser, or have one create the keyspace and run GRANT ALL ON KEYSPACE %s",
			role, strings.Join(p.Names(), ", "), on, schema.ImportKeyspace)
	}
	return nil
}

// Masks returns the expressions through which a role sees the masked columns of a plain SELECT, by their names.
func (x *Executor) Masks(role string, p *plan.Plan) (masks map[string]*plan.Expr, err error) {
	if p.Masked == nil {
		return nil, nil
	}
	me, err := (&request{x: x, params: &Params{Identity: role}}).asker()
	if err != nil || me.may(schema.MayUnmask, p.Masked.On) {
		return nil, err
	}
	masks = map[string]*plan.Expr{}
	for i, name := range p.Masked.Select.Names {
		if c, ok := p.Masked.Select.Table.Column(name); ok && c.Mask != nil {
			masks[name] = p.Masked.Select.Exprs[i]
		}
	}
	return masks, nil
}
