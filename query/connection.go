package query

import (
	"github.com/nodedb/nodedb/query/cql/plan"
)

// This file has what a PostgreSQL connection asks of the engine between its statements.

// CurrentKeyspace returns the first keyspace of a search path that exists. If none does, it returns the first name, so
// that errors report that name.
func (e *Engine) CurrentKeyspace(path []string) string {
	if len(path) == 0 {
		return ""
	}
	names := plan.Schema{Catalog: e.exec.Catalog(), System: e.exec.System()}
	for _, name := range path {
		if _, ok := names.Keyspace(name); ok {
			return name
		}
	}
	return path[0]
}

// IsSuperuser reports whether a role is a superuser. Without logins, the role is "" and may do everything.
func (e *Engine) IsSuperuser(role string) bool {
	access := e.exec.Catalog().Roles.Access(role)
	return role == "" || access != nil && access.Superuser
}

// AllowPlan checks that a session may run a plan, without running it.
func (e *Engine) AllowPlan(s *Session, p *plan.Plan) error {
	err := e.In(s.Transaction).allow(s, p)
	if err != nil && e.audited(s) {
		e.audit.Ran(s, err, p)
	}
	return err
}
