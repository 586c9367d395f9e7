package sqlsession

import (
	"context"
	"slices"

	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/distributed"
	"github.com/nodedb/nodedb/query/transaction"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// A schema change waits for the writers of its table, but not for the readers. So it can overtake a statement, which
// then fails. This file decides whether such a statement may start again with a new plan.

// AwaitSchemaChanges takes the table locks of a statement that writes or locks rows, as PostgreSQL does when it parses
// one. It reports whether the catalog has changed since Plan.
func (c *Connection) AwaitSchemaChanges(ctx context.Context, p *plan.Plan) (changed bool, err error) {
	body, isSQL := p.Body.(*sql.Statement)
	takesLocks := isSQL && body.Locks || slices.ContainsFunc(WrittenBy(p), (*schema.Table).Transactional)
	if IsDefinition(p) || !takesLocks {
		return false, nil
	}
	if err := c.session.AwaitLocks(ctx, c.engine, p); err != nil {
		return false, interrupted(ctx, err)
	}
	return p.Catalog != c.data.Engine(c.engine).Catalog(), nil
}

// Overtaken reports whether the first Run of a plan has failed beside a schema change, and has left no effects. The
// server may then call Start and Run again.
func (c *Connection) Overtaken(p *plan.Plan, err error) bool {
	if WrittenBy(p) != nil {
		return c.data.overtaken
	}
	return isOvertaken(c.data.Engine(c.engine), p, err)
}

// isOvertaken reports whether a statement has failed beside a schema change, and has no effects outside its buffer.
func isOvertaken(e Engine, p *plan.Plan, err error) bool {
	body, isSQL := p.Body.(*sql.Statement)
	if err == nil || !isSQL || body.Effects || body.Copy != nil || IsDefinition(p) {
		return false
	}
	if written := WrittenBy(p); written != nil {
		refused := transaction.IsConflict(err) || StateOf(err) != "40003" && exec.WireError(err).Code == wire.CodeReadFailure
		if !refused || dberr.Of(err).RowsWritten || slices.ContainsFunc(written, (*schema.Table).MayGetPlainWrites) {
			return false
		}
	}
	shared := e.Executor().Cluster().Catalog()
	rewritten := func(t *schema.Table) bool { return distributed.Rewritten(shared, t) }
	return slices.ContainsFunc(p.Tables, rewritten) || !tablesUnchanged(e, p)
}

// writesAndReadsOthers reports whether a write may read tables that it has not locked.
func (s *step) writesAndReadsOthers() bool { return s.about.Writes != nil && len(s.plan.Tables) > 1 }

// undoOvertaken removes an overtaken statement from the buffer, if that is possible. The statement may have made the
// transaction forget what the client has read of its rows, so the next attempt of an UPDATE or DELETE could lose an update.
func (t *Transaction) undoOvertaken(s *step, v *transaction.Overlay, before int64) bool {
	mayLose := !s.about.LosesUpdates && overwrites(s.plan) && slices.ContainsFunc(s.about.Writes, v.HasSelected)
	return s.about.Writes == nil || s.writesAndReadsOthers() && !mayLose && t.undoStatement(before)
}

// undoStatement discards the writes after a mark, if that is possible.
func (t *Transaction) undoStatement(before int64) bool {
	if t.buffer.Unbuffered() || t.draft != nil && !t.draft.HasOnlyRows() || t.buffer.Forgot(before) != nil {
		return false
	}
	t.buffer.RollBackTo(before)
	return true
}
