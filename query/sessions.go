package query

import (
	"context"

	"github.com/nodedb/nodedb/query/constraints"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/query/sqlsession"
	"github.com/nodedb/nodedb/query/transaction/draft"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Drafts returns the keeper of the node's drafts, which the node must run.
func (e *Engine) Drafts() *draft.Keeper { return e.drafts }

// Catalog returns the newest schema, as clients see it.
func (e *Engine) Catalog() *schema.Catalog { return e.exec.Catalog() }

// ConstraintCounts returns what constraints have done since the node started.
func (e *Engine) ConstraintCounts() *constraints.Counts { return e.exec.ConstraintCounts() }

// In returns the engine that plans and runs statements under a transaction's own schema. For nil it returns e.
func (e *Engine) In(t *sqlsession.Transaction) *Engine {
	return t.Engine(e.ForSessions()).(sessionEngine).Engine
}

// ForSessions returns the engine as package sqlsession requires it.
func (e *Engine) ForSessions() sqlsession.Engine { return sessionEngine{e} }

// sessionEngine has the methods that only a transaction may call, because they skip permissions or the audit log.
type sessionEngine struct{ *Engine }

func (e sessionEngine) Under(d *draft.Draft) sqlsession.Engine {
	if d == nil {
		return sessionEngine{e.base}
	}
	return sessionEngine{&Engine{shared: e.shared, exec: e.base.exec.Drafting(d), draft: d}}
}

func (e sessionEngine) Draft() *draft.Draft { return e.draft }

func (e sessionEngine) Schema(m *budget.Meter, in *settings.Session) *plan.Schema {
	return e.schemaIn(m, in)
}

func (e sessionEngine) RunStep(ctx context.Context, s *Session, planned *plan.Plan, p *Params) (*Result, error) {
	return e.runAllowed(ctx, s, planned, p)
}

func (e sessionEngine) RunBody(ctx context.Context, s *Session, planned *plan.Plan, p *Params) (*Result, error) {
	return e.runBody(ctx, s, planned, p)
}
