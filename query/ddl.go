package query

import (
	"cmp"
	"context"

	"github.com/nodedb/nodedb/coordinator/locks"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/sql/ddl"
	"github.com/nodedb/nodedb/query/transaction/draft"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// ddlEngine runs the steps of one statement. The audit log gets the statement, and of its steps only each GRANT and
// REVOKE: the statement doesn't say which permissions and tables it stands for.
type ddlEngine struct {
	engine  *Engine
	session *Session
	meter   *budget.Meter
	owner   *locks.Owner // nil: the node has no locks
}

func (e *Engine) runDDL(ctx context.Context, s *Session, body *ddl.Statement, p *Params) (*Result, error) {
	m := e.meter(ctx)
	defer m.Reset()
	owner := s.Locks
	if owner == nil {
		if owner = e.NewOwner(0); owner != nil {
			defer owner.Close()
		}
	}
	return body.Run(ctx, ddlEngine{e, s, m, owner}, p)
}

func (d ddlEngine) TakeLocks(ctx context.Context, l ddl.Locks) error {
	for _, t := range l.Renumbered {
		if err := lockTable(ctx, d.session, t, locks.Sole, locks.Wait); err != nil {
			return err
		}
	}
	for i := 0; d.engine.draft != nil && i < len(l.Changes); i++ {
		if err := d.engine.draft.LockFor(ctx, l.Changes[i]); err != nil {
			return exec.WireError(err)
		}
	}
	if err := lockObjects(ctx, d.owner, l.Changed, locks.Sole, lockTimeout(d.session)); err != nil {
		return err
	}
	return lockObjects(ctx, d.owner, l.Used, locks.AccessShare, lockTimeout(d.session))
}

func (d ddlEngine) LocksTaken() (count int64) {
	if d.owner != nil {
		count = d.owner.Mark()
	}
	if d.engine.draft != nil {
		count += int64(d.engine.draft.LocksTaken())
	}
	return count
}

func (d ddlEngine) Expect(step, next *schema.Change) error {
	if d.engine.draft != nil {
		return d.engine.draft.Expect(step)
	}
	if next != nil && d.engine.drafts.ClusterHas(schema.ExpectVersion) {
		next.SQL().Expects = append(next.SQL().Expects, step.Append(nil))
	}
	return nil
}

func (d ddlEngine) Schema() *plan.Schema { return d.engine.schemaIn(d.meter, d.session.Settings) }

func (d ddlEngine) NodesByDatacenter() map[string]int { return d.engine.exec.NodesByDatacenter() }

func (d ddlEngine) RequireAwaited(t *schema.Table) error { return d.engine.exec.RequireAwaited(t) }

func (d ddlEngine) Allow(p *plan.Plan) error { return d.engine.allow(d.session, p) }

func (d ddlEngine) Fence(ctx context.Context, t *schema.Table) error {
	return d.engine.exec.Fence(ctx, t)
}

func (d ddlEngine) Timestamp() int64 { return d.engine.exec.Cluster().Timestamp() }

func (d ddlEngine) HasTransactions() bool { return d.engine.exec.HasTransactions() }

func (d ddlEngine) HasCheckNames() bool { return d.engine.exec.HasCheckNames() }

func (d ddlEngine) HasCompanions() bool { return d.engine.exec.HasCompanions() }

func (d ddlEngine) HasConstraints() bool { return d.engine.exec.HasConstraints() }

func (d ddlEngine) Sequences() *exec.Executor { return d.engine.exec }

func (d ddlEngine) CreateTemporary(ctx context.Context, create *plan.Plan) error {
	if err := d.Allow(create); err != nil {
		return err
	}
	_, err := d.engine.base.exec.Run(ctx, create, &Params{Identity: d.session.Identity, Timestamp: NoTimestamp})
	return err
}

func (d ddlEngine) OnRollback(undo func()) {
	if t := cmp.Or(d.session.defining, d.session.beside); t != nil {
		t.undo = append(t.undo, undo)
	}
}

func (d ddlEngine) Draft() ddl.Draft {
	if d.session.defining == nil {
		return nil
	}
	return d
}

func (d ddlEngine) Lock(ctx context.Context, t *schema.Table) error {
	if err := d.session.defining.draft.Lock(ctx, draft.ToAlter, t.Keyspace, t.Name); err != nil {
		return exec.WireError(err)
	}
	return nil
}

func (d ddlEngine) BuildReferences(ctx context.Context, p *Params, l *schema.Link, verify bool) error {
	l = d.engine.exec.Catalog().Link(l.References) // its tables may have been locked since
	view, err := d.engine.viewOfStep(ctx, d.session, l.Child, p)
	if err != nil {
		return err
	}
	p.Identity = d.session.Identity
	return d.engine.exec.Within(view).BuildReferences(ctx, p, l, verify)
}

func (d ddlEngine) CheckReferences(ctx context.Context, p *Params, l *schema.Link) error {
	view, err := d.engine.viewOfStep(ctx, d.session, l.Child, p)
	if err != nil {
		return err
	}
	return d.engine.exec.Within(view).CheckReferences(ctx, p, l)
}

func (d ddlEngine) DropAtCommit(t *schema.Table) {
	d.session.defining.shortLived = append(d.session.defining.shortLived, t.ID)
}

func (d ddlEngine) Run(ctx context.Context, p *plan.Plan, params *Params) (*Result, error) {
	res, err := d.engine.runAllowed(ctx, d.session, p, params)
	if (p.Kind == "GRANT" || p.Kind == "REVOKE") && d.engine.audited(d.session) {
		d.engine.audit.Ran(d.session, err, p)
	}
	return res, err
}
