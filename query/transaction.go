package query

import (
	"context"
	"crypto/sha256"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/plan"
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
)

// Transaction is the data side of a PostgreSQL connection's current transaction. The zero value is an empty one. It is
// not safe for concurrent use. The connection must end it with Engine.Commit or RollBack.
type Transaction struct {
	Block bool // BEGIN has run
	Alone bool // no statement follows the next one before the transaction ends

	Warnings []string // of the last Commit

	buffer *transaction.Buffer // nil until a statement needs it
	warned bool                // of schema changes
	marked bool                // it has had a savepoint

	draft   *draft.Draft // nil until a statement drops, truncates or renames something
	engine  *Engine      // the one that plans under draft
	unknown bool         // its rows may or may not have committed
	// overwritten has, for each table, a savepoint after its last UPDATE or DELETE.
	overwritten map[row.StorageID]int64
	// altered has the tables that it has altered without a draft, until it locks them.
	altered []row.StorageID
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

// RollBack discards the transaction's writes, and leaves an empty transaction.
func (t *Transaction) RollBack() {
	if t.buffer != nil {
		t.buffer.Close()
	}
	if t.draft != nil {
		t.draft.Close(t.unknown)
	}
	*t = Transaction{}
}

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

// Savepoint returns a state that RollBackTo can return to.
func (t *Transaction) Savepoint() int64 {
	if t.marked = true; t.buffer == nil {
		return 0
	}
	savepoint := t.buffer.Mark()
	if t.draft != nil {
		t.draft.Mark(savepoint)
	}
	return savepoint
}

// RollBackTo discards the writes and the pending schema changes after a savepoint. If that cannot bring back rows, it
// fails, and the transaction must not commit.
func (t *Transaction) RollBackTo(savepoint int64) error {
	if t.buffer == nil {
		return nil
	}
	if t.buffer.RollBackTo(savepoint); t.draft != nil {
		t.draft.RollBackTo(savepoint)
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
	switch e = e.In(t); {
	case t.buffer == nil:
		return nil
	case t.draft == nil:
		return e.commitRows(ctx, t, level)
	}
	warning, err = e.commitDraft(ctx, t, level)
	return err
}

func (e *Engine) commitRows(ctx context.Context, t *Transaction, level consistency.Level) error {
	return e.persist(ctx, t, func() error { return t.buffer.Commit(ctx, level) })
}

// Snapshot fixes which of its transaction's writes a query sees, for a cursor that starts later.
func (e *Engine) Snapshot(s *Session, planned *plan.Plan, p *Params) (err error) {
	if st := statementOf(s, planned, p); e.needsBuffer(s.Transaction, planned, &st) {
		p.Buffer, err = e.view(s.Transaction, st)
	}
	return err
}

func (e *Engine) bufferOf(t *Transaction) *transaction.Buffer {
	if t.buffer == nil {
		t.buffer = transaction.New(e.base.exec, e.Memory())
		t.buffer.UseDraft(e.draft)
	}
	return t.buffer
}

func (e *Engine) view(t *Transaction, st transaction.Statement) (exec.Buffered, error) {
	v, err := e.bufferOf(t).View(st)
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
	st := transaction.Statement{Writes: writtenBy(planned), Level: p.Level}
	st.Block = s.Transaction != nil && (s.Transaction.Block || s.Transaction.tied)
	st.Serializable = s.Transaction != nil && s.Settings.Value(settings.Isolation) == settings.Serializable
	if body, ok := planned.Body.(*sql.Statement); ok {
		st.Locks = body.Locks && (st.Block || st.Writes != nil || s.Transaction != nil && !s.Transaction.Alone)
	}
	return st
}

// needsBuffer is false for the statements that run as they would without a transaction.
func (e *Engine) needsBuffer(t *Transaction, planned *plan.Plan, st *transaction.Statement) bool {
	switch {
	case !slices.ContainsFunc(planned.Tables, func(t *schema.Table) bool { return !t.Virtual }):
		return false
	case st.Serializable, st.Locks, t.buffer != nil && t.buffer.Pending():
		return true
	case st.Block:
		return st.Writes != nil || slices.ContainsFunc(planned.Tables, (*schema.Table).Transactional)
	}
	return slices.ContainsFunc(st.Writes, (*schema.Table).Transactional)
}

// runInTransaction runs the first page of a statement of a PostgreSQL connection.
func (e *Engine) runInTransaction(ctx context.Context, s *Session, planned *plan.Plan, p *Params) (*Result, error) {
	t := s.Transaction
	switch planned.Body.(type) {
	case setLanguage, *plan.Nothing:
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
	first := t.buffer == nil
	var err error
	if p.Buffer, err = e.view(t, s.about); err != nil {
		return nil, err
	}
	outgrown := t.buffer.Outgrown()
	res, err := e.runBody(ctx, &s.session, s.plan, p)
	if err == nil && t.buffer.Yielded() {
		res.Warnings = append(res.Warnings, "the transaction has given up some row locks to make room: COMMIT checks that those "+
			"rows are unchanged, but does not conflict with another FOR UPDATE of them")
	}
	switch {
	case err != nil && strings.HasPrefix(sqlstate.Of(err), "23"): // it may stem from rows of different moments
		if stale := t.buffer.Verify(ctx, true); stale != nil {
			return nil, stale
		}
	case err != nil, !s.about.Block:
	case !outgrown && t.buffer.Outgrown():
		res.Warnings = append(res.Warnings, "the transaction has outgrown its limits, so its rows were written at once to "+
			"the tables that it has created: ROLLBACK does not remove them")
	case !first:
		if err := t.buffer.Verify(ctx, false); err != nil {
			e.Abandon(res.PageState)
			return nil, err
		}
	}
	return res, err
}

// runAlone runs a write as a transaction of its own.
func (e *Engine) runAlone(ctx context.Context, s *Session, planned *plan.Plan, p *Params) (res *Result, err error) {
	st := statementOf(s, planned, p)
	if writtenBySQL(planned) == nil && !st.Serializable { // CQL's statements are atomic by themselves
		return e.runBody(ctx, s, planned, p)
	}
	st.Alone = true
	t := &Transaction{final: p.Rows != nil}
	defer t.RollBack()
	defer func() { p.Buffer = nil }()
	err = e.persist(ctx, t, func() (err error) {
		if res, err = e.runBuffered(ctx, t, step{session: *s, plan: planned, about: st}, p); err == nil {
			if err = t.buffer.Commit(ctx, p.Level); err != nil {
				e.Abandon(res.PageState)
			}
		}
		t.final = t.final || err != nil && (!e.tablesUnchanged(planned) || e.drafts.Locked(e.draft, st.Writes))
		return err
	})
	if err != nil {
		return nil, err
	}
	return res, nil
}

func (e *Engine) tablesUnchanged(p *plan.Plan) bool {
	return (&plan.Plan{Tables: p.Tables}).Valid(e.exec.Schema())
}

// persist calls try. After a conflict it runs the transaction's steps on a new buffer, and calls try again.
func (e *Engine) persist(ctx context.Context, t *Transaction, try func() error) error {
	err := try()
	for attempt, begun := 0, time.Now(); transaction.IsConflict(err); attempt++ {
		if t.final || t.Block || t.buffer.Unbuffered() || time.Since(begun) > MaxRetryTime {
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
