package query

import (
	"context"

	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/sql/ddl"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// RunBuilt is Query for a statement that the node has built (package build). It has CQL's meaning in every keyspace
// and language. Permissions, guardrails, the audit log and the statistics apply.
func (e *Engine) RunBuilt(ctx context.Context, s *Session, st cql.Statement, p *Params) (*Result, error) {
	m := e.meter(ctx)
	defer m.Reset()
	planned, err := e.planBuilt(m, s, st)
	if err != nil {
		if e.audited(s) {
			e.audit.Ran(s, err)
		}
		return nil, err
	}
	planned.Text = cql.Format(st) // for operators
	planned.Hash = planned.HashIn(s.Keyspace)
	return e.run(m.Share(ctx), s, planned, p)
}

// ChangeSchema is RunBuilt for a schema change.
func (e *Engine) ChangeSchema(ctx context.Context, s *Session, st cql.Statement) error {
	_, err := e.RunBuilt(ctx, s, st, &Params{Timestamp: NoTimestamp})
	return err
}

// AllowBuilt checks that a session may run a built statement. It neither runs nor audits it.
func (e *Engine) AllowBuilt(ctx context.Context, s *Session, st cql.Statement) error {
	m := e.meter(ctx)
	defer m.Reset()
	planned, err := e.planBuilt(m, s, st)
	if err != nil {
		return err
	}
	return e.allow(s, planned)
}

// CheckDrop is ddl.CheckDrop. A built DROP TABLE has CQL's meaning, and would leave the table's SQL views broken.
func (e *Engine) CheckDrop(ctx context.Context, t *schema.Table) error {
	m := e.meter(ctx)
	defer m.Reset()
	return ddl.CheckDrop(e.schemaIn(m, nil), t)
}

func (e *Engine) planBuilt(m *budget.Meter, s *Session, st cql.Statement) (*plan.Plan, error) {
	if err := s.Login.Check(); err != nil {
		return nil, err
	}
	return build.Plan(st, e.schemaIn(m, nil), s.Keyspace)
}
