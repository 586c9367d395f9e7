package query

import (
	"context"

	"nodedb/query/exchange"
	"nodedb/query/plan"
	"nodedb/query/sql"
)

// SQL runs what is beyond CQL; nil: nothing does.
func (e *Engine) SQL() *exchange.Runner { return e.sql }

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
	if _, err = e.Query(ctx, s, body.Steps[1], p); err != nil {
		return nil, err
	}
	return res, nil
}
