package query

import (
	"context"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Typed is a statement whose bind parameters all have types.
type Typed struct {
	Markers []ColumnSpec
	// Run is Engine.Query for the statement. It returns wire.ErrRetyped if a schema change has made the types others.
	Run func(context.Context, *Params) (*Result, error)
}

// JSONValues returns the JSON text of the value for each bind parameter.
type JSONValues func([]ColumnSpec) ([][]byte, error)

// Type plans a statement whose values are JSON, and charges the plan to m. A bind parameter whose type the statement
// leaves open, as SELECT ? does, gets that of its value, unless values is nil.
func (e *Engine) Type(ctx context.Context, m *budget.Meter, s *Session, text string, values JSONValues) (Typed, error) {
	planned, err := e.planForJSON(ctx, m, s, text, values)
	if err != nil {
		return Typed{}, err
	}
	return Typed{planned.Markers, func(ctx context.Context, p *Params) (*Result, error) {
		if planned.Catalog != e.exec.Catalog() {
			m.Reset()
			current, err := e.planForJSON(ctx, m, s, text, values)
			if err != nil {
				return nil, err
			}
			if !plan.BindsAlike(planned.Markers, current.Markers) {
				return nil, wire.ErrRetyped
			}
			planned = current
		}
		return e.runText(ctx, s, planned, p)
	}}, nil
}

func (e *Engine) planForJSON(
	ctx context.Context, m *budget.Meter, s *Session, text string, values JSONValues,
) (*plan.Plan, error) {
	m.Watch(ctx)
	task := planningTask(ctx, len(text) >= longText)
	defer task.End()
	untyped, err := e.planFor(m, s, text, s.Keyspace)
	if err != nil || values == nil || !sql.HasUntyped(untyped) {
		return untyped, err
	}
	texts, err := values(untyped.Markers)
	if err != nil {
		return nil, err
	}
	planned, err := sql.PlanForJSON(untyped, texts, func(hints []*types.Type) (*plan.Plan, error) {
		return e.PlanOnlySQL(ctx, untyped.Settings, untyped.Text, untyped.Session, hints)
	})
	if err != nil || planned == nil {
		return untyped, err
	}
	sql.InheritWarnings(planned, untyped)
	return planned, nil
}
