package query

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/nodedb/nodedb/coordinator/locks"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/query/sql/ddl"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/query/transaction/draft"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// planDDL chooses between PostgreSQL's reading of a statement that may be DDL and the one that asCQL plans.
//
//   - In a keyspace made by CREATE SCHEMA, PostgreSQL's reading comes first, over every protocol.
//   - Elsewhere, and for roles, what CQL accepts has CQL's meaning. What it refuses is read as PostgreSQL's DDL if the
//     client speaks SQL: on the PostgreSQL port, or with the language sql.
//   - Which table options a statement has does not matter, but their spelling does. With CQL's, CQL's reading comes
//     first, so that DESCRIBE's output makes the same table everywhere. With PostgreSQL's, that reading comes first
//     wherever it is allowed.
func (e *Engine) planDDL(m *budget.Meter, in *settings.Session, speaksSQL bool, text, keyspace string,
	asCQL func() (*plan.Plan, error)) (*plan.Plan, error) {
	if e.sql == nil || !syntax.IsDDL(text) {
		return asCQL()
	}
	s := e.schemaIn(m, in)
	parsed, bad := syntax.ParseDDL(text)
	asSQL := func() (*plan.Plan, error) {
		if err := m.Charge(ddlBytes * min(len(text), syntax.MaxTokens)); err != nil {
			return nil, plan.MemoryError(err)
		}
		return ddl.Prepare(text, parsed, s, keyspace)
	}
	inSchema := ddl.InSQLSchema(parsed, s, keyspace)
	spelling := ddl.SpellingOf(parsed, speaksSQL)
	sqlFirst := inSchema && spelling != ddl.CQLOptions ||
		speaksSQL && (spelling == ddl.PostgreSQLOptions || ddl.IsFurtherOnPath(parsed, s, keyspace))
	if sqlFirst && bad == nil && parsed.Refusal == nil && parsed.Roles == nil {
		return asSQL()
	}
	p, err := asCQL()
	if err == nil && inSchema && speaksSQL {
		ddl.NoteCQLMeaning(p, s.Catalog)
	}
	switch {
	case !inSchema && !speaksSQL, m.Err() != nil, err == nil && !hasUnknownType(p, s.Catalog):
		return p, err
	case bad == nil:
		return asSQL()
	case err != nil && parsed.Kind != "" && readFurther(m, bad, text):
		return nil, wire.From(wire.CodeSyntax, bad)
	}
	return p, err
}

// ddlBytes is what the tree of a statement is charged for each token that its text may have.
const ddlBytes = 128

// hasUnknownType reports whether a plan adds a column of a type that CQL lacks. Only running it would tell.
func hasUnknownType(p *plan.Plan, catalog *schema.Catalog) bool {
	change, ok := p.Body.(*plan.Change)
	if !ok || change.Op != schema.CreateTable && change.Op != schema.AlterTable {
		return false
	}
	k, ok := catalog.Keyspace(change.Keyspace)
	return ok && slices.ContainsFunc(change.Columns, func(d schema.ColumnDef) bool {
		_, err := k.BoundedType(d.Type)
		return err != nil
	})
}

// readFurther reports whether SQL's parser got further in a text than CQL's, and so knows better what is wrong.
func readFurther(m *budget.Meter, bad *syntax.Error, text string) bool {
	_, err := cql.ParseLimited(text, cql.Limits{Memory: m})
	stopped, ok := errors.AsType[*cql.Error](err)
	return ok && bad.At > stopped.Offset
}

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
