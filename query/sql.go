package query

import (
	"context"
	"slices"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/distributed"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/types"
)

// SQL runs what is beyond CQL; nil: nothing does.
func (e *Engine) SQL() *distributed.Runner { return e.sql }

// plan plans a statement as CQL, and only what that refuses as SQL.
func (e *Engine) plan(text, keyspace string) (*plan.Plan, error) {
	p, err := e.planCQL(text, keyspace)
	if err != nil && e.sql != nil {
		return sql.Instead(err, text, e.exec.Schema(), keyspace)
	}
	return p, err
}

func (e *Engine) runSQL(ctx context.Context, s *Session, planned *plan.Plan, body *sql.Statement, p *Params) (res *Result, err error) {
	if body.Steps == nil {
		return e.sql.Run(ctx, planned, p)
	}
	p.Keyspace = planned.Session
	if res, err = e.Query(ctx, s, body.Steps[0], p); err != nil {
		return nil, err
	}
	p.Effects.Note(nil)
	if _, err = e.Query(ctx, s, body.Steps[1], p); err != nil {
		return nil, err
	}
	return res, nil
}

// PlanSQL plans for a door whose queries are all SQL, and that keeps its plans itself. Other statements are CQL's. The markers $1, $2 are named p1, p2.
func (e *Engine) PlanSQL(s *Session, text string, hints []*types.Type) (*plan.Plan, error) {
	p, err := e.planSQL(text, s.Keyspace, hints)
	if err != nil && e.audited(s) {
		e.audit.Ran(s, err)
	}
	return p, err
}

func (e *Engine) planSQL(text, keyspace string, hints []*types.Type) (*plan.Plan, error) {
	parsed, bad := syntax.Parse(text)
	switch {
	case bad == nil:
		return sql.Prepare(text, parsed, e.exec.Schema(), keyspace, hints)
	case bad.Evident || slices.Contains(syntax.Words(text, 1), "select"):
		return nil, wire.Errorf(wire.CodeSyntax, "%v", bad)
	}
	return e.planCQL(syntax.NameMarkers(text), keyspace)
}

// Renew gives a plan of PlanSQL as it is under the newest schema.
func (e *Engine) Renew(p *plan.Plan) (*plan.Plan, error) {
	if p.Valid(e.exec.Schema()) {
		return p, nil
	}
	if body, ok := p.Body.(*sql.Statement); ok {
		return e.planSQL(p.Text, p.Session, body.Hints)
	}
	return e.plan(p.Text, p.Session)
}

// Run runs a plan of PlanSQL.
func (e *Engine) Run(ctx context.Context, s *Session, planned *plan.Plan, p *Params) (*Result, error) {
	return e.run(ctx, s, planned, p)
}
