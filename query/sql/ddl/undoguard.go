package ddl

import (
	"context"
	"errors"

	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// undoGuard keeps a failed script from undoing what another statement relies on. Without a draft, others see a new
// column or NOT NULL while the script still works on the rows. So:
//
//  1. A statement that finds its column or NOT NULL already there alters the table anyway.
//  2. A script undoes its steps only if no other statement has altered the table since the script was built.
//
// The metadata log tests the table's epoch with each step. A lock would not do: a node that is cut off loses its locks,
// and undoes its steps when it returns.
type undoGuard struct {
	table  *schema.Table // as the script's last step left it; nil: the undo is not guarded
	shared bool          // another statement has altered the table
}

// watch guards the steps that alter a table. It is called while the script is built.
func (g *undoGuard) watch(s *script, t *schema.Table) {
	if s.engine.Draft() == nil && !s.engine.WaitsForCommit() {
		g.table, _ = s.locks.catalogAtStart.Table(t.Keyspace, t.Name)
	}
}

// run runs a step, whether or not another statement has altered the table.
func (g *undoGuard) run(s *script, p *plan.Plan) error {
	err := g.runIfUnaltered(s.ctx, s, p)
	if refusal, ok := errors.AsType[*wire.Error](err); ok && refusal.Code == wire.CodeInvalid && g.table != nil {
		if err = s.runPlan(s.ctx, p); err == nil { // so only the epoch was wrong
			g.table, g.shared = nil, true
		}
	}
	return err
}

// undo runs the plan that undoes a step.
func (g *undoGuard) undo(ctx context.Context, s *script, p *plan.Plan) error {
	if g.shared {
		return errors.New("another statement has altered the table meanwhile")
	}
	return g.runIfUnaltered(ctx, s, p)
}

func (g *undoGuard) runIfUnaltered(ctx context.Context, s *script, p *plan.Plan) error {
	t := g.table
	planned, isChange := p.Body.(*plan.Change)
	if t == nil || !isChange || planned.Op != schema.AlterTable || planned.Name != t.Name {
		g.table = nil // such a step can alter the table several times, as the build of an index does
		return s.runPlan(ctx, p)
	}
	guarded, change := *p, *planned
	change.More.SQL, guarded.Body = new(*change.SQL()), &change
	expect := &schema.Change{Op: schema.ChangeDraft, Keyspace: t.Keyspace, Name: t.Name}
	expect.More.Draft = &schema.DraftChange{Step: schema.ExpectTable, Epoch: t.Epoch}
	if err := s.engine.Expect(expect, &change.Change); err != nil {
		return err
	}
	var altered *schema.Table
	ctx = exec.OnDecision(ctx, func(after *schema.Catalog) { altered, _ = after.Table(t.Keyspace, t.Name) })
	err := s.runPlan(ctx, &guarded)
	if err == nil || altered != nil {
		g.table = altered
	}
	if altered != nil && altered.Transactional() != t.Transactional() {
		g.table = nil // the nodes alter the table again as they switch it
	}
	return err
}

// mayBeUndone reports whether the column or its NOT NULL may be a step of a script without a draft, which has yet to
// finish or has crashed.
func (ch columnChange) mayBeUndone() bool {
	return ch.column.Kind >= schema.Static && !ch.script.canRebuild(ch.table)
}

// touching is the plan of an edit that other scripts' guards notice, even if it changes nothing.
func (ch columnChange) touching(edit schema.ColumnEdit) *plan.Plan {
	p := editPlan(ch.table, ch.column, edit)
	p.Body.(*plan.Change).SQL().Touch = ch.mayBeUndone()
	return p
}
