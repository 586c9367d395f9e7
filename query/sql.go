package query

import (
	"context"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/ddl"
	"github.com/nodedb/nodedb/query/sql/distributed"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// SQL runs what is beyond CQL; nil: nothing does.
func (e *Engine) SQL() *distributed.Runner { return e.sql }

func (e *Engine) runSQL(ctx context.Context, s *Session, planned *plan.Plan, body *sql.Statement, p *Params) (res *Result, err error) {
	if body.Copy != nil && body.Copy.Insert != nil {
		return e.copyIn(ctx, s, planned, p)
	}
	if body.Into != nil {
		return e.runDDL(ctx, s, ddl.TableAs(body.Into, planned.Session), p)
	}
	res, err = e.runOrRerun(ctx, planned, p)
	return res, e.explainFailedRead(planned, err)
}

func (e *Engine) runDDL(ctx context.Context, s *Session, body *ddl.Statement, p *Params) (*Result, error) {
	m := e.meter(ctx)
	defer m.Reset()
	return s.RunDDL(ctx, e.ForSessions(), m, body, p)
}

// PlanSQL plans a statement for the PostgreSQL protocol, whose connections keep their own plans. The session's language
// decides which engine answers a SELECT. The bind parameters $1, $2 are named p1, p2.
func (e *Engine) PlanSQL(ctx context.Context, s *Session, text string, hints []*types.Type) (*plan.Plan, error) {
	e = e.In(s.Transaction)
	p, err := e.planSQL(ctx, s.Settings, s.Language, text, s.Keyspace, hints)
	if err != nil && e.audited(s) {
		e.audit.Ran(s, err)
	}
	return p, err
}

func (e *Engine) planSQL(
	ctx context.Context, in *settings.Session, language Language, text, keyspace string, hints []*types.Type,
) (*plan.Plan, error) {
	st := e.statement(e.meter(ctx), in, dialect.Client{Interface: dialect.InterfaceOf(in), Language: language}, text, keyspace)
	defer st.Memory.Reset()
	st.Hints = hints
	task := planningTask(ctx, len(text) >= longText)
	defer task.End()
	return withFingerprint(st.Plan())
}

// Renew gives a plan of PlanSQL as it is under the newest schema.
func (e *Engine) Renew(ctx context.Context, p *plan.Plan) (*plan.Plan, error) {
	if p.Valid(e.exec.Schema()) {
		return p, nil
	}
	body, ok := p.Body.(*sql.Statement)
	if !ok {
		renewed, err := withFingerprint(e.planAlone(ctx, p.Settings, LanguageAuto, p.Text, p.Session))
		if err == nil {
			renewed.Rules = p.Rules
		}
		return renewed, err
	}
	if body.AllWrites != nil && len(p.Markers) > 0 { // its values may be bound already, and CQL's plan would have other types
		if renewed, err := e.PlanOnlySQL(ctx, p.Settings, p.Text, p.Session, body.Hints); err == nil {
			return renewed, nil
		}
	}
	return e.planSQL(ctx, p.Settings, LanguageSQL, p.Text, p.Session, body.Hints)
}

// PlanOnlySQL plans a query or a write as SQL, also where PlanSQL chooses CQL.
func (e *Engine) PlanOnlySQL(
	ctx context.Context, in *settings.Session, text, keyspace string, hints []*types.Type,
) (*plan.Plan, error) {
	st := e.statement(e.meter(ctx), in, dialect.Client{}, text, keyspace)
	defer st.Memory.Reset()
	st.Hints = hints
	return withFingerprint(st.PlanAsSQL())
}

// personalize plans a statement again for its user if it asks who that is. Outside the PostgreSQL port, statements are
// planned without a session, and all clients share the prepared ones.
func (e *Engine) personalize(ctx context.Context, s *Session, p *plan.Plan) (*plan.Plan, error) {
	body, ok := p.Body.(*sql.Statement)
	if !ok || !body.Personal || p.Settings != nil || s.Identity == "" {
		return p, nil
	}
	in := &settings.Session{User: s.Identity, Database: settings.DefaultDatabase}
	own, err := e.planSQL(ctx, in, LanguageSQL, p.Text, p.Session, body.Hints)
	if err == nil && own.Catalog != p.Catalog && !plan.BindsAlike(p.Markers, own.Markers) {
		return nil, wire.ErrRetyped
	}
	if err == nil {
		sql.InheritWarnings(own, p)
	}
	return own, err
}

// Run runs a plan of PlanSQL.
func (e *Engine) Run(ctx context.Context, s *Session, planned *plan.Plan, p *Params) (*Result, error) {
	now := dialect.Client{Interface: dialect.InterfaceOf(s.Settings), Language: s.Language} // not as at PREPARE
	p.SQLValues, p.CountRows = true, now.Rules(s.Settings).Has(dialect.SQLWrites)
	res, err := e.In(s.Transaction).run(ctx, s, planned, p)
	if err == nil && len(res.Columns) > 0 { // results without columns may be shared
		res.Columns = sql.ShownColumns(planned, res.Columns)
	}
	return res, err
}

// Abandon frees what this node keeps for the later pages of a result. Only SQL keeps anything.
func (e *Engine) Abandon(pageState []byte) {
	if e.states.isSealed(pageState) {
		pageState, _ = e.states.open(pageState)
	}
	if e.sql != nil && len(pageState) > 0 {
		e.sql.Abandon(pageState)
	}
}

// keepViews runs before a schema change. It rewrites the SQL views in which a name would get another meaning, and
// returns the warnings about views. The rewritten views mean the same, so this requires no permission, and it does no
// harm if the change then fails.
func (e *Engine) keepViews(ctx context.Context, change *schema.Change, p *Params) (warnings []string, err error) {
	s := e.exec.Schema()
	if err := sql.CheckFieldRename(change, s); err != nil {
		return nil, err
	}
	pins, err := sql.PinViewsBefore(change, s)
	if err != nil {
		return nil, err
	}
	for _, pin := range pins.Changes {
		rewrite := &plan.Plan{Body: &plan.Change{Change: pin}, Kind: "CREATE VIEW"}
		if _, err := e.exec.Run(ctx, rewrite, &Params{Level: p.Level, Timestamp: p.Timestamp}); err != nil {
			return nil, err
		}
	}
	return pins.Warnings, nil
}
