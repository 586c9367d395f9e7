package query

import (
	"context"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Typed is a prepared statement whose untyped bind parameters have the types of one request's values.
type Typed struct {
	Markers []ColumnSpec
	// Run is Engine.Execute for the statement.
	Run func(context.Context, *Params) (*Result, error)
}

// HasUntyped reports whether the statement leaves the type of a bind parameter open, as SELECT ? does.
func (p *Prepared) HasUntyped() bool { return p.untyped != nil }

// ifUntyped returns a plan that leaves the type of a bind parameter open, and otherwise nil.
func ifUntyped(p *plan.Plan) *plan.Plan {
	if sql.HasUntyped(p) {
		return p
	}
	return nil
}

// TypeByJSON plans a statement again for the JSON values of its bind parameters. It returns nil if the prepared
// statement fits them. REQUIRES: prepared.HasUntyped().
func (e *Engine) TypeByJSON(ctx context.Context, s *Session, prepared *Prepared, values [][]byte) (*Typed, error) {
	old := prepared.untyped
	planned, err := sql.PlanForJSON(old, values, func(hints []*types.Type) (*plan.Plan, error) {
		return e.PlanOnlySQL(ctx, old.Settings, old.Text, old.Session, hints)
	})
	if err != nil || planned == nil {
		return nil, err
	}
	sql.InheritWarnings(planned, old)
	return &Typed{planned.Markers, func(ctx context.Context, p *Params) (*Result, error) {
		current, err := e.Renew(ctx, planned)
		if err != nil {
			return nil, err
		}
		if !plan.BindsAlike(planned.Markers, current.Markers) {
			return nil, wire.ErrRetyped
		}
		return e.runForClient(ctx, s, current, p)
	}}, nil
}
