package query

import (
	"context"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/planner"
	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// Memory returns the pool of the node's requests; nil: they have no limit.
func (e *Engine) Memory() *budget.Pool { return e.exec.Memory() }

// Scheduler returns the scheduler that servers admit their requests to. It may be nil.
func (e *Engine) Scheduler() *sched.Scheduler { return e.scheduler }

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

// statement returns a text for the planner, under the newest schema. Planning it is charged to m.
func (e *Engine) statement(m *budget.Meter, in *settings.Session, from dialect.Client, text, keyspace string) planner.Statement {
	names := *e.exec.SchemaOf(e.exec.Catalog())
	names.Memory, names.Settings = m, in
	return planner.Statement{Schema: names, Text: text, Keyspace: keyspace, Client: from, SQLDisabled: e.sql == nil}
}

// A statement with longText bytes, or a batch with longBatch statements, takes about a slice to plan.
var (
	longText  = sizes.Vary("query.longText", 8<<10, 64)
	longBatch = sizes.Vary("query.longBatch", 64, 2)
)

// planningTask has the planning of a long statement wait for a slice. The caller must end the task.
func planningTask(ctx context.Context, long bool) sched.Task {
	if !long {
		return sched.Task{}
	}
	return sched.Begin(sched.AsBulk(ctx))
}

// planAlone plans a driver's statement whose plan is not charged afterwards.
func (e *Engine) planAlone(ctx context.Context, in *settings.Session, language Language, text, keyspace string) (*plan.Plan, error) {
	st := e.statement(e.meter(ctx), in, dialect.Client{Language: language}, text, keyspace)
	defer st.Memory.Reset()
	return st.Plan()
}
