package query

import (
	"cmp"
	"context"
	"crypto/sha256"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/locks"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/planner"
	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/transaction"
	"github.com/nodedb/nodedb/query/transaction/draft"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

const (
	// MaxRetryTime is how long the node repeats statements outside a transaction block that conflict with others.
	MaxRetryTime = 10 * time.Second
	// maxRetryPause bounds the random pause before an attempt.
	maxRetryPause = 64 * time.Millisecond
	// maxRestarts is how often a locking query starts again because a row has got another primary key.
	maxRestarts = 16
)

// Transaction is the data side of a PostgreSQL connection's current transaction. The zero value is an empty one. It is
// not safe for concurrent use. The connection must end it with Engine.Commit or RollBack.
type Transaction struct {
	Block bool // BEGIN has run
	Alone bool // no statement follows the next one before the transaction ends

	Warnings []string // of the last Commit

	owner       *locks.Owner  // the session's, or nil
	lockMark    int64         // the owner's locks up to it are not the transaction's
	lockTimeout time.Duration // of the running statement

	buffer *transaction.Buffer // nil until a statement needs it
	role   string              // of its statements
	warned bool                // of schema changes
	marked bool                // it has had a savepoint

	draft   *draft.Draft // nil until it changes the schema, or is large
	engine  *Engine      // the one that plans under draft
	unknown bool         // its rows may or may not have committed
	// overwritten has, for each table, a savepoint after its last UPDATE or DELETE.
	overwritten map[row.StorageID]int64
	// altered has the tables that it has altered without a draft, until it locks them.
	altered []row.StorageID
	// shortLived has the ids of its temporary tables with ON COMMIT DROP.
	shortLived [][16]byte
	// undo has what a rollback runs, from the last, for effects that are neither rows nor schema changes.
	undo []func()
	// tied says that its rows and its draft must commit together, although BEGIN has not run: see runBesideDraft.
	tied bool
	// untied says that they could not, so it has its draft keep what its rows rely on.
	untied bool
	// split says that it has outgrown its limits, and has committed its earlier statements.
	split bool

	// Without BEGIN, a conflict has the statements run again. If all return what they have returned, nobody can tell.
	steps []step
	final bool // they cannot run again
}

// step is a statement that has run, with the digest of its result.
type step struct {
	session Session
	plan    *plan.Plan
	about   transaction.Statement
	params  Params
	result  [sha256.Size]byte
}

func digestOf(res *Result) [sha256.Size]byte { return sha256.Sum256(res.Rows) }

// RollBack discards the transaction's writes, releases its locks, and leaves an empty transaction.
func (t *Transaction) RollBack() {
	t.undoAfter(0) // while it has its locks and staged tables
	if t.buffer != nil {
		t.buffer.Close()
	}
	if t.draft != nil {
		t.draft.Close(t.unknown)
	}
	if t.owner != nil {
		t.owner.ReleaseAfter(t.lockMark)
	}
	*t = Transaction{owner: t.owner, lockMark: t.lockMark}
}

func (t *Transaction) undoAfter(kept int) {
	for ; len(t.undo) > kept; t.undo = t.undo[:len(t.undo)-1] {
		t.undo[len(t.undo)-1]()
	}
}

// HasBuffer is false if the transaction has nothing to commit.
func (t *Transaction) HasBuffer() bool { return t.buffer != nil }

// Outgrown reports whether the transaction has exceeded its limits, and so has written rows that no rollback removes.
func (t *Transaction) Outgrown() bool { return t.split || t.buffer != nil && t.buffer.Outgrown() }

// Kept says what else a rollback leaves of a transaction that has outgrown its limits, or is "".
func (t *Transaction) Kept() string {
	if t.draft == nil {
		return ""
	}
	return t.draft.Kept()
}

// Spilled reports whether the transaction has written rows that no RollBackTo removes.
func (t *Transaction) Spilled() bool { return t.Outgrown() || t.buffer != nil && t.buffer.Spilled() }

// Savepoint is a state of a transaction.
type Savepoint struct {
	buffer        *transaction.Buffer
	writes, locks int64
	undo          int
}

// Savepoint returns a state that RollBackTo can return to. The caller releases it when it is no longer needed.
func (t *Transaction) Savepoint() Savepoint {
	s := t.Hold()
	s.undo = len(t.undo)
	if t.marked = true; t.draft != nil {
		t.draft.Mark(s.writes)
	}
	if t.owner != nil {
		s.locks = t.owner.Mark()
	}
	return s
}

// Hold keeps the writes so far apart from later ones, for a cursor. The caller releases the result.
func (t *Transaction) Hold() Savepoint {
	if t.buffer == nil {
		return Savepoint{}
	}
	return Savepoint{buffer: t.buffer, writes: t.buffer.Mark()}
}

// Release ends the use of a savepoint.
func (s Savepoint) Release() {
	if s.buffer != nil {
		s.buffer.Unmark(s.writes)
	}
}

// RollBackTo discards the writes, locks and pending schema changes after a savepoint. If that cannot bring back rows, it
// fails, and the transaction must not commit.
func (t *Transaction) RollBackTo(to Savepoint) error {
	t.undoAfter(to.undo)
	if t.owner != nil {
		defer t.owner.ReleaseAfter(to.locks)
	}
	if t.buffer == nil {
		return nil
	}
	savepoint := to.writes
	if t.buffer.RollBackTo(savepoint); t.draft != nil {
		t.rollBackDraft(savepoint)
	}
	lost := t.buffer.Forgot(savepoint)
	for id, last := range t.overwritten {
		if table, ok := t.buffer.SpilledInto(id); ok && last > savepoint {
			lost = table
		}
	}
	if lost == nil {
		return nil
	}
	return wire.Errorf(wire.CodeInvalid, "cannot roll back to the savepoint: the transaction has outgrown its limits, and "+
		"no longer has the rows of table %s.%s as they were then. ROLLBACK the whole transaction",
		lost.Keyspace, lost.Name).WithState(sqlstate.ProgramLimitExceeded)
}

// Commit ends a session's transaction, also if it fails.
func (e *Engine) Commit(ctx context.Context, s *Session, level consistency.Level) (err error) {
	t, warning := s.Transaction, ""
	defer func() {
		if t.RollBack(); warning != "" {
			t.Warnings = []string{warning}
		}
	}()
	if err := e.dropShortLived(ctx, s, level); err != nil {
		return err
	}
	if warning, err = e.commit(ctx, t, level); err == nil {
		t.undo = nil
	}
	e.ConstraintCounts().Count(err)
	return err
}

func (e *Engine) commit(ctx context.Context, t *Transaction, level consistency.Level) (warning string, err error) {
	if t.buffer == nil {
		return "", nil
	}
	if t.owner != nil && t.buffer.Pending() {
		if err := t.owner.Check(); err != nil {
			return "", transaction.LockError(err, "")
		}
	}
	if t.draft == nil {
		return "", e.base.commitRows(ctx, t, level)
	}
	catalog := t.draft.Catalog()
	if warning, err = e.In(t).commitDraft(ctx, t, level); err != nil {
		return warning, err
	}
	return strings.TrimSpace(warning + " " + e.In(t).exec.CommitRewinds(ctx, catalog)), nil
}

func (e *Engine) commitRows(ctx context.Context, t *Transaction, level consistency.Level) error {
	return e.persist(ctx, t, func() error { return e.commitBuffer(ctx, t, level) })
}

// commitBuffer checks the deferred foreign keys, and commits the rows.
func (e *Engine) commitBuffer(ctx context.Context, t *Transaction, level consistency.Level) error {
	if err := e.checkDeferred(ctx, t, level, true); err != nil {
		return err
	}
	if t.owner != nil && t.buffer.Pending() { // the writes may rely on an advisory lock
		if err := t.owner.Check(); err != nil {
			return transaction.LockError(err, "")
		}
	}
	return t.buffer.Commit(ctx, level)
}

// Snapshot fixes which of its transaction's writes a query sees, for a cursor that starts later.
func (e *Engine) Snapshot(ctx context.Context, s *Session, planned *plan.Plan, p *Params) (err error) {
	if st := statementOf(s, planned, p); e.needsBuffer(s.Transaction, planned, &st) {
		p.Buffer, err = e.view(ctx, s.Transaction, st)
	}
	return err
}

func (e *Engine) bufferOf(t *Transaction) *transaction.Buffer {
	if t.buffer == nil {
		t.buffer = transaction.New(e.base.exec, e.Memory(), transaction.Host{Locks: t.owner, Draft: func() *draft.Draft {
			e.beginDraft(t)
			return t.draft
		}})
		t.buffer.UseDraft(cmp.Or(t.draft, e.draft))
	}
	return t.buffer
}

func (e *Engine) view(ctx context.Context, t *Transaction, st transaction.Statement) (exec.Buffered, error) {
	v, err := e.bufferOf(t).Overlay(ctx, st)
	if err == nil {
		err = v.ObserveChildren(ctx)
	}
	if err != nil {
		return nil, err
	}
	return v, nil
}

// cqlWrites returns the writes of a CQL statement, batch or transaction.
func cqlWrites(p *plan.Plan) []*plan.Write {
	switch body := p.Body.(type) {
	case *plan.Write:
		return []*plan.Write{body}
	case *plan.Batch:
		return body.Writes
	case *plan.Transaction:
		return body.Writes
	}
	return nil
}

// writtenBy returns the tables whose rows a statement writes.
func writtenBy(p *plan.Plan) (tables []*schema.Table) {
	for _, w := range cqlWrites(p) {
		tables = append(tables, w.Table)
	}
	if t := writtenBySQL(p); t != nil {
		tables = append(tables, t)
	}
	return tables
}

func writtenBySQL(p *plan.Plan) *schema.Table {
	switch body, ok := p.Body.(*sql.Statement); {
	case ok && body.Write != nil:
		return body.Write.Table
	case ok && body.Copy != nil:
		return body.Copy.Table
	}
	return nil
}

// DependsOnAlone reports whether Transaction.Alone matters to a statement.
func DependsOnAlone(p *plan.Plan) bool {
	body, isSQL := p.Body.(*sql.Statement)
	return isSQL && body.Locks || isDefinition(p) || slices.ContainsFunc(writtenBy(p), (*schema.Table).Transactional)
}

func statementOf(s *Session, planned *plan.Plan, p *Params) transaction.Statement {
	st := transaction.Statement{Level: p.Level}
	st.Writes, st.Linked = reachOf(planned)
	for _, t := range planned.Tables {
		if readBy(planned)(t) {
			st.Reads = append(st.Reads, t)
		}
	}
	st.Block = s.Transaction != nil && (s.Transaction.Block || s.Transaction.tied)
	st.LockTimeout, st.Overwrites = lockTimeout(s), overwrittenBlindly(planned)
	st.Deletes = planned.Kind == "DELETE" && st.Writes != nil
	if body, ok := planned.Body.(*sql.Statement); ok && body.Write != nil {
		st.Skips = body.Write.Key != nil && body.Write.Change == nil
	}
	if t := s.Transaction; t != nil {
		level := s.Settings.Value(settings.Isolation)
		st.Serializable = level == settings.Serializable
		st.Repeatable = st.Serializable || level == settings.RepeatableRead && (st.Block || !t.Alone || t.buffer != nil)
		st.ReadOnly = st.Serializable && (s.Settings.Value(settings.ReadOnly) == "on" || !st.Block && t.Alone && t.buffer == nil && st.Writes == nil)
	}
	if body, ok := planned.Body.(*sql.Statement); ok && body.Locks {
		plain := slices.ContainsFunc(planned.Tables, func(t *schema.Table) bool { return !t.Transactional() })
		st.Locks = st.Block || st.Writes != nil || s.Transaction != nil && (!s.Transaction.Alone || !plain)
		st.Alone = !st.Block && st.Writes == nil && st.Locks && s.Transaction.Alone && s.Transaction.buffer == nil
	}
	return st
}

// overwrittenBlindly returns the columns that a statement sets in existing rows without looking at any of their values.
func overwrittenBlindly(p *plan.Plan) (columns []row.ColumnID) {
	if body, ok := p.Body.(*sql.Statement); ok {
		if body.Write == nil || !body.Write.IsBlindUpdate() || body.Write.Change.Plan == nil {
			return nil
		}
		p = body.Write.Change.Plan
	}
	for _, w := range cqlWrites(p) {
		if w.If == nil && !w.ReadsRow {
			for _, cell := range slices.Concat(w.Cells, w.Statics) {
				columns = append(columns, cell.Column.ID)
			}
		}
	}
	return columns
}

// needsBuffer is false for the statements that run as they would without a transaction.
func (e *Engine) needsBuffer(t *Transaction, planned *plan.Plan, st *transaction.Statement) bool {
	switch {
	case st.Repeatable && st.Block: // the first statement takes the snapshot
		return true
	case !slices.ContainsFunc(planned.Tables, func(t *schema.Table) bool { return !t.Virtual }):
		return false
	case st.Repeatable, st.Locks, t.buffer != nil && t.buffer.Pending():
		return true
	case st.Block:
		return st.Writes != nil || slices.ContainsFunc(planned.Tables, (*schema.Table).Transactional)
	}
	return slices.ContainsFunc(st.Writes, (*schema.Table).Transactional)
}

// runInTransaction runs the first page of a statement of a PostgreSQL connection.
func (e *Engine) runInTransaction(ctx context.Context, s *Session, planned *plan.Plan, p *Params) (*Result, error) {
	t := s.Transaction
	t.lockTimeout = lockTimeout(s)
	switch planned.Body.(type) {
	case planner.SetLanguage, *plan.Nothing:
		return e.runBody(ctx, s, planned, p)
	}
	if t.draft != nil {
		if err := t.draft.Check(); err != nil {
			return nil, err
		}
	}
	if isDefinition(planned) {
		return e.define(ctx, s, planned, p)
	}
	if t.altered != nil {
		var err error
		if e, planned, err = e.lockAltered(ctx, t, planned, readBy(planned)); err != nil {
			return nil, err
		}
	}
	if t.draft != nil && !t.Block {
		return e.runBesideDraft(ctx, s, planned, p)
	}
	return e.runOnRows(ctx, s, planned, p)
}

// runOnRows is runInTransaction for a query or a write.
func (e *Engine) runOnRows(ctx context.Context, s *Session, planned *plan.Plan, p *Params) (*Result, error) {
	t, st := s.Transaction, statementOf(s, planned, p)
	if t.marked && overwrites(planned) {
		defer t.noteOverwritten(st.Writes)
	}
	switch {
	case !e.needsBuffer(t, planned, &st):
		return e.runBody(ctx, s, planned, p)
	case st.Block || st.Serializable && hasTimestamp(planned):
		if err := checkInBlock(planned); err != nil {
			return nil, err
		}
	case hasTimestamp(planned): // the buffer would replace it
		if err := e.flush(ctx, s, p.Level); err != nil {
			return nil, err
		}
		return e.runOutside(ctx, s, planned, p)
	case st.Writes != nil && (t.buffer == nil && t.Alone || t.buffer != nil && t.buffer.Spilled()):
		if t.buffer != nil {
			t.split = t.split || e.draft == nil || !e.draft.Stages(st.Writes[0])
		}
		return e.runAlone(ctx, s, planned, p)
	}
	var res *Result
	t.final = t.final || st.Block || p.Rows != nil
	err := e.persist(ctx, t, func() (err error) {
		res, err = e.runBuffered(ctx, t, step{session: *s, plan: planned, about: st}, p)
		return err
	})
	if err != nil {
		return nil, err
	}
	if t.final = t.final || res.PageState != nil || t.buffer.Charge(planned.Cost+valueBytes(p)) != nil; !t.final {
		t.steps = append(t.steps, step{*s, planned, st, *p, digestOf(res)})
	}
	return res, nil
}

func valueBytes(p *Params) (bytes int) {
	for _, v := range p.Values {
		bytes += len(v)
	}
	return bytes
}

func hasTimestamp(p *plan.Plan) bool {
	batch, _ := p.Body.(*plan.Batch)
	return batch != nil && batch.Timestamp != nil || slices.ContainsFunc(cqlWrites(p), func(w *plan.Write) bool { return w.Timestamp != nil })
}

// checkInBlock refuses the clauses of CQL whose promise a buffered write cannot keep.
func checkInBlock(p *plan.Plan) error {
	if hasTimestamp(p) {
		return wire.Errorf(wire.CodeInvalid, "USING TIMESTAMP is not allowed in a transaction, "+
			"whose writes get the timestamp of COMMIT").WithState(sqlstate.FeatureNotSupported)
	}
	for _, w := range cqlWrites(p) {
		if w.If != nil && !w.Table.Transactional() {
			return wire.Errorf(wire.CodeInvalid, "IF is not allowed in a transaction, because table %s.%s is not transactional: "+
				"run the statement outside BEGIN … COMMIT", w.Table.Keyspace, w.Table.Name).WithState(sqlstate.FeatureNotSupported)
		}
	}
	return nil
}

// runBuffered runs a statement on a transaction's buffer.
func (e *Engine) runBuffered(ctx context.Context, t *Transaction, s step, p *Params) (*Result, error) {
	view, err := e.view(ctx, t, s.about)
	if err != nil {
		return nil, err
	}
	outgrown := t.buffer.Outgrown()
	p.Buffer = view
	res, err := e.runBody(ctx, &s.session, s.plan, p)
	for range maxRestarts {
		if !transaction.IsConflict(err) || !view.(*transaction.Overlay).MissedMovedRow() {
			break
		}
		if view, err = e.view(ctx, t, s.about); err != nil {
			return nil, err
		}
		p.Buffer = view
		res, err = e.runBody(ctx, &s.session, s.plan, p)
	}
	if t.role = s.session.Identity; err == nil && s.about.Linked {
		if err = view.(*transaction.Overlay).Settle(ctx, e.exec, settling(t, p.Level)); err != nil {
			e.Abandon(res.PageState)
		}
	}
	if err != nil && strings.HasPrefix(sqlstate.Of(err), "23") { // it may stem from rows of different moments
		err = cmp.Or(t.buffer.Verify(ctx), err)
	}
	if err != nil {
		return nil, err
	}
	view.(*transaction.Overlay).UnlockSkipped()
	if s.about.Block && !outgrown && t.buffer.Outgrown() {
		res.Warnings = append(res.Warnings, "the transaction has outgrown its limits, so its rows were written at once to "+
			"the tables that it has created: ROLLBACK does not remove them")
	}
	if s.about.Block && s.about.Repeatable {
		if _, err := view.Snapshot(ctx); err != nil {
			e.Abandon(res.PageState)
			return nil, err
		}
	}
	if s.about.Repeatable {
		if warning := t.buffer.SnapshotWarning(s.plan.Tables); warning != "" && !slices.Contains(res.Warnings, warning) {
			res.Warnings = append(res.Warnings, warning)
		}
	}
	return res, nil
}

// runAlone runs a write as a transaction of its own.
func (e *Engine) runAlone(ctx context.Context, s *Session, planned *plan.Plan, p *Params) (res *Result, err error) {
	st := statementOf(s, planned, p)
	st.Alone, st.Repeatable = true, st.Serializable
	t := &Transaction{final: p.Rows != nil, owner: s.Locks, lockTimeout: st.LockTimeout}
	if t.owner == nil {
		own := *s
		t.owner = e.NewOwner(0)
		own.Locks = t.owner
		defer t.Detach()
		if err := e.AwaitLocks(ctx, &own, planned); err != nil {
			return nil, err
		}
	}
	if t.owner != nil {
		t.lockMark = t.owner.Mark()
	}
	defer t.RollBack()
	defer func() { p.Buffer = nil }()
	if writtenBySQL(planned) == nil && !st.Serializable { // CQL's statements are atomic by themselves
		st.Direct = true
	}
	err = e.persist(ctx, t, func() (err error) {
		if res, err = e.runBuffered(ctx, t, step{session: *s, plan: planned, about: st}, p); err == nil {
			if err = e.commitAlone(ctx, t, p.Level, res); err != nil {
				e.Abandon(res.PageState)
			}
		}
		if sqlstate.Of(err) == sqlstate.DeadlockDetected && !t.final { // without its row locks it is a conflict like any other
			t.owner.ReleaseAfter(t.lockMark)
			err = exec.WireError(err).WithState("40001")
		}
		t.final = t.final || err != nil && (!e.tablesUnchanged(planned) || e.drafts.Locked(e.draft, st.Writes))
		return err
	})
	if err != nil {
		return nil, err
	}
	return res, nil
}

// commitAlone commits a single statement, which has a draft only if it is large.
func (e *Engine) commitAlone(ctx context.Context, t *Transaction, level consistency.Level, res *Result) error {
	if err := e.commitBuffer(ctx, t, level); err != nil || t.draft == nil {
		return err
	}
	warning, err := t.draft.Commit(ctx)
	if warning != "" {
		res.Warnings = append(res.Warnings, warning)
	}
	return err
}

func (e *Engine) tablesUnchanged(p *plan.Plan) bool {
	return (&plan.Plan{Tables: p.Tables}).Valid(e.exec.Schema())
}

// persist calls try. After a conflict it runs the transaction's steps on a new buffer, and calls try again.
func (e *Engine) persist(ctx context.Context, t *Transaction, try func() error) error {
	err := try()
	for attempt, begun := 0, time.Now(); transaction.IsConflict(err); attempt++ {
		if t.final || t.Block || t.buffer.Unbuffered() || t.buffer.Large() || time.Since(begun) > MaxRetryTime {
			break
		}
		select {
		case <-time.After(rand.N(min(maxRetryPause, time.Millisecond<<min(attempt, 16)))):
		case <-ctx.Done():
			return err
		}
		failed := t.buffer
		t.buffer = failed.Again(e.Memory(), len(t.steps) == 0)
		failed.Close()
		if err = e.replay(ctx, t, err); err == nil {
			err = try()
		}
	}
	return err
}

// replay runs a transaction's steps again. It returns the conflict if the client was told something else before.
func (e *Engine) replay(ctx context.Context, t *Transaction, conflict error) error {
	for _, s := range t.steps {
		if t.final = !e.tablesUnchanged(s.plan); t.final {
			return conflict
		}
		s.about.Repeated = true
		res, err := e.runBuffered(ctx, t, s, &s.params)
		if err != nil {
			return err
		}
		e.Abandon(res.PageState)
		if t.final = res.PageState != nil || digestOf(res) != s.result; t.final {
			return conflict
		}
	}
	return nil
}
