package query

import (
	"context"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/vnodes/base/budget"
)

// textCopies is how often a statement's text is charged: for itself, and for the values of its literals.
const textCopies = 2

// Memory returns the pool of the node's requests; nil: they have no limit.
func (e *Engine) Memory() *budget.Pool { return e.exec.Memory() }

// meter returns a meter for planning, which ends with ctx. The caller must reset it when it no longer needs the plans.
func (e *Engine) meter(ctx context.Context) *budget.Meter {
	m := budget.NewMeter(ctx, e.Memory())
	m.Watch(ctx)
	return m
}

// schemaIn returns the newest schema with a session's settings, for planning that is charged to m.
func (e *Engine) schemaIn(m *budget.Meter, in *settings.Session) *plan.Schema {
	s := e.exec.Schema()
	s.Memory, s.Settings = m, in
	return s
}

// metered charges for a text, has build plan it, and notes in the plan what that cost.
func metered(m *budget.Meter, text string, build func() (*plan.Plan, error)) (*plan.Plan, error) {
	before := m.Used()
	if err := m.Charge(textCopies * len(text)); err != nil {
		return nil, plan.MemoryError(err)
	}
	p, err := build()
	if m.Err() != nil {
		return nil, plan.MemoryError(m.Err())
	}
	if err != nil {
		return nil, err
	}
	p.Cost = m.Used() - before
	return p, nil
}

// planAlone plans a statement whose plan is not charged afterwards.
func (e *Engine) planAlone(ctx context.Context, in *settings.Session, language Language, text, keyspace string) (*plan.Plan, error) {
	m := e.meter(ctx)
	defer m.Reset()
	return e.planIn(m, in, language, text, keyspace)
}
