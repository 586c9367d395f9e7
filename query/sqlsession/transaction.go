package sqlsession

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
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/transaction"
	"github.com/nodedb/nodedb/query/transaction/draft"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
)

const (
	// MaxRetryTime is how long the node repeats statements outside a transaction block that conflict with others.
	MaxRetryTime = 10 * time.Second
	// maxRetryPause bounds the random pause before an attempt.
	maxRetryPause = 64 * time.Millisecond
	// maxRestarts is how often a statement starts again because a row has changed while it waited for the lock.
	maxRestarts = 16
)

// Transaction has the reads, writes, schema changes and locks of a session's current transaction. The zero value is an
// empty transaction. It is not safe for concurrent use. The caller must end it with Commit or RollBack.
type Transaction struct {
	Block bool // BEGIN has run
	Alone bool // no statement follows the next one before the transaction ends, and that is no part of a query string
	Last  bool // likewise, but the statement may be the last of a query string
	piped bool // the statement is no part of a query string, and others may follow it before Sync

	flushed bool // the client has asked for the results of queries before the transaction's end

	warning string // of the commit; it outlasts the transaction, until the client has it

	owner       *locks.Owner  // the session's locks, or nil
	lockMark    int64         // the owner's locks up to this mark outlast the transaction
	lockTimeout time.Duration // the lock_timeout of the running statement

	buffer *transaction.Buffer // nil until a statement requires a buffer
	role   string              // the role that runs the statements
	marked bool                // the transaction has had a savepoint

	draft   *draft.Draft // nil until the transaction changes the schema, or is large
	engine  Engine       // plans and runs statements under draft
	unknown bool         // the rows may or may not have committed
	// shortLived has the ids of the temporary tables with ON COMMIT DROP.
	shortLived [][16]byte
	// undo reverses the effects that are neither rows nor schema changes. A rollback runs the last function first.
	undo []func()

	// Without BEGIN, steps run again after a conflict. The client cannot notice that, if each returns the same result.
	steps []step
	final bool // the steps cannot run again

	// overtaken says that the last statement has failed beside a schema change, and has left nothing in the buffer.
	overtaken bool
}

// step is a statement that has run, with the digest of its result.
type step struct {
	session *Session
	plan    *plan.Plan
	about   transaction.Statement
	params  exec.Params
	result  [sha256.Size]byte
}

func digestOf(res *exec.Result) [sha256.Size]byte { return sha256.Sum256(res.Rows) }

// RollBack discards the transaction's writes, releases its locks, and leaves an empty transaction.
func (t *Transaction) RollBack() {
	t.undoAfter(0) // the transaction still has its locks and staged tables
	if t.buffer != nil {
		t.buffer.Close()
	}
	if t.draft != nil {
		t.draft.Close(t.unknown)
	}
	if t.owner != nil {
		t.owner.ReleaseAfter(t.lockMark)
	}
	*t = Transaction{owner: t.owner, lockMark: t.lockMark, warning: t.warning}
}

func (t *Transaction) undoAfter(kept int) {
	for ; len(t.undo) > kept; t.undo = t.undo[:len(t.undo)-1] {
		t.undo[len(t.undo)-1]()
	}
}

// HasBuffer is false if the transaction has nothing to commit.
func (t *Transaction) HasBuffer() bool { return t.buffer != nil }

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
	if lost == nil {
		return nil
	}
	return wire.Errorf(wire.CodeInvalid, "cannot roll back to the savepoint: the transaction has written so much that it "+
		"no longer has the rows of table %s as they were then. ROLLBACK the whole transaction",
		lost.FullName()).WithState(sqlstate.ProgramLimitExceeded)
}

// Commit ends a session's transaction, also if it fails.
func (t *Transaction) Commit(ctx context.Context, e Engine, s *Session, level consistency.Level) (err error) {
	defer t.RollBack()
	if err := t.dropShortLived(ctx, e, s, level); err != nil {
		return err
	}
	if t.warning, err = t.commit(ctx, e, level); err == nil {
		err = t.draft.CheckNoLayersLeft()
	}
	if err == nil {
		t.undo = nil
	}
	e.Executor().ConstraintCounts().Count(err)
	return err
}

func (t *Transaction) commit(ctx context.Context, e Engine, level consistency.Level) (warning string, err error) {
	if t.buffer == nil {
		return "", nil
	}
	if err := t.checkLocks(); err != nil {
		return "", err
	}
	if err := t.settleDeferred(ctx, e, level); err != nil {
		return "", err
	}
	if t.draft == nil {
		if err := t.commitRows(ctx, e.Under(nil), level); err != nil {
			return "", rowsOnly(err, t.buffer.Large())
		}
		if t.draft != nil { // its steps have run again after a conflict, and have made it large
			return t.draft.Commit(ctx)
		}
		return "", nil
	}
	catalog := t.draft.Catalog()
	if warning, err = t.commitDraft(ctx, t.Engine(e), level); err != nil {
		return warning, err
	}
	return strings.TrimSpace(warning + " " + t.Engine(e).Executor().Sequences().CommitRewinds(ctx, catalog)), nil
}

func (t *Transaction) commitRows(ctx context.Context, e Engine, level consistency.Level) error {
	return t.persist(ctx, e, func() error { return t.commitBuffer(ctx, e, level) })
}

// commitBuffer checks the deferred constraints, and commits the rows.
func (t *Transaction) commitBuffer(ctx context.Context, e Engine, level consistency.Level) error {
	if err := t.checkDeferred(ctx, e, level, transaction.InCommit); err != nil {
		return err
	}
	if err := t.buffer.PrepareCommit(ctx); err != nil {
		return err
	}
	if err := t.checkLocks(); err != nil {
		return err
	}
	return t.buffer.Commit(ctx, level)
}

// checkLocks fails if the transaction has writes and has lost its locks. The writes may rely on an advisory lock.
func (t *Transaction) checkLocks() error {
	if t.owner == nil || !t.buffer.Pending() {
		return nil
	}
	return transaction.LockError(t.owner.Check(), "")
}

func (t *Transaction) openBuffer(e Engine) *transaction.Buffer {
	if t.buffer == nil {
		t.buffer = transaction.New(e.Under(nil).Executor(), e.Executor().Memory(), transaction.Host{Locks: t.owner, Draft: func() *draft.Draft {
			t.beginDraft(e)
			return t.draft
		}})
		t.buffer.Schema.UseDraft(cmp.Or(t.draft, e.Draft()))
	}
	return t.buffer
}

func (t *Transaction) view(ctx context.Context, e Engine, st transaction.Statement) (exec.Buffered, error) {
	v, err := t.openBuffer(e).Overlay(ctx, st)
	if err == nil {
		err = v.ObserveChildren(ctx)
	}
	if err != nil {
		return nil, err
	}
	return v, nil
}

// WrittenBy returns the tables whose rows a statement writes. The caller must not change the result.
func WrittenBy(p *plan.Plan) (tables []*schema.Table) {
	if body, ok := p.Body.(*sql.Statement); ok && body.Compound {
		for _, w := range body.AllWrites {
			if !slices.Contains(tables, w.Table) {
				tables = append(tables, w.Table)
			}
		}
		return tables
	}
	if i := slices.Index(p.Tables, writtenBySQL(p)); i >= 0 {
		return p.Tables[i : i+1 : i+1]
	}
	for _, w := range p.Writes() {
		tables = append(tables, w.Table)
	}
	if t := writtenBySQL(p); t != nil {
		tables = append(tables, t)
	}
	return tables
}

// writtenBySQL returns the table of a SQL write, or nil. Of several tables, which are all transactional, it returns one.
func writtenBySQL(p *plan.Plan) *schema.Table {
	switch body, ok := p.Body.(*sql.Statement); {
	case ok && body.AllWrites != nil:
		return body.AllWrites[0].Table
	case ok && body.Copy != nil:
		return body.Copy.Table
	}
	return nil
}

// DependsOnAlone reports whether Transaction.Alone matters to a statement.
func DependsOnAlone(p *plan.Plan) bool {
	body, isSQL := p.Body.(*sql.Statement)
	return isSQL && body.Locks || exec.AgainOf(p) != exec.AgainReads || WrittenBy(p) != nil ||
		slices.ContainsFunc(p.Tables, lacksSnapshots)
}

func statementOf(s *Session, planned *plan.Plan, p *exec.Params) transaction.Statement {
	st := transaction.Statement{Level: p.Level}
	st.Writes, st.Linked = reachOf(planned)
	if st.Writes == nil || overwrites(planned) {
		st.Reads = planned.Tables
	} else {
		for _, t := range planned.Tables {
			if readBy(planned)(t) {
				st.Reads = append(st.Reads, t)
			}
		}
	}
	st.Block = s.Transaction != nil && s.Transaction.Block
	st.LockTimeout, st.LosesUpdates = lockTimeout(s), s.Settings.LosesUpdates()
	switch body, isSQL := planned.Body.(*sql.Statement); {
	case !isSQL:
		st.Intent, st.AddsRows = planned.Intent(), addsRows(planned)
	case body.Compound:
		st.Compound = true
	case body.Write != nil:
		st.Intent, st.MayFailLate = body.Write.Intent(), body.Write.MayFailLate
		st.Blind = !body.Write.Table.Transactional() && body.DeletesByKeysAlone()
		st.AddsRows = body.Write.Kind == "INSERT" && addsRows(body.Write.Blind.Plan)
	}
	if t := s.Transaction; t != nil {
		level := s.Settings.Value(settings.Isolation)
		st.Serializable = level == settings.Serializable
		st.Repeatable = st.Serializable || level == settings.RepeatableRead && (st.Block || !t.Alone || t.buffer != nil)
		st.ReadOnly = st.Serializable && (s.Settings.Value(settings.ReadOnly) == "on" ||
			!st.Block && t.Alone && t.buffer == nil && st.Writes == nil)
	}
	if body, ok := planned.Body.(*sql.Statement); ok && body.Locks {
		plain := slices.ContainsFunc(planned.Tables, func(t *schema.Table) bool { return !t.Transactional() })
		st.Locks = st.Block || st.Writes != nil || s.Transaction != nil && (!s.Transaction.Alone || !plain)
		st.Alone = !st.Block && st.Writes == nil && st.Locks && s.Transaction.Alone && s.Transaction.buffer == nil
	}
	return st
}

// needsBuffer is false for the statements that run as they would without a transaction.
func (t *Transaction) needsBuffer(planned *plan.Plan, st *transaction.Statement) bool {
	switch {
	case st.Repeatable && st.Block: // the first statement takes the snapshot
		return true
	case !slices.ContainsFunc(planned.Tables, func(t *schema.Table) bool { return !t.Virtual }):
		return false
	case st.Repeatable, st.Locks, st.Watches != nil, st.Informed, t.buffer != nil && t.buffer.Pending():
		return true
	case st.Block:
		return st.Writes != nil || slices.ContainsFunc(planned.Tables, (*schema.Table).Transactional)
	}
	return st.Writes != nil && !t.standsAlone() || slices.ContainsFunc(st.Writes, (*schema.Table).Transactional)
}

// run runs the first page of a statement in the transaction.
func (t *Transaction) run(ctx context.Context, e Engine, s *Session, planned *plan.Plan, p *exec.Params) (*exec.Result, error) {
	t.lockTimeout, t.overtaken = lockTimeout(s), false
	if _, nothing := planned.Body.(*plan.Nothing); nothing {
		return e.RunBody(ctx, s, planned, p)
	}
	if t.draft != nil {
		if err := t.draft.Check(); err != nil {
			return nil, err
		}
	}
	if IsDefinition(planned) {
		return t.define(ctx, e, s, planned, p)
	}
	return t.runOnRows(ctx, e, s, planned, p)
}

// runOnRows runs a query or a write.
func (t *Transaction) runOnRows(ctx context.Context, e Engine, s *Session, planned *plan.Plan, p *exec.Params) (*exec.Result, error) {
	st := statementOf(s, planned, p)
	searched, err := t.admitReads(e, s, planned, &st)
	if err != nil {
		return nil, err
	}
	if searched != nil {
		defer t.buffer.NoteScan(searched)
	}
	switch {
	case !t.needsBuffer(planned, &st):
		return e.RunBody(ctx, s, planned, p)
	case hasTimestamp(planned) && t.standsAlone() && !st.Serializable && !st.Informed: // the buffer would replace the timestamp
		return t.runOutside(ctx, e, s, planned, p)
	case st.Writes != nil && !st.Block && t.buffer == nil && t.Alone && !hasTimestamp(planned):
		return s.runAlone(ctx, e, planned, p)
	case t.draft == nil || !t.buffer.WritesDirectly(&st):
		if err := checkBuffered(planned); err != nil {
			return nil, err
		}
	}
	var res *exec.Result
	t.final = t.final || st.Block || p.Rows != nil
	err = t.persist(ctx, e, func() (err error) {
		res, err = t.runBuffered(ctx, e, step{session: s, plan: planned, about: st}, p)
		return err
	})
	if err != nil {
		return nil, err
	}
	if t.final = t.final || res.PageState != nil || t.buffer.Charge(planned.Cost+p.ValueBytes()) != nil; !t.final {
		t.steps = append(t.steps, step{new(*s), planned, st, *p, digestOf(res)})
	}
	return res, nil
}

// mayRestart reports whether a write starts again after a conflict, where PostgreSQL would evaluate the changed row
// again. The write keeps its locks, so the same row cannot stop it twice.
func (s *step) mayRestart() bool {
	body, isSQL := s.plan.Body.(*sql.Statement)
	return s.about.LosesUpdates && !s.about.Repeatable && !s.about.Alone && isSQL && !body.Effects && overwrites(s.plan)
}

// runBuffered runs a statement on a transaction's buffer.
func (t *Transaction) runBuffered(ctx context.Context, e Engine, s step, p *exec.Params) (*exec.Result, error) {
	var before int64
	if body, isSQL := s.plan.Body.(*sql.Statement); isSQL && body.ReadsLate { // its writes must not join a layer that it reads
		before = t.openBuffer(e).Mark()
		defer t.buffer.Unmark(before)
	} else if s.mayRestart() || s.writesAndReadsOthers() {
		before = t.openBuffer(e).Mark()
		t.buffer.Unmark(before) // a restart is too rare to be worth a layer
	}
	view, err := t.view(ctx, e, s.about)
	if err != nil {
		return nil, err
	}
	p.Buffer = view
	res, err := e.RunBody(ctx, s.session, s.plan, p)
	for range maxRestarts {
		if !s.about.Repeated && isOvertaken(e, s.plan, err) && t.undoOvertaken(&s, view.(*transaction.Overlay), before) {
			t.overtaken = true
			return nil, err
		}
		if !transaction.IsConflict(err) {
			break
		}
		if undone := s.mayRestart() && t.undoStatement(before); !undone && !view.(*transaction.Overlay).MissedMovedRow() {
			break
		}
		if view, err = t.view(ctx, e, s.about); err != nil {
			return nil, err
		}
		p.Buffer = view
		res, err = e.RunBody(ctx, s.session, s.plan, p)
	}
	if t.role = s.session.Identity; err == nil && s.about.Linked {
		if err = view.(*transaction.Overlay).Settle(ctx, e.Executor(), settling(t, p.Level)); err != nil {
			e.Abandon(res.PageState)
		}
	}
	if err != nil && strings.HasPrefix(sqlstate.Of(err), "23") { // the violation may stem from rows of different moments
		err = cmp.Or(t.buffer.Verify(ctx), err)
	}
	if err != nil {
		return nil, err
	}
	view.(*transaction.Overlay).UnlockSkipped()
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
func (s *Session) runAlone(ctx context.Context, e Engine, planned *plan.Plan, p *exec.Params) (res *exec.Result, err error) {
	st := statementOf(s, planned, p)
	st.Alone, st.Repeatable = true, st.Serializable
	// A second draft could not see a table that the session's draft stages. Nobody else can either, so the rows may spill.
	st.KeepsSize = e.Draft() != nil && slices.ContainsFunc(st.Writes, e.Draft().Stages)
	t := &Transaction{final: p.Rows != nil, owner: s.Locks, lockTimeout: st.LockTimeout}
	if t.owner == nil {
		t.owner = newOwner(e, 0)
		defer t.Detach()
		if err := (locker{s.Transaction.Engine(e), s, t.owner}).await(ctx, planned); err != nil {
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
	err = t.persist(ctx, e, func() (err error) {
		if res, err = t.runBuffered(ctx, e, step{session: s, plan: planned, about: st}, p); err == nil {
			if err = t.commitAlone(ctx, e, p.Level, res); err != nil {
				e.Abandon(res.PageState)
			}
		}
		if sqlstate.Of(err) == sqlstate.DeadlockDetected && !t.final { // without its row locks it is a conflict like any other
			t.owner.ReleaseAfter(t.lockMark)
			err = exec.WireError(err).WithState("40001")
		}
		t.final = t.final || err != nil && (!tablesUnchanged(e, planned) || e.Drafts().Locked(e.Draft(), st.Writes))
		return err
	})
	if err != nil {
		if s.Transaction != nil {
			s.Transaction.overtaken = !t.buffer.Unbuffered() && isOvertaken(e, planned, err)
		}
		return nil, err
	}
	return res, nil
}

// commitAlone commits a single statement, which has a draft only if it is large.
func (t *Transaction) commitAlone(ctx context.Context, e Engine, level consistency.Level, res *exec.Result) error {
	if err := t.checkDeferred(ctx, e, level, transaction.BeforeCommit); err != nil {
		return err
	}
	if err := t.commitBuffer(ctx, e, level); err != nil || t.draft == nil {
		return rowsOnly(err, t.buffer.Large())
	}
	warning, err := t.draft.Commit(ctx)
	if warning != "" {
		res.Warnings = append(res.Warnings, warning)
	}
	return err
}

// tablesUnchanged ignores the new epochs that the commit of a large transaction gives to tables.
func tablesUnchanged(e Engine, p *plan.Plan) bool {
	names := e.Executor().Schema()
	others := slices.DeleteFunc(slices.Clone(p.Tables), func(t *schema.Table) bool {
		now, exists := names.Catalog.Table(t.Keyspace, t.Name)
		return exists && now.Epoch != t.Epoch && now.SameButForEpoch(t) &&
			len(names.Catalog.LinksTo(now)) == len(cmp.Or(p.Catalog, names.Catalog).LinksTo(t))
	})
	return (&plan.Plan{Tables: others}).Valid(names)
}

// persist calls try. After a conflict it runs the transaction's steps on a new buffer, and calls try again.
func (t *Transaction) persist(ctx context.Context, e Engine, try func() error) error {
	err := try()
	for attempt, begun := 0, time.Now(); transaction.IsConflict(err); attempt++ {
		if t.final || t.overtaken || t.Block || t.buffer.Unbuffered() || time.Since(begun) > MaxRetryTime {
			break
		}
		if t.buffer.Large() && (!t.draft.HasOnlyRows() || t.draft.DiscardRows(ctx) != nil) {
			break
		}
		if clock.Sleep(ctx, rand.N(min(maxRetryPause, time.Millisecond<<min(attempt, 16)))) != nil {
			return err
		}
		failed := t.buffer
		t.buffer = failed.Again(e.Executor().Memory())
		failed.Close()
		if err = t.replay(ctx, e, err); err == nil {
			err = try()
		}
	}
	return err
}

// replay runs a transaction's steps again. It returns the conflict if the client was told something else before.
func (t *Transaction) replay(ctx context.Context, e Engine, conflict error) error {
	for _, s := range t.steps {
		if t.final = !tablesUnchanged(e, s.plan); t.final {
			return conflict
		}
		s.about.Repeated = true
		res, err := t.runBuffered(ctx, e, s, &s.params)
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
