package query

import "github.com/nodedb/nodedb/query/cql/plan"

// A protocol whose requests are no statements describes each by a plan that has only a Kind, an empty Body, Tables and Needs.

// CheckPlan checks that a session's login is valid, and that its role has what a plan needs. It audits nothing.
func (e *Engine) CheckPlan(s *Session, p *plan.Plan) error { return e.allow(s, p) }

// AuditPlan records how a request ended.
func (e *Engine) AuditPlan(s *Session, p *plan.Plan, err error) {
	if e.audited(s) {
		e.audit.Ran(s, err, p)
	}
}
