package sqlsession

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/locks"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/ddl"
	"github.com/nodedb/nodedb/query/transaction"
	"github.com/nodedb/nodedb/query/transaction/draft"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/dbname"
	"github.com/nodedb/nodedb/vnodes/row"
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

// discards reports whether a statement drops, truncates, renames or replaces something, or may shorten a retention.
func discards(p *plan.Plan) bool {
	if strings.HasPrefix(p.Kind, "DROP ") || strings.HasPrefix(p.Kind, "TRUNCATE") {
		return true
	}
	switch body := p.Body.(type) {
	case *ddl.Statement:
		return body.Discards()
	case *plan.Change:
		return body.More.Replace || body.Op == schema.AlterTable && len(body.Dropped)+len(body.Renamed)+len(body.Options) > 0
	}
	return false
}

// definesTransactional reports whether a schema change is about transactional tables only.
func definesTransactional(e Engine, p *plan.Plan) bool {
	catalog, names := e.Catalog(), namesIn(p)
	if body, ok := p.Body.(*sql.Statement); ok && body.Into != nil { // CREATE TABLE … AS, whose tables are those that it reads
		k, exists := catalog.Keyspace(p.Session)
		return exists && dialect.TransactionalDDL.In(k)
	}
	return len(names) > 0 && !slices.ContainsFunc(names, func(name *schema.Table) bool {
		if t, exists := catalog.Table(name.Keyspace, name.Name); exists {
			return t.MayGetPlainWrites()
		}
		k, exists := catalog.Keyspace(name.Keyspace)
		return !dbname.IsTemporary(name.Keyspace) && (!exists || !dialect.TransactionalDDL.In(k))
	})
}

// isAboutPlain reports whether a schema change creates or alters something in a keyspace that CREATE KEYSPACE has made.
// Unless it discards something, that takes effect at once, as it does in CQL.
func isAboutPlain(p *plan.Plan, catalog *schema.Catalog) bool {
	return strings.HasSuffix(p.Kind, " KEYSPACE") || slices.ContainsFunc(namesIn(p), func(name *schema.Table) bool {
		k, exists := catalog.Keyspace(name.Keyspace)
		return exists && !dialect.TransactionalDDL.In(k)
	})
}

// define runs a statement for which IsDefinition is true.
func (t *Transaction) define(ctx context.Context, e Engine, s *Session, planned *plan.Plan, p *exec.Params) (*exec.Result, error) {
	var res *exec.Result
	var err error
	if t.isOneStatement() {
		if res, err = t.runOutside(ctx, e, s, planned, p); errors.Is(err, ddl.ErrNeedsDraft) && t.owner != nil {
			for _, table := range namedBy(planned, e.Catalog()) { // nothing has run, and it locks and plans anew
				t.owner.Release(locks.Table(table), locks.AccessShare)
			}
		}
	} else {
		res, err = t.defineInDraft(ctx, e, s, planned, p, definesTransactional(e, planned))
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
	outgrown := t.Outgrown()
	if inRounds || discards(planned) || !isAboutPlain(planned, e.Catalog()) {
		t.beginDraft(e)
	}
	if e = t.Engine(e); !inRounds {
		if err := t.exposeRows(ctx, e, planned, p.Level); err != nil {
			return nil, err
		}
	}
	if query, _ := readsRows(planned); query && t.altered != nil {
		var err error
		if e, planned, err = t.lockAltered(ctx, e, planned, func(*schema.Table) bool { return true }); err != nil {
			return nil, err
		}
	}
	buffer := t.openBuffer(t.Engine(e))
	e = t.Engine(e)
	before, stored, run := e.Catalog(), e.Executor().Cluster().Catalog(), t.runOutside
	if inRounds {
		run = t.runSteps
	}
	var res *exec.Result
	var altered []*schema.Table
	err := buffer.FollowSchema(func() (_ []*schema.Table, err error) {
		res, err = run(ctx, e, s, planned, p)
		altered = alteredBy(planned, before, e.Catalog())
		return altered, err
	})
	if err == nil {
		err = buffer.ValidateDropped(ctx, before)
	}
	empties := strings.HasPrefix(planned.Kind, "CREATE TABLE") || strings.HasPrefix(planned.Kind, "TRUNCATE")
	for _, table := range altered {
		if _, existed := before.TableByStorage(table.Storage); err == nil && empties && !existed {
			buffer.Schema.NoteFresh(table)
		}
	}
	t.noteDefined(planned, altered)
	if !t.marked { // otherwise ROLLBACK TO may bring the tables back
		buffer.ForgetDropped()
	}
	_, isCQL := planned.Body.(*plan.Change)
	atOnce := t.draft == nil || planned.Kind == "ALTER KEYSPACE" || planned.Kind == "CREATE TYPE" && isCQL
	if t.draft != nil && t.draft.Empty() && !buffer.Large() { // such as after DROP TABLE IF EXISTS
		t.endDraft()
	}
	if err != nil {
		return nil, err
	}
	if t.Block && atOnce && !t.warned {
		t.warned = true
		res.Warnings = append(res.Warnings, planned.Kind+" has taken effect at once: ROLLBACK does not undo it")
	}
	if t.Block && !atOnce {
		res.Warnings = append(res.Warnings, modeWarnings(stored, altered)...)
	}
	if t.Block && !outgrown && t.Outgrown() {
		res.Warnings = append(res.Warnings, "the transaction's rows were written at once, so that "+planned.Kind+
			" sees them: ROLLBACK does not remove them")
	}
	return res, nil
}

// modeWarnings names the tables that other clients see, and that have become or ceased to be transactional. All writers
// must know that, so a draft cannot hold it back.
func modeWarnings(stored *schema.Catalog, altered []*schema.Table) (warnings []string) {
	for _, now := range altered {
		if was, ok := stored.Public().TableByStorage(now.Storage); ok && was.Transactional() != now.Transactional() {
			warnings = append(warnings, "the transactional_mode of table "+now.Name+" has changed at once: ROLLBACK does not undo that")
		}
	}
	return warnings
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
	if t.draft.IsNewerThan(savepoint) && t.draft.Check() == nil && !t.buffer.Large() && !t.Spilled() && t.buffer.Written(held) == nil {
		t.buffer.ForgetDropped()
		t.endDraft()
	}
}

// noteDefined records the tables that a schema change has named.
func (t *Transaction) noteDefined(p *plan.Plan, tables []*schema.Table) {
	query, _ := readsRows(p)
	for _, table := range tables {
		if t.draft == nil && p.Kind == "ALTER TABLE" {
			t.altered = append(t.altered, table.Storage)
		} else if t.draft != nil && query {
			t.draft.Wrote(table)
		}
	}
}

// readBy returns a test for the tables whose rows a statement reads.
func readBy(p *plan.Plan) func(*schema.Table) bool {
	return func(t *schema.Table) bool {
		same := func(other *schema.Table) bool { return other.Storage == t.Storage }
		return slices.ContainsFunc(p.Tables, same) && (overwrites(p) || !slices.ContainsFunc(WrittenBy(p), same))
	}
}

// lockAltered locks the tables that the transaction has altered and a statement reads, since that may copy values which
// are dropped later. It returns the engine and the plan that hold the locks.
func (t *Transaction) lockAltered(
	ctx context.Context, e Engine, p *plan.Plan, reads func(*schema.Table) bool,
) (Engine, *plan.Plan, error) {
	var unread []row.StorageID
	for _, id := range t.altered {
		table, exists := e.Catalog().TableByStorage(id)
		if !exists || !reads(table) {
			unread = append(unread, id)
			continue
		}
		t.beginDraft(e)
		if err := t.draft.Lock(ctx, draft.ToAlter, table.Keyspace, table.Name); err != nil {
			return nil, nil, exec.WireError(err)
		}
	}
	t.altered, e = unread, t.Engine(e)
	p, err := e.Renew(ctx, p)
	return e, p, err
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

// exposeRows writes the transaction's rows if a schema change has to see them, or refuses the change.
func (t *Transaction) exposeRows(ctx context.Context, e Engine, planned *plan.Plan, level consistency.Level) error {
	if t.buffer == nil {
		return nil
	}
	if err := t.buffer.CheckSchema(); err != nil {
		return err
	}
	query, ownTable := readsRows(planned)
	ownTable = ownTable && slices.ContainsFunc(namedBy(planned, e.Catalog()), t.buffer.PendingIn)
	switch {
	case !ownTable && (!query || !t.buffer.Pending()):
		return nil
	case !t.Block:
		return t.flush(ctx, e, level)
	}
	if spilled, err := t.buffer.Spill(ctx, level); spilled || err != nil {
		return err
	}
	return errRowsUnseen(planned)
}

// flush commits the rows of a transaction that did not begin with BEGIN. The rest of it goes on.
func (t *Transaction) flush(ctx context.Context, e Engine, level consistency.Level) error {
	if t.buffer == nil {
		return nil
	}
	if err := t.settleDeferred(ctx, e, level); err != nil {
		return err
	}
	if t.buffer.Large() {
		return t.flushLarge(ctx, e, level)
	}
	next := Transaction{lockTimeout: t.lockTimeout, owner: t.owner, lockMark: t.lockMark, Alone: t.Alone, split: t.Outgrown() || t.buffer.Pending()}
	t.buffer.ForgetDropped()
	if t.tied {
		if err := t.draft.Keep(ctx, t.buffer.Tables()); err != nil {
			return err
		}
	}
	if err := t.commitRows(ctx, e, level); err != nil {
		return err
	}
	if t.buffer.Large() { // its steps have run again after a conflict, and its rows now wait in layers
		return errOutgrewRound()
	}
	next.warnings = t.warningsWith(t.buffer.CommitWarning())
	t.buffer.Close()
	next.draft, next.engine, next.altered, next.shortLived = t.draft, t.engine, t.altered, t.shortLived
	next.untied, next.undo = t.untied || t.tied, t.undo
	*t = next
	t.openBuffer(e)
	return nil
}

// flushLarge is flush for a large transaction. Its rows commit with its draft, so it goes on without one.
func (t *Transaction) flushLarge(ctx context.Context, e Engine, level consistency.Level) error {
	warning, err := t.commit(ctx, e, level)
	if err == nil {
		err = t.draft.CheckNoLayersLeft()
	}
	next := Transaction{
		owner: t.owner, lockMark: t.lockMark, lockTimeout: t.lockTimeout, Alone: t.Alone,
		altered: t.altered, shortLived: t.shortLived, split: err == nil || t.Outgrown(),
		warnings: t.warningsWith(warning),
	}
	if err != nil {
		t.undoAfter(0)
	}
	t.buffer.Close()
	t.draft.Close(t.unknown)
	*t = next
	t.openBuffer(e.Under(nil))
	return err
}

// overwrites reports whether a statement is meant to change or delete rows that exist.
func overwrites(p *plan.Plan) bool {
	if body, ok := p.Body.(*sql.Statement); ok {
		return slices.ContainsFunc(body.AllWrites, (*sql.Write).Overwrites)
	}
	return slices.ContainsFunc(p.Writes(), func(w *plan.Write) bool { return !w.Marker })
}

func (t *Transaction) noteOverwritten(tables []*schema.Table) {
	if t.buffer == nil {
		return
	}
	if t.overwritten == nil {
		t.overwritten = map[row.StorageID]int64{}
	}
	for _, table := range tables {
		t.overwritten[table.Storage] = t.buffer.Mark()
		t.buffer.Unmark(t.overwritten[table.Storage]) // it is only compared, and must not begin a layer
	}
}

// ties reports whether a statement's rows would do harm without the transaction's draft: because they replace values
// that only the draft may still have, or break a constraint that it drops.
func (t *Transaction) ties(p *plan.Plan) bool {
	return slices.ContainsFunc(WrittenBy(p), func(table *schema.Table) bool {
		upserts := table.HiddenKey() == nil && (writtenBySQL(p) == nil || !sql.RefusesDuplicates(table))
		return !t.draft.Stages(table) && (t.draft.Loosens(table) || t.draft.HoldsValues() && (upserts || overwrites(p)))
	})
}

// runBesideDraft runs a statement of a transaction that has a draft, but did not begin with BEGIN. Once a statement
// ties, the rest runs as if it had, so that no row is written early. If that is not possible, the draft is kept.
func (t *Transaction) runBesideDraft(
	ctx context.Context, e Engine, s *Session, planned *plan.Plan, p *exec.Params,
) (*exec.Result, error) {
	for _, table := range WrittenBy(planned) {
		t.draft.Wrote(table)
	}
	ties := t.ties(planned)
	if t.tied = t.tied || ties && !t.untied; t.tied {
		if savepoint := t.openBuffer(e).Mark(); p.Rows == nil || writtenBySQL(planned).Transactional() { // COPY cannot run twice
			defer t.buffer.Unmark(savepoint)
			res, err := t.runOnRows(ctx, e, s, planned, p)
			if err == nil || p.Rows != nil || !t.buffer.Refused() && checkInBlock(planned) == nil {
				return res, err
			}
			t.buffer.RollBackTo(savepoint)
		}
		if err := t.flush(ctx, e, p.Level); err != nil {
			return nil, err
		}
		if p.Buffer = nil; t.draft == nil { // it was large
			renewed, err := t.Engine(e).Renew(ctx, planned)
			if err != nil {
				return nil, err
			}
			return t.runOnRows(ctx, t.Engine(e), s, renewed, p)
		}
	}
	if ties {
		if err := t.draft.Keep(ctx, WrittenBy(planned)); err != nil {
			return nil, err
		}
		t.split = true
	}
	return t.runOnRows(ctx, e, s, planned, p)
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
