package sqlsession

import (
	"cmp"
	"context"

	"github.com/nodedb/nodedb/coordinator/locks"
	"github.com/nodedb/nodedb/query/constraints"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/sequence"
	"github.com/nodedb/nodedb/query/sql/ddl"
	"github.com/nodedb/nodedb/query/transaction/draft"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// ddlEngine runs the steps of one statement. The audit log gets the statement, and of its steps only each GRANT and
// REVOKE: the statement doesn't say which permissions and tables it stands for.
type ddlEngine struct {
	engine    Engine
	session   *Session
	meter     *budget.Meter
	owner     *locks.Owner
	auditsAll bool // see ddl.Statement.StepsAsClient
}

// RunDDL runs the steps of a statement of PostgreSQL's DDL, and charges their plans to m.
func (s *Session) RunDDL(ctx context.Context, e Engine, m *budget.Meter, body *ddl.Statement, p *exec.Params) (*exec.Result, error) {
	owner := s.Locks
	if owner == nil {
		owner = newOwner(e, 0)
		defer owner.Close()
	}
	if e.Draft() == nil && (s.Locks != nil || body.Concurrently) {
		ctx = constraints.WithBeforeBuild(ctx, locker{e, s, owner}.beforeBuild(ctx, body))
	}
	return body.Run(ctx, ddlEngine{e, s, m, owner, body.StepsAsClient()}, p)
}

func (d ddlEngine) TakeLocks(ctx context.Context, l ddl.Locks) error {
	tables, objects := locker{d.engine, d.session, d.session.Locks}, locker{d.engine, d.session, d.owner}
	for _, t := range l.Renumbered {
		if err := tables.lockTable(ctx, t, locks.Sole, locks.Wait); err != nil {
			return err
		}
	}
	for i := 0; d.engine.Draft() != nil && i < len(l.Changes); i++ {
		if err := d.engine.Draft().LockFor(ctx, l.Changes[i]); err != nil {
			return exec.WireError(err)
		}
	}
	if err := objects.lockObjects(ctx, l.Changed, locks.Sole); err != nil {
		return err
	}
	return objects.lockObjects(ctx, l.Used, locks.AccessShare)
}

func (d ddlEngine) LocksTaken() (count int64) {
	count = d.owner.Mark()
	if d.engine.Draft() != nil {
		count += int64(d.engine.Draft().LocksTaken())
	}
	return count
}

func (d ddlEngine) Expect(step, next *schema.Change) error {
	if d.engine.Draft() != nil {
		return d.engine.Draft().Expect(step)
	}
	if next != nil {
		next.SQL().Expects = append(next.SQL().Expects, step.Append(nil))
	}
	return nil
}

func (d ddlEngine) Schema() *plan.Schema { return d.engine.Schema(d.meter, d.session.Settings) }

func (d ddlEngine) NodesByDatacenter() map[string]int { return d.engine.Executor().NodesByDatacenter() }

func (d ddlEngine) RequireAwaited(t *schema.Table) error {
	return d.engine.Executor().RequireAwaited(t)
}

func (d ddlEngine) Allow(p *plan.Plan) error { return d.engine.CheckPlan(d.session, p) }

func (d ddlEngine) Fence(ctx context.Context, t *schema.Table) error {
	return d.engine.Executor().Fence(ctx, t)
}

func (d ddlEngine) Timestamp() int64 { return d.engine.Executor().Cluster().Timestamp() }

func (d ddlEngine) LastDeletion(ctx context.Context, write *plan.Plan, params *exec.Params) (int64, error) {
	return d.engine.Executor().LastDeletion(ctx, write, params)
}

func (d ddlEngine) Sequences() *sequence.Sequences { return d.engine.Executor().Sequences() }

func (d ddlEngine) CreateTemporary(ctx context.Context, create *plan.Plan) error {
	if err := d.Allow(create); err != nil {
		return err
	}
	_, err := d.engine.Under(nil).Executor().Run(ctx, create, &exec.Params{Identity: d.session.Identity, Timestamp: exec.NoTimestamp})
	return err
}

func (d ddlEngine) OnRollback(undo func()) {
	if t := cmp.Or(d.session.defining, d.session.beside); t != nil {
		t.undo = append(t.undo, undo)
	}
}

func (d ddlEngine) WaitsForCommit() bool { return d.engine.Draft() != nil }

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

// checker returns what works on a table's rows as the transaction sees them.
func (d ddlEngine) checker(ctx context.Context, p *exec.Params, t *schema.Table) (constraints.Checker, error) {
	view, err := d.session.defining.viewOfStep(ctx, d.engine, d.session, t, p)
	p.Identity = d.session.Identity
	return d.engine.Executor().Within(view).Constraints(ctx, p), err
}

func (d ddlEngine) BuildReferences(ctx context.Context, p *exec.Params, l *schema.Link) (left bool, _ error) {
	c, err := d.checker(ctx, p, l.Child)
	if err != nil {
		return false, err
	}
	// Whoever completes the references later reads only committed rows.
	if t := d.session.defining; l.NotValid && !t.buffer.PendingIn(l.Child) && !t.draft.Stages(l.Child) {
		if small, err := c.IsSmall(l.Child); err != nil || !small {
			return err == nil, err
		}
	}
	return false, c.BuildReferences(l)
}

func (d ddlEngine) CheckReferences(ctx context.Context, p *exec.Params, l *schema.Link) error {
	c, err := d.checker(ctx, p, l.Child)
	if err != nil {
		return err
	}
	return c.CheckReferences(l, func() error {
		if err := d.Lock(ctx, l.Parent); err != nil { // a writer locks a parent before its children
			return err
		}
		return d.Lock(ctx, l.Child)
	})
}

func (d ddlEngine) DropAtCommit(t *schema.Table) {
	d.session.defining.shortLived = append(d.session.defining.shortLived, t.ID)
}

func (d ddlEngine) Run(ctx context.Context, p *plan.Plan, params *exec.Params) (*exec.Result, error) {
	res, err := d.engine.RunStep(ctx, d.session, p, params)
	if d.auditsAll || p.Kind == "GRANT" || p.Kind == "REVOKE" {
		d.engine.AuditPlan(d.session, p, err)
	}
	return res, err
}
