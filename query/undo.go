package query

import (
	"context"

	"github.com/nodedb/nodedb/query/changes/undo"
	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// ListChanges returns the last changes of a table that can be undone. That requires SELECT, and masks apply.
func (e *Engine) ListChanges(ctx context.Context, s *Session, keyspace, table, from, to string, most int) (list *undo.RecentChanges, err error) {
	err = e.withHistory(ctx, s, keyspace, table, false, func(t *undo.Table) (err error) {
		list, err = t.List(ctx, from, to, most)
		return err
	})
	return list, err
}

// Undo reverses changes of a table. That requires SELECT, and MODIFY unless it is a dry run.
func (e *Engine) Undo(ctx context.Context, s *Session, keyspace, table string, r *undo.UndoRequest, emit func(*undo.UndoLine) error) error {
	return e.UndoWith(ctx, s, keyspace, table, r, nil, emit)
}

// UndoWith is Undo for a table whose rows must also pass a guard, which may be nil.
func (e *Engine) UndoWith(
	ctx context.Context, s *Session, keyspace, table string, r *undo.UndoRequest, guard undo.Guard, emit func(*undo.UndoLine) error,
) error {
	return e.withHistory(ctx, s, keyspace, table, !r.DryRun, func(t *undo.Table) error {
		t.Guard = guard
		return t.Undo(ctx, r, emit)
	})
}

// withHistory runs f as one entry of the audit log.
func (e *Engine) withHistory(ctx context.Context, s *Session, keyspace, table string, writes bool, f func(*undo.Table) error) (err error) {
	on := schema.TableResource(keyspace, table)
	p := &plan.Plan{
		Kind: "READ CHANGES", Body: &plan.Select{}, Tables: []*schema.Table{{Keyspace: keyspace, Name: table}},
		Needs: []plan.Need{{May: schema.MaySelect, On: on}},
	}
	if writes {
		p.Kind, p.Body, p.Needs = "UNDO", &plan.Write{}, append(p.Needs, plan.Need{May: schema.MayModify, On: on})
	}
	if e.audited(s) {
		defer func() { e.audit.Ran(s, err, p) }()
	}
	cluster, ok := e.exec.Cluster().(logged)
	if !ok {
		return wire.Errorf(wire.CodeServer, "this node has no change logs")
	}
	name := cql.Name{Keyspace: keyspace, Name: table}
	allow := func() (a undo.Access, err error) {
		if err := e.allow(s, p); err != nil {
			return a, err
		}
		if _, exists := e.exec.Catalog().Table(keyspace, table); !exists {
			return a, dberr.With(dberr.UndefinedTable, wire.Errorf(wire.CodeInvalid, "Table %s does not exist", name))
		}
		m := e.meter(ctx)
		defer m.Reset()
		all, err := build.Plan(build.Select(name, nil), e.schemaIn(m, nil), "")
		if err != nil {
			return a, err
		}
		a.Table, a.Checks = all.Tables[0], plan.ChecksOf(all.Tables[0])
		a.Default = e.exec.Default
		a.Masks, err = e.exec.Masks(s.Identity, all)
		return a, err
	}
	read := func(other *schema.Table, f func(*undo.Table) error) error {
		return e.withHistory(ctx, s, other.Keyspace, other.Name, false, f)
	}
	return f(&undo.Table{Executor: e.exec, Changes: cluster.Changes(), Role: s.Identity, Allow: allow, Read: read})
}
