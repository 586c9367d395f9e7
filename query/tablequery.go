package query

import (
	"context"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// TableQuery is a query of one table in a language that the engine doesn't plan: PromQL.
type TableQuery struct {
	Kind            string // for the audit log
	Keyspace, Table string
	Level           consistency.Level
}

// TableReader reads the table of a TableQuery, which the role may see in the clear.
type TableReader struct {
	Table *schema.Table // nil: it doesn't exist

	engine  *Engine
	session *Session
	query   TableQuery
}

// ReadTable checks that a session may run a query, calls run, and tells the audit log how it ended. The rows that run
// reads are not masked, so a table with masks requires UNMASK as well as SELECT.
func (e *Engine) ReadTable(s *Session, q TableQuery, run func(*TableReader) error) error {
	on := schema.TableResource(q.Keyspace, q.Table)
	p := &plan.Plan{
		Kind: q.Kind, Body: &plan.Select{}, Needs: []plan.Need{{May: schema.MaySelect, On: on}},
		Tables: []*schema.Table{{Keyspace: q.Keyspace, Name: q.Table}},
	}
	r := &TableReader{engine: e, session: s, query: q}
	if t, ok := e.exec.Catalog().Table(q.Keyspace, q.Table); ok {
		if r.Table = t; t.Masked() {
			p.Needs = append(p.Needs, plan.Need{May: schema.MayUnmask, On: on})
		}
	}
	err := e.allow(s, p)
	if err == nil {
		err = run(r)
	}
	e.AuditPlan(s, p, err)
	return err
}

// Watch lists the query under a text while run runs, so that operators can cancel it, and counts it.
func (r *TableReader) Watch(ctx context.Context, text string, run func(context.Context) error) (err error) {
	limit := timeLimit{ofLevel: r.engine.levelTimeout(r.session), level: r.query.Level}
	ctx, w := r.engine.watchText(ctx, r.session, r.query.Keyspace, text)
	defer func() { err = w.End(err) }()
	return limit.run(ctx, run)
}

// Pages reads what spec asks for in the whole table: see exec.Executor.ReadPages.
func (r *TableReader) Pages(ctx context.Context, spec storeapi.ReadSpec, visit func(page []byte) (*row.Position, error)) error {
	return r.engine.exec.ReadPages(ctx, r.query.Level, r.Table, spec, visit)
}
