package query

import (
	"context"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file is what the protocols that send points (query/server/ingest) need of the engine beside statements.

// Executor returns the engine's executor, for its catalog, clock and guardrails. It checks no permissions.
func (e *Engine) Executor() *exec.Executor { return e.exec }

// pointsPlan stands for a write of points where permissions are checked and where it is audited.
func pointsPlan(tables ...*schema.Table) *plan.Plan {
	p := &plan.Plan{Kind: "WRITE POINTS", Body: &plan.Write{}, Tables: tables}
	for _, t := range tables {
		p.Needs = append(p.Needs, plan.Need{May: schema.MayModify, On: schema.TableResource(t.Keyspace, t.Name)})
	}
	return p
}

// AllowPoints checks that a session may write to a table, or may create it if it does not exist. Without a table's
// name, any table of the keyspace suffices. It audits nothing: see AuditRefusedPoints. WritePoints checks again.
func (e *Engine) AllowPoints(s *Session, keyspace, table string) error {
	p := pointsPlan(&schema.Table{Keyspace: keyspace, Name: table})
	may := func(what schema.Permissions, on schema.Resource) error {
		p.Needs[0] = plan.Need{May: what, On: on}
		return e.allow(s, p)
	}
	on := schema.TableResource(keyspace, table)
	if table == "" {
		on = schema.TablesResource(keyspace)
	}
	refused := may(schema.MayModify, on)
	if refused == nil {
		return nil
	}
	k, exists := e.exec.Catalog().Keyspace(keyspace)
	if (!exists || k.Tables.Get(table) == nil) && may(schema.MayCreate, schema.TablesResource(keyspace)) == nil {
		return nil // the creator of a table may write to it
	}
	if exists && table == "" {
		for t := range k.Tables.All() {
			if may(schema.MayModify, schema.TableResource(keyspace, t.Name)) == nil {
				return nil
			}
		}
	}
	return refused
}

// AuditRefusedPoints records one event for the tables to which a request was not permitted to write.
func (e *Engine) AuditRefusedPoints(s *Session, keyspace string, names []string, refused error) {
	if !e.audited(s) {
		return
	}
	tables := make([]*schema.Table, len(names))
	for i, name := range names {
		tables[i] = &schema.Table{Keyspace: keyspace, Name: name}
	}
	e.audit.Ran(s, refused, pointsPlan(tables...))
}

// WritePoints writes batches of points to series tables, if the session may.
func (e *Engine) WritePoints(ctx context.Context, s *Session, level consistency.Level, points []coordinator.Points) error {
	tables := make([]*schema.Table, len(points))
	for i := range points {
		tables[i] = points[i].Table
	}
	p := pointsPlan(tables...)
	err := e.allow(s, p)
	if err == nil {
		err = e.writePoints(ctx, s, level, points)
	}
	e.AuditPlan(s, p, err)
	return err
}

// writePoints counts a message of points under its first table.
func (e *Engine) writePoints(ctx context.Context, s *Session, level consistency.Level, points []coordinator.Points) (err error) {
	if len(points) > 0 {
		var w Watched
		ctx, w = e.Watch(ctx, s, "WRITE POINTS", points[0].Table)
		defer func() { err = w.End(err) }()
	}
	return e.exec.WritePoints(e.WithLevelTimeout(ctx, s), level, points)
}
