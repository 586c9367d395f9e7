package exec

import (
	"context"
	"strings"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Passwords makes hashes of them; *auth.Checker does.
type Passwords interface {
	Hash(ctx context.Context, password string) (string, error)
}

// Allow says whether a role may run a plan: a few looks into a map, and nothing is allocated. Roles are those of the newest catalog, so what is granted or revoked counts for the next request.
func (x *Executor) Allow(role string, p *plan.Plan) error {
	if len(p.Needs) == 0 && role != "" {
		return nil
	}
	catalog := x.Catalog()
	me := catalog.Roles.Access(role)
	if me == nil {
		return noLogin(role)
	}
	for i := range p.Needs {
		switch n := &p.Needs[i]; {
		case meets(catalog.Roles, me, n):
		case n.As != "":
			return refused("The owner %s has no %s permission on %s", n.As, n.May.Names()[0], n.On.NameIn(catalog))
		default:
			return refusal(catalog, me, n.May, n.On)
		}
	}
	return nil
}

func meets(roles *schema.Roles, me *schema.Access, n *plan.Need) bool {
	if n.Or != nil && meets(roles, me, n.Or) {
		return true
	}
	if n.As == "" {
		return me.May(n.May, n.On)
	}
	owner := roles.Access(n.As)
	return owner != nil && owner.Holds(n.May, n.On)
}

// noLogin is what somebody hears who isn't a role, or is none any more.
func noLogin(role string) error {
	if role == "" {
		return wire.Errorf(wire.CodeUnauthorized, "You have not logged in")
	}
	return wire.Errorf(wire.CodeUnauthorized, "The role %s doesn't exist any more", role)
}

func lacks(catalog *schema.Catalog, me *schema.Access, p schema.Permissions, on schema.Resource) error {
	if err := refuseInternal(me.Name, p, on); err != nil {
		return err
	}
	return wire.Errorf(wire.CodeUnauthorized, "User %s has no %s permission on %s or any of its parents",
		me.Name, strings.Join(p.Names(), " or "), on.NameIn(catalog))
}

// asker is who runs a statement on roles.
type asker struct {
	*schema.Access      // nil: this node asks nobody for a name, or the node itself asks
	authorizes     bool // permissions count
}

func (r *request) asker() (asker, error) {
	a := asker{authorizes: r.x.authorizes}
	if r.params.Identity == "" {
		return a, nil
	}
	if a.Access = r.x.Catalog().Roles.Access(r.params.Identity); a.Access == nil {
		return a, noLogin(r.params.Identity)
	}
	return a, nil
}

func (a asker) superuser() bool { return a.Access == nil || a.Superuser }

func (a asker) may(p schema.Permissions, on schema.Resource) bool {
	return a.Access == nil || !a.authorizes || a.May(p, on)
}

// manages refuses who may not do something with a role, or with all.
func (a asker) manages(p schema.Permissions, role string) error {
	if a.may(p, schema.RoleResource(role)) {
		return nil
	}
	return wire.Errorf(wire.CodeUnauthorized, "User %s does not have sufficient privileges to perform the requested operation", a.Name)
}

// selectMasked runs a SELECT of a table with masks as who asks may see it.
func (r *request) selectMasked(clear *plan.Select, m *plan.Masked) (*Result, error) {
	sel, err := r.asSeen(clear, m)
	if err != nil {
		return nil, err
	}
	return r.selectRows(sel)
}

// asSeen returns the plan of such a SELECT for the role that asks.
func (r *request) asSeen(clear *plan.Select, m *plan.Masked) (*plan.Select, error) {
	switch me, err := r.asker(); {
	case err != nil:
		return nil, err
	case me.may(schema.MayUnmask, m.On):
		return clear, nil
	case m.Restricted != nil && !me.may(schema.MaySelectMasked, m.On):
		return nil, wire.Errorf(wire.CodeUnauthorized, "User %s has no UNMASK nor SELECT_MASKED permission on table %s, cannot query masked columns [%s]",
			me.Name, clear.Table.FullName(), strings.Join(m.Restricted, ", "))
	}
	return m.Select, nil
}

// allow checks the needs of a write that depend on its bound values.
func (m *mutator) allow(needs []plan.Need) error {
	for _, n := range needs {
		me, err := m.r.asker()
		if err != nil {
			return err
		}
		if !me.may(n.May, n.On) {
			return lacks(m.r.x.Catalog(), me.Access, n.May, n.On)
		}
	}
	return nil
}
