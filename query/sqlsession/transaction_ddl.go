package sqlsession

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/locks"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/ddl"
	"github.com/nodedb/nodedb/query/transaction"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/dbname"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file runs schema changes in a transaction. They wait for COMMIT in its draft: see
// query/transaction/draft/DESIGN.md.

// Engine returns the engine that plans and runs statements under the transaction's own catalog. For a nil transaction
// it returns e.
func (t *Transaction) Engine(e Engine) Engine {
	switch {
	case t == nil:
		return e
	case t.draft == nil:
		return e.Under(nil)
	case t.engine == nil:
		t.engine = e.Under(t.draft)
	}
	return t.engine
}

// IsDefinition reports whether a statement changes something without being a write: above all the schema or roles.
func IsDefinition(p *plan.Plan) bool {
	return WrittenBy(p) == nil && exec.AgainOf(p) != exec.AgainReads
}

// definesTransactional reports whether a schema change is about transactional tables only.
func definesTransactional(e Engine, p *plan.Plan) bool {
	catalog, names := e.Catalog(), namesIn(p)
	if body, ok := p.Body.(*sql.Statement); ok && body.Into != nil { // CREATE TABLE … AS, whose tables are those that it reads
		k, exists := catalog.Keyspace(p.Session)
		return exists && dialect.Transactional.In(k)
	}
	return len(names) > 0 && !slices.ContainsFunc(names, func(name *schema.Table) bool {
		if t, exists := catalog.Table(name.Keyspace, name.Name); exists {
			return t.MayGetPlainWrites()
		}
		k, exists := catalog.Keyspace(name.Keyspace)
		return !dbname.IsTemporary(name.Keyspace) && (!exists || !dialect.Transactional.In(k))
	})
}

// define runs a statement for which IsDefinition is true.
func (t *Transaction) define(ctx context.Context, e Engine, s *Session, planned *plan.Plan, p *exec.Params) (*exec.Result, error) {
	var res *exec.Result
	var err error
	inRounds := definesTransactional(e, planned)
	if t.isOneStatement() || t.standsAlone() && !inRounds {
		if res, err = t.runOutside(ctx, e, s, planned, p); errors.Is(err, ddl.ErrNeedsDraft) && t.owner != nil {
			for _, table := range namedBy(planned, e.Catalog()) { // nothing has run, and it locks and plans anew
				t.owner.Release(locks.Table(table), locks.AccessShare)
			}
		}
	} else {
		res, err = t.defineInDraft(ctx, e, s, planned, p, inRounds)
	}
	if errors.Is(err, ddl.ErrNeedsDraft) {
		return t.defineInDraft(ctx, e, s, planned, p, true)
	}
	return res, err
}

// defineInDraft is define for a statement that is not all of its transaction. inRounds has its steps see the transaction's rows.
func (t *Transaction) defineInDraft(
	ctx context.Context, e Engine, s *Session, planned *plan.Plan, p *exec.Params, inRounds bool,
) (*exec.Result, error) {
	alone := t.standsAlone()
	t.beginDraft(e)
	t.draft.Alone = alone
	if e = t.Engine(e); !inRounds {
		if err := t.exposeRows(ctx, e, planned, p.Level); err != nil {
			return nil, err
		}
	}
	buffer, before, run := t.buffer, e.Catalog(), t.runOutside
	if inRounds {
		run = t.runSteps
	}
	var res *exec.Result
	err := buffer.FollowSchema(func() (_ []*schema.Table, err error) {
		res, err = run(ctx, e, s, planned, p)
		return alteredBy(planned, before, e.Catalog()), err
	})
	if err == nil {
		err = buffer.ValidateDropped(ctx, before)
	}
	if !t.marked { // otherwise ROLLBACK TO may bring the tables back
		buffer.ForgetDropped()
	}
	if t.draft.Empty() && !buffer.Large() { // such as after DROP TABLE IF EXISTS
		t.endDraft()
	}
	if err = cmp.Or(err, buffer.CheckAtomic()); err != nil {
		return nil, err
	}
	return res, nil
}

func (t *Transaction) beginDraft(e Engine) {
	if t.draft == nil {
		t.draft = e.Drafts().New(t.awaitTable)
		t.openBuffer(e).Schema.UseDraft(t.draft)
	}
}

// endDraft rolls the draft back, which unlocks its tables. The transaction goes on.
func (t *Transaction) endDraft() {
	t.draft.Close(false)
	t.draft, t.engine = nil, nil
	t.buffer.Schema.UseDraft(nil)
}

// rollBackDraft discards the schema changes after a savepoint. If those are all, the draft ends, unless the transaction
// has rows that rely on it.
func (t *Transaction) rollBackDraft(savepoint int64) {
	t.draft.RollBackTo(savepoint)
	held := func(table *schema.Table) bool { return t.draft.Holding(table).Holder != "" }
	if t.draft.IsNewerThan(savepoint) && t.draft.Check() == nil && !t.buffer.Large() && t.buffer.Written(held) == nil {
		t.buffer.ForgetDropped()
		t.endDraft()
	}
}

// readBy returns a test for the tables whose rows a statement reads.
func readBy(p *plan.Plan) func(*schema.Table) bool {
	return func(t *schema.Table) bool {
		same := func(other *schema.Table) bool { return other.Storage == t.Storage }
		return slices.ContainsFunc(p.Tables, same) && (overwrites(p) || !slices.ContainsFunc(WrittenBy(p), same))
	}
}

// runOutside runs a statement whose reads and writes are no part of the session's transaction.
func (t *Transaction) runOutside(ctx context.Context, e Engine, s *Session, planned *plan.Plan, p *exec.Params) (*exec.Result, error) {
	outside := *s
	outside.Transaction, outside.beside = nil, t
	return t.Engine(e).RunBody(ctx, &outside, planned, p)
}

// namesIn returns the keyspaces and names of what a schema change names or reads.
func namesIn(p *plan.Plan) []*schema.Table {
	if change, ok := p.Body.(*plan.Change); ok {
		return []*schema.Table{{Keyspace: change.Keyspace, Name: change.Name}}
	}
	return p.Tables
}

// alteredBy returns the new versions of the tables that a schema change names, has renamed, or has dropped an index of.
func alteredBy(p *plan.Plan, before, after *schema.Catalog) []*schema.Table {
	tables, old := namedBy(p, after), namedBy(p, before)
	for _, name := range namesIn(p) {
		if k := before.Keyspaces[name.Keyspace]; k != nil && p.Kind == "DROP INDEX" {
			if t, x := k.Index(name.Name); x != nil {
				old = append(old, t)
			}
		}
	}
	for _, was := range old {
		named := slices.ContainsFunc(tables, func(t *schema.Table) bool { return t.Storage == was.Storage })
		if now, exists := after.TableByStorage(was.Storage); exists && !named {
			tables = append(tables, now)
		}
	}
	return tables
}

// namedBy returns the tables of a catalog that a schema change names or reads.
func namedBy(p *plan.Plan, catalog *schema.Catalog) (tables []*schema.Table) {
	for _, name := range namesIn(p) {
		if t, ok := catalog.Table(name.Keyspace, name.Name); ok {
			tables = append(tables, t)
		}
	}
	return tables
}

// readsRows reports whether a schema change runs a query of the client's, or else validates or rewrites its table's rows.
func readsRows(p *plan.Plan) (query, ownTable bool) {
	switch body := p.Body.(type) {
	case *ddl.Statement:
		return body.RunsQuery(), body.ReadsRows()
	case *sql.Statement:
		return body.Into != nil, false
	case *plan.Change:
		if body.Op == schema.CreateIndex {
			return false, body.More.Txn != nil
		}
		return false, body.Op == schema.AlterTable && len(body.Dropped)+len(body.Renamed) == 0
	}
	return false, false
}

// exposeRows stores the rows of staged tables if a schema change has to see them. For other rows it refuses the change.
func (t *Transaction) exposeRows(ctx context.Context, e Engine, planned *plan.Plan, level consistency.Level) error {
	if err := t.buffer.CheckSchema(); err != nil {
		return err
	}
	query, ownTable := readsRows(planned)
	ownTable = ownTable && slices.ContainsFunc(namedBy(planned, e.Catalog()), t.buffer.PendingIn)
	if !ownTable && (!query || !t.buffer.Pending()) {
		return nil
	}
	if spilled, err := t.buffer.Spill(ctx, level); spilled || err != nil {
		return err
	}
	return errRowsUnseen(planned)
}

// overwrites reports whether a statement is meant to change or delete rows that exist.
func overwrites(p *plan.Plan) bool {
	if body, ok := p.Body.(*sql.Statement); ok {
		return slices.ContainsFunc(body.AllWrites, (*sql.Write).Overwrites)
	}
	return slices.ContainsFunc(p.Writes(), func(w *plan.Write) bool { return !w.Marker })
}

// commitDraft commits a transaction's rows and schema changes, all or none.
func (t *Transaction) commitDraft(ctx context.Context, e Engine, level consistency.Level) (warning string, err error) {
	if err := t.draft.Check(); err != nil {
		return "", err
	}
	t.buffer.ForgetDropped()
	visible := t.buffer.Written(func(table *schema.Table) bool { return !t.draft.Stages(table) })
	if visible != nil && t.draft.Pending() {
		if err := t.buffer.MakeRoomForOutcome(ctx, visible); err != nil {
			return "", exec.WireError(err)
		}
	}
	if visible == nil || !t.draft.Pending() || t.buffer.Large() {
		staged := visible == nil && !t.buffer.Large() // A large transaction that runs again may be small then.
		if err := t.commitRows(ctx, e, level); err != nil {
			return "", rowsOnly(err, staged || t.buffer.Large())
		}
		return t.draft.Commit(ctx)
	}
	outcome, err := t.draft.Prepare(ctx, visible)
	if err != nil {
		return "", err
	}
	err = t.persist(ctx, e, func() error {
		v, err := t.buffer.Overlay(ctx, transaction.Statement{Writes: []*schema.Table{outcome}, Level: consistency.Quorum, Block: true})
		if err == nil {
			err = t.draft.WriteOutcome(ctx, outcome, v)
		}
		if err == nil && t.buffer.Large() { // a prepared draft would commit without its layers
			err = errOutgrewRound()
		}
		if err == nil {
			err = t.commitBuffer(ctx, e, level)
		}
		return err
	})
	if t.unknown = sqlstate.Of(err) == "40003"; err != nil {
		return "", err
	}
	return t.draft.CommitPrepared(ctx)
}

func errOutgrewRound() error {
	return wire.Errorf(wire.CodeInvalid, "the transaction outgrew one round while it was committing, so it was "+
		"rolled back: run it again").WithState("40001")
}

// rowsOnly corrects the error of a commit whose rows are all staged: whatever became of them, nothing has committed.
func rowsOnly(err error, staged bool) error {
	if !staged || sqlstate.Of(err) != "40003" {
		return err
	}
	return wire.Errorf(wire.CodeInvalid, "the transaction's rows could not be written in time, so it was rolled back: "+
		"run it again").WithState("40001")
}
