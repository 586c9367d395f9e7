package query

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/locks"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/plan"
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

// Drafts returns the keeper of the node's drafts, which the node must run.
func (e *Engine) Drafts() *draft.Keeper { return e.drafts }

// Catalog returns the newest schema, as clients see it.
func (e *Engine) Catalog() *schema.Catalog { return e.exec.Catalog() }

// In returns the engine that plans and runs statements under a transaction's own schema. For nil it returns e.
func (e *Engine) In(t *Transaction) *Engine {
	switch {
	case t == nil:
		return e
	case t.draft == nil:
		return e.base
	case t.engine == nil:
		b := e.base
		t.engine = &Engine{
			exec: b.exec.Drafting(t.draft), prepared: b.prepared, secured: b.secured, readOnly: b.readOnly, audit: b.audit,
			activity: b.activity, traces: b.traces, sql: b.sql, drafts: b.drafts, draft: t.draft, base: b,
		}
		t.engine.tracing.Store(b.tracing.Load())
	}
	return t.engine
}

// isDefinition reports whether a statement changes something without being a write: above all the schema or roles.
func isDefinition(p *plan.Plan) bool {
	return writtenBy(p) == nil && exec.AgainOf(p) != exec.AgainReads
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
func (e *Engine) definesTransactional(p *plan.Plan) bool {
	catalog, names := e.exec.Catalog(), namesIn(p)
	if body, ok := p.Body.(*sql.Statement); ok && body.Steps != nil { // CREATE TABLE … AS, whose tables are those that it reads
		k, exists := catalog.Keyspace(p.Session)
		return exists && k.SQL
	}
	return len(names) > 0 && !slices.ContainsFunc(names, func(name *schema.Table) bool {
		if t, exists := catalog.Table(name.Keyspace, name.Name); exists {
			return t.MayGetPlainWrites()
		}
		k, exists := catalog.Keyspace(name.Keyspace)
		return !dbname.IsTemporary(name.Keyspace) && (!exists || !k.SQL)
	})
}

// isAboutPlain reports whether a schema change creates or alters something in a keyspace that CREATE KEYSPACE has made.
// Unless it discards something, that takes effect at once, as it does in CQL.
func isAboutPlain(p *plan.Plan, catalog *schema.Catalog) bool {
	return strings.HasSuffix(p.Kind, " KEYSPACE") || slices.ContainsFunc(namesIn(p), func(name *schema.Table) bool {
		k, exists := catalog.Keyspace(name.Keyspace)
		return exists && !k.SQL
	})
}

// define runs a statement for which isDefinition is true.
func (e *Engine) define(ctx context.Context, s *Session, planned *plan.Plan, p *Params) (*Result, error) {
	var res *Result
	var err error
	if t := s.Transaction; !t.Block && t.Alone && t.buffer == nil {
		if res, err = e.runOutside(ctx, s, planned, p); errors.Is(err, ddl.ErrNeedsDraft) && t.owner != nil {
			for _, table := range namedBy(planned, e.exec.Catalog()) { // nothing has run, and it locks and plans anew
				t.owner.Release(locks.Table(table), locks.AccessShare)
			}
		}
	} else {
		res, err = e.defineInDraft(ctx, s, planned, p, e.definesTransactional(planned))
	}
	if errors.Is(err, ddl.ErrNeedsDraft) {
		return e.defineInDraft(ctx, s, planned, p, true)
	}
	return res, err
}

// defineInDraft is define for a statement that is not all of its transaction. inRounds has its steps see the transaction's rows.
func (e *Engine) defineInDraft(ctx context.Context, s *Session, planned *plan.Plan, p *Params, inRounds bool) (*Result, error) {
	t := s.Transaction
	outgrown := t.Outgrown()
	if inRounds || discards(planned) || !isAboutPlain(planned, e.exec.Catalog()) {
		e.beginDraft(t)
	}
	if e = e.In(t); !inRounds || t.draft == nil {
		if err := e.exposeRows(ctx, s, planned, p.Level); err != nil {
			return nil, err
		}
	}
	if query, _ := readsRows(planned); query && t.altered != nil {
		var err error
		if e, planned, err = e.lockAltered(ctx, t, planned, func(*schema.Table) bool { return true }); err != nil {
			return nil, err
		}
	}
	buffer := e.In(t).bufferOf(t)
	e = e.In(t)
	before, run := e.exec.Catalog(), e.runOutside
	if inRounds && t.draft != nil {
		run = e.runSteps
	}
	var res *Result
	var altered []*schema.Table
	err := buffer.FollowSchema(func() (_ []*schema.Table, err error) {
		res, err = run(ctx, s, planned, p)
		altered = alteredBy(planned, before, e.exec.Catalog())
		return altered, err
	})
	if err == nil {
		err = buffer.ValidateDropped(ctx, before)
	}
	empties := strings.HasPrefix(planned.Kind, "CREATE TABLE") || strings.HasPrefix(planned.Kind, "TRUNCATE")
	for _, table := range altered {
		if _, existed := before.TableByStorage(table.Storage); err == nil && empties && !existed {
			buffer.NoteFresh(table)
		}
	}
	t.noteDefined(planned, altered)
	if t.draft == nil && discards(planned) {
		buffer.ForgetDroppedSince(before)
	} else if !t.marked { // otherwise ROLLBACK TO may bring the tables back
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
	if t.Block && !outgrown && t.Outgrown() {
		res.Warnings = append(res.Warnings, "the transaction's rows were written at once, so that "+planned.Kind+
			" sees them: ROLLBACK does not remove them")
	}
	return res, nil
}

func (e *Engine) beginDraft(t *Transaction) {
	if t.draft == nil {
		t.draft = e.drafts.New(t.awaitTable)
		e.bufferOf(t).UseDraft(t.draft)
	}
}

// endDraft rolls the draft back, which unlocks its tables. The transaction goes on.
func (t *Transaction) endDraft() {
	t.draft.Close(false)
	t.draft, t.engine = nil, nil
	t.buffer.UseDraft(nil)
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
		return slices.ContainsFunc(p.Tables, same) && (overwrites(p) || !slices.ContainsFunc(writtenBy(p), same))
	}
}

// lockAltered locks the tables that the transaction has altered and a statement reads, since that may copy values which
// are dropped later. It returns the engine and the plan that hold the locks.
func (e *Engine) lockAltered(
	ctx context.Context, t *Transaction, p *plan.Plan, reads func(*schema.Table) bool,
) (*Engine, *plan.Plan, error) {
	var unread []row.StorageID
	for _, id := range t.altered {
		table, exists := e.exec.Catalog().TableByStorage(id)
		if !exists || !reads(table) {
			unread = append(unread, id)
			continue
		}
		if e.beginDraft(t); t.draft == nil {
			break
		}
		if err := t.draft.Lock(ctx, draft.ToAlter, table.Keyspace, table.Name); err != nil {
			return nil, nil, exec.WireError(err)
		}
	}
	t.altered, e = unread, e.In(t)
	p, err := e.Renew(ctx, p)
	return e, p, err
}

// runOutside runs a statement whose reads and writes are no part of the session's transaction.
func (e *Engine) runOutside(ctx context.Context, s *Session, planned *plan.Plan, p *Params) (*Result, error) {
	outside := *s
	outside.Transaction, outside.beside = nil, s.Transaction
	return e.In(s.Transaction).runBody(ctx, &outside, planned, p)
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
		return body.Steps != nil, false
	case *plan.Change:
		if body.Op == schema.CreateIndex {
			return false, body.More.Txn != nil
		}
		return false, body.Op == schema.AlterTable && len(body.Dropped)+len(body.Renamed) == 0
	}
	return false, false
}

// exposeRows writes the transaction's rows if a schema change has to see them, or refuses the change.
func (e *Engine) exposeRows(ctx context.Context, s *Session, planned *plan.Plan, level consistency.Level) error {
	t := s.Transaction
	if t.buffer == nil {
		return nil
	}
	if err := t.buffer.CheckSchema(); err != nil {
		return err
	}
	query, ownTable := readsRows(planned)
	ownTable = ownTable && slices.ContainsFunc(namedBy(planned, e.exec.Catalog()), t.buffer.PendingIn)
	switch {
	case !ownTable && (!query || !t.buffer.Pending()):
		return nil
	case !t.Block:
		return e.flush(ctx, s, level)
	}
	if spilled, err := t.buffer.Spill(ctx, level); spilled || err != nil {
		return err
	}
	return errRowsUnseen(planned)
}

// flush commits the rows of a transaction that did not begin with BEGIN. The rest of it goes on.
func (e *Engine) flush(ctx context.Context, s *Session, level consistency.Level) error {
	t := s.Transaction
	if t.buffer == nil {
		return nil
	}
	if t.buffer.Large() { // its rows commit with its draft
		_, err := e.commit(ctx, t, level)
		t.buffer.Close()
		t.draft.Close(t.unknown)
		*t = Transaction{owner: t.owner, lockMark: t.lockMark, lockTimeout: t.lockTimeout, Alone: t.Alone, split: err == nil}
		e.base.bufferOf(t)
		return err
	}
	next := Transaction{lockTimeout: t.lockTimeout, owner: t.owner, lockMark: t.lockMark, Alone: t.Alone, split: t.Outgrown() || t.buffer.Pending()}
	t.buffer.ForgetDropped()
	if t.tied {
		if err := t.draft.Keep(ctx, t.buffer.Tables()); err != nil {
			return err
		}
	}
	if err := e.commitRows(ctx, t, level); err != nil {
		return err
	}
	t.buffer.Close()
	next.draft, next.engine, next.altered, next.shortLived = t.draft, t.engine, t.altered, t.shortLived
	next.untied, next.undo = t.untied || t.tied, t.undo
	*t = next
	e.bufferOf(t)
	return nil
}

// overwrites reports whether a statement is meant to change or delete rows that exist.
func overwrites(p *plan.Plan) bool {
	if body, ok := p.Body.(*sql.Statement); ok {
		return body.Write != nil && (body.Write.Kind != "INSERT" || body.Write.Change != nil)
	}
	return slices.ContainsFunc(cqlWrites(p), func(w *plan.Write) bool { return !w.Marker })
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
	return slices.ContainsFunc(writtenBy(p), func(table *schema.Table) bool {
		upserts := table.HiddenKey() == nil && (writtenBySQL(p) == nil || !sql.RefusesDuplicates(table))
		return !t.draft.Stages(table) && (t.draft.Loosens(table) || t.draft.HoldsValues() && (upserts || overwrites(p)))
	})
}

// runBesideDraft runs a statement of a transaction that has a draft, but did not begin with BEGIN. Once a statement
// ties, the rest runs as if it had, so that no row is written early. If that is not possible, the draft is kept.
func (e *Engine) runBesideDraft(ctx context.Context, s *Session, planned *plan.Plan, p *Params) (*Result, error) {
	t := s.Transaction
	for _, table := range writtenBy(planned) {
		t.draft.Wrote(table)
	}
	ties := t.ties(planned)
	if t.tied = t.tied || ties && !t.untied; t.tied {
		if savepoint := e.bufferOf(t).Mark(); p.Rows == nil || writtenBySQL(planned).Transactional() { // COPY cannot run twice
			defer t.buffer.Unmark(savepoint)
			res, err := e.runOnRows(ctx, s, planned, p)
			if err == nil || p.Rows != nil || !t.buffer.Refused() && checkInBlock(planned) == nil {
				return res, err
			}
			t.buffer.RollBackTo(savepoint)
		}
		if err := e.flush(ctx, s, p.Level); err != nil {
			return nil, err
		}
		p.Buffer = nil
	}
	if ties {
		if err := t.draft.Keep(ctx, writtenBy(planned)); err != nil {
			return nil, err
		}
		t.split = true
	}
	return e.runOnRows(ctx, s, planned, p)
}

// commitDraft commits a transaction's rows and schema changes, all or none.
func (e *Engine) commitDraft(ctx context.Context, t *Transaction, level consistency.Level) (warning string, err error) {
	if err := t.draft.Check(); err != nil {
		return "", err
	}
	t.buffer.ForgetDropped()
	visible := t.buffer.Written(func(table *schema.Table) bool { return !t.draft.Stages(table) })
	if visible == nil || !t.draft.Pending() || t.buffer.Large() {
		if err := e.commitRows(ctx, t, level); err != nil {
			return "", rowsOnly(err, visible == nil || t.buffer.Large())
		}
		return t.draft.Commit(ctx)
	}
	outcome, err := t.draft.Prepare(ctx, visible)
	if err != nil {
		return "", err
	}
	err = e.persist(ctx, t, func() error {
		v, err := t.buffer.Overlay(ctx, transaction.Statement{Writes: []*schema.Table{outcome}, Level: consistency.Quorum, Block: true})
		if err == nil {
			err = t.draft.WriteOutcome(ctx, outcome, v)
		}
		if err == nil {
			err = e.commitBuffer(ctx, t, level)
		}
		return err
	})
	if t.unknown = sqlstate.Of(err) == "40003"; err != nil {
		return "", err
	}
	return t.draft.CommitPrepared(ctx)
}

// rowsOnly corrects the error of a commit whose rows are all staged: whatever became of them, nothing has committed.
func rowsOnly(err error, staged bool) error {
	if !staged || sqlstate.Of(err) != "40003" {
		return err
	}
	return wire.Errorf(wire.CodeInvalid, "the transaction's rows could not be written in time, so it was rolled back: "+
		"run it again").WithState("40001")
}
