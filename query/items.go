package query

import "github.com/nodedb/nodedb/query/cql/plan"

// This file is what DynamoDB's API (query/server/dynamodb) needs of the engine beside statements. A request is described
// by a plan that has only a Kind, an empty Body, Tables and Needs.

// AllowItems checks that a session's login is valid, and that its role has the permissions that a request needs.
func (e *Engine) AllowItems(s *Session, p *plan.Plan) error { return e.allow(s, p) }

// AuditItems records how a request ended.
func (e *Engine) AuditItems(s *Session, p *plan.Plan, err error) {
	if e.audited(s) {
		e.audit.Ran(s, err, p)
	}
}
