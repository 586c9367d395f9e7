package query

import (
	"context"
	"slices"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/planner"
	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/distributed"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/types"
)

// SQL runs what is beyond CQL; nil: nothing does.
func (e *Engine) SQL() *distributed.Runner { return e.sql }

// plan plans a statement as CQL, and only what that refuses as SQL.
func (e *Engine) plan(m *budget.Meter, in *settings.Session, text, keyspace string) (*plan.Plan, error) {
	return metered(m, text, func() (*plan.Plan, error) {
		mark := m.Used()
		p, err := e.planCQL(m, in, text, keyspace)
		if err == nil || e.sql == nil || m.Err() != nil {
			return p, err
		}
		m.ReleaseTo(mark)
		return planner.Fallback(err, text, e.schemaIn(m, in), keyspace)
	})
}

func (e *Engine) runSQL(ctx context.Context, s *Session, planned *plan.Plan, body *sql.Statement, p *Params) (res *Result, err error) {
	if body.Copy != nil && body.Copy.Insert != nil {
		return e.copyIn(ctx, s, planned, p)
	}
	if body.Steps == nil {
		res, err = e.runOrRerun(ctx, planned, p)
		return res, e.explainFailedRead(planned, err)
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

// PlanSQL plans a statement for the PostgreSQL protocol, whose connections keep their own plans. The session's language
// decides which engine answers a SELECT. The bind parameters $1, $2 are named p1, p2.
func (e *Engine) PlanSQL(ctx context.Context, s *Session, text string, hints []*types.Type) (*plan.Plan, error) {
	e = e.In(s.Transaction)
	if s.Language == LanguageAuto && (slices.Contains(syntax.Words(text, 1), "select") || syntax.IsWrite(text)) {
		p, err := e.planAlone(ctx, s.Settings, LanguageAuto, syntax.NameMarkers(text), s.Keyspace)
		if err != nil {
			if e.audited(s) {
				e.audit.Ran(s, err)
			}
			return nil, err
		}
		if _, isSQL := p.Body.(*sql.Statement); !isSQL { // SQL is planned again below, with the hints
			return p, nil
		}
	}
	p, err := e.planSQL(ctx, s.Settings, text, s.Keyspace, hints)
	if err != nil && e.audited(s) {
		e.audit.Ran(s, err)
	}
	return p, err
}

func (e *Engine) planSQL(ctx context.Context, in *settings.Session, text, keyspace string, hints []*types.Type) (*plan.Plan, error) {
	m := e.meter(ctx)
	defer m.Reset()
	return metered(m, text, func() (*plan.Plan, error) {
		return e.planDDL(m, in, true, text, keyspace, func() (*plan.Plan, error) {
			return e.planEither(m, in, text, keyspace, hints)
		})
	})
}

// planEither plans a query as SQL, and any other statement as CQL.
func (e *Engine) planEither(m *budget.Meter, in *settings.Session, text, keyspace string, hints []*types.Type) (*plan.Plan, error) {
	if slices.Contains(syntax.Words(text, 1), "select") {
		return e.planSelect(m, in, text, keyspace, hints)
	}
	if syntax.IsWrite(text) || slices.Contains(syntax.Words(text, 1), "copy") {
		return writePlanner{Engine: e, m: m, in: in, text: text, keyspace: keyspace, hints: hints, preferSQL: true}.plan()
	}
	parsed, bad := syntax.Parse(text)
	switch {
	case bad == nil:
		return sql.Prepare(text, parsed, e.schemaIn(m, in), keyspace, hints)
	case bad.Evident:
		return nil, wire.From(wire.CodeSyntax, bad)
	}
	return e.planCQL(m, in, syntax.NameMarkers(text), keyspace)
}

// Renew gives a plan of PlanSQL as it is under the newest schema.
func (e *Engine) Renew(ctx context.Context, p *plan.Plan) (*plan.Plan, error) {
	if p.Valid(e.exec.Schema()) {
		return p, nil
	}
	body, ok := p.Body.(*sql.Statement)
	if !ok {
		return e.planAlone(ctx, p.Settings, LanguageAuto, p.Text, p.Session)
	}
	if body.Write != nil && len(p.Markers) > 0 { // its values may be bound already, and CQL's plan would have other types
		if renewed, err := e.PlanOnlySQL(ctx, p.Settings, p.Text, p.Session, body.Hints); err == nil {
			return renewed, nil
		}
	}
	return e.planSQL(ctx, p.Settings, p.Text, p.Session, body.Hints)
}

// PlanOnlySQL plans a query or a write as SQL, also where PlanSQL chooses CQL.
func (e *Engine) PlanOnlySQL(
	ctx context.Context, in *settings.Session, text, keyspace string, hints []*types.Type,
) (*plan.Plan, error) {
	m := e.meter(ctx)
	defer m.Reset()
	return metered(m, text, func() (*plan.Plan, error) {
		parsed, bad := syntax.Parse(text)
		if bad != nil {
			return nil, wire.From(wire.CodeSyntax, bad)
		}
		return sql.Prepare(text, parsed, e.schemaIn(m, in), keyspace, hints)
	})
}

// personalize plans a statement again for its user if it asks who that is. Outside the PostgreSQL port, statements are
// planned without a session, and all clients share the prepared ones.
func (e *Engine) personalize(ctx context.Context, s *Session, p *plan.Plan) (*plan.Plan, error) {
	body, ok := p.Body.(*sql.Statement)
	if !ok || !body.Personal || p.Settings != nil || s.Identity == "" {
		return p, nil
	}
	return e.planSQL(ctx, &settings.Session{User: s.Identity, Database: settings.DefaultDatabase}, p.Text, p.Session, body.Hints)
}

// Run runs a plan of PlanSQL.
func (e *Engine) Run(ctx context.Context, s *Session, planned *plan.Plan, p *Params) (*Result, error) {
	p.SQLValues, p.CountRows = true, s.Language == LanguageSQL
	return e.In(s.Transaction).run(ctx, s, planned, p)
}
