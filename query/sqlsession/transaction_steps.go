package sqlsession

import (
	"context"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/ddl"
	"github.com/nodedb/nodedb/query/transaction"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// A schema change in a transaction is made of steps: changes of the catalog, and reads and writes of existing rows. The rows
// of transactional tables go through the transaction's buffer, so a step sees the transaction's writes, and is rolled back.

// runSteps runs a schema change under the transaction's draft.
func (t *Transaction) runSteps(ctx context.Context, e Engine, s *Session, planned *plan.Plan, p *exec.Params) (*exec.Result, error) {
	inner := *s
	inner.Transaction, inner.defining = nil, t
	switch planned.Body.(type) {
	case *ddl.Statement, *sql.Statement:
		return e.RunBody(ctx, &inner, planned, p)
	}
	return t.runStep(ctx, e, &inner, planned, p)
}

// runStep runs one step of the schema change that s.defining is making.
func (t *Transaction) runStep(ctx context.Context, e Engine, s *Session, planned *plan.Plan, p *exec.Params) (*exec.Result, error) {
	writes := WrittenBy(planned)
	if IsDefinition(planned) {
		return t.changeCatalog(ctx, e, s, planned, p)
	}
	if slices.ContainsFunc(writes, func(t *schema.Table) bool { return !t.Transactional() }) {
		if slices.ContainsFunc(planned.Tables, t.buffer.PendingIn) {
			return nil, errRowsUnseen(planned)
		}
		return e.RunBody(ctx, s, planned, p)
	}
	if writes == nil && !slices.ContainsFunc(planned.Tables, t.buffer.PendingIn) {
		return e.RunBody(ctx, s, planned, p)
	}
	// Constraints have to hold for the newest rows, so the step has a snapshot of its own at every isolation level.
	about := transaction.Statement{Level: p.Level, Block: t.Block, LockTimeout: lockTimeout(s)}
	about.Writes, about.Linked = reachOf(planned)
	t.final = true
	return t.runBuffered(ctx, e, step{session: s, plan: planned, about: about}, p)
}

func errRowsUnseen(p *plan.Plan) error {
	return wire.Errorf(wire.CodeInvalid, "cannot run this %s on a table that is not transactional, because it would not see "+
		"the rows that the transaction has written: COMMIT first", p.Kind).WithState("55006")
}

// changeCatalog runs a change of the schema or the roles, and has the buffer follow it.
func (t *Transaction) changeCatalog(
	ctx context.Context, e Engine, s *Session, planned *plan.Plan, p *exec.Params,
) (*exec.Result, error) {
	if err := t.checkMadePlain(e, planned); err != nil {
		return nil, err
	}
	if err := t.storeMissing(ctx, e, s, planned, p); err != nil {
		return nil, err
	}
	before := e.Catalog()
	var res *exec.Result
	var altered []*schema.Table
	err := t.buffer.FollowSchema(func() (_ []*schema.Table, err error) {
		res, err = e.RunBody(ctx, s, planned, p)
		altered = alteredBy(planned, before, e.Catalog())
		return altered, err
	})
	for _, table := range altered {
		for _, x := range table.Indexes.Unique() {
			if _, existed := before.TableByStorage(x.Unique.Claims); err == nil && !existed && t.draft.LacksClaims(x) {
				err = t.buildClaims(ctx, e, s, table, x, p)
			}
		}
	}
	return res, err
}

// checkMadePlain refuses to make a table plain while its rows wait for a Paxos round.
func (t *Transaction) checkMadePlain(e Engine, planned *plan.Plan) error {
	ch, ok := planned.Body.(*plan.Change)
	if !ok || !strings.EqualFold(ch.Options[schema.OptionTransactionalMode], schema.ModeOff) {
		return nil
	}
	if table, exists := e.Catalog().Table(ch.Keyspace, ch.Name); exists && t.buffer.PendingIn(table) {
		return wire.Errorf(wire.CodeInvalid, "cannot turn off the transactional_mode of table %s, because the transaction has "+
			"written to it: COMMIT, and then "+sendAlone, table.FullName()).WithState(sqlstate.ActiveTransaction)
	}
	return nil
}

// storeMissing writes the missing values that a change ends to the transaction's own rows, which the executor does not
// see. The stored rows come first, so that they stay out of the buffer.
func (t *Transaction) storeMissing(ctx context.Context, e Engine, s *Session, planned *plan.Plan, p *exec.Params) error {
	ch, ok := planned.Body.(*plan.Change)
	if !ok {
		return nil
	}
	table, ok := e.Catalog().Table(ch.Keyspace, ch.Name)
	if !ok || !table.Missing().Any() || !table.Missing().EndedBy(&ch.Change) || !t.buffer.PendingIn(table) {
		return nil
	}
	x := e.Executor()
	if stored, ok := x.Cluster().Catalog().TableByStorage(table.Storage); ok {
		if err := x.Constraints(ctx, nil).StoreMissing(t.draft.Holding(stored), x.Cluster().AdmitPast); err != nil {
			return err
		}
	}
	view, err := t.viewOfStep(ctx, e, s, table, p)
	if err != nil {
		return err
	}
	return x.Within(view).Constraints(ctx, p).StoreMissing(table, view.AdmitPast)
}

// buildClaims fills a new unique index from the rows that the transaction sees.
func (t *Transaction) buildClaims(
	ctx context.Context, e Engine, s *Session, table *schema.Table, x *schema.Index, p *exec.Params,
) error {
	view, err := t.viewOfStep(ctx, e, s, table, p)
	if err != nil {
		return err
	}
	return e.Executor().Within(view).Constraints(ctx, p).BuildClaims(table, x)
}

// viewOfStep begins a step that writes the hidden tables of a table's constraints.
func (t *Transaction) viewOfStep(
	ctx context.Context, e Engine, s *Session, table *schema.Table, p *exec.Params,
) (exec.Buffered, error) {
	t.final = true
	return t.view(ctx, e, transaction.Statement{Writes: []*schema.Table{table}, Level: p.Level, Block: t.Block, LockTimeout: lockTimeout(s)})
}

// defineAlone runs a schema change of a session without transactions in one of its own.
func (s *Session) defineAlone(ctx context.Context, e Engine, planned *plan.Plan, p *exec.Params) (*exec.Result, error) {
	own, t := *s, &Transaction{Last: true}
	own.Attach(e, t, 0)
	defer t.Detach()
	res, err := t.defineInDraft(ctx, e, &own, planned, p, true)
	if err == nil {
		err = t.Commit(ctx, e, &own, consistency.Quorum)
	}
	if err != nil {
		return nil, err
	}
	if t.warning != "" {
		res.Warnings = append(res.Warnings, t.warning)
	}
	return res, nil
}
