package sqlsession

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/nodedb/nodedb/coordinator/locks"
	"github.com/nodedb/nodedb/query/activity"
	"github.com/nodedb/nodedb/query/constraints"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/ddl"
	"github.com/nodedb/nodedb/query/sql/distributed"
	"github.com/nodedb/nodedb/query/transaction"
	"github.com/nodedb/nodedb/query/transaction/draft"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// newOwner returns an owner of locks. pid is that of a PostgreSQL connection, or 0.
func newOwner(e Engine, pid int32) *locks.Owner { return e.Executor().Cluster().Locks().NewOwner(pid) }

// Attach gives a session its transaction and its locks. The caller must call Detach.
func (s *Session) Attach(e Engine, t *Transaction, pid int32) {
	s.Transaction, s.Locks = t, newOwner(e, pid)
	t.owner = s.Locks
}

// Detach rolls the transaction of a session back, and releases all its locks.
func (t *Transaction) Detach() {
	if t.RollBack(); t.owner != nil {
		t.owner.Close()
	}
}

func lockTimeout(s *Session) time.Duration {
	if s.Settings == nil {
		return 0
	}
	return s.Settings.Timeout(settings.LockTimeout)
}

// AwaitLocks takes the table locks of a statement. The plan may be outdated afterwards.
func (s *Session) AwaitLocks(ctx context.Context, e Engine, p *plan.Plan) error {
	return locker{s.Transaction.Engine(e), s, s.Locks}.await(ctx, p)
}

// locker takes the locks of one statement on tables, views, enums and sequences. Only transactional tables have locks.
type locker struct {
	engine  Engine
	session *Session
	owner   *locks.Owner // the session's, or else the statement's own; nil: nothing is locked
}

// permits reports whether the session may run a plan. A statement that will be refused must not hold up others.
func (l locker) permits(p *plan.Plan) bool { return l.engine.CheckPlan(l.session, p) == nil }

func (l locker) await(ctx context.Context, p *plan.Plan) (err error) {
	if l.owner != nil {
		if err := l.owner.Check(); err != nil {
			return transaction.LockError(err, "")
		}
		if p, err = l.lockCurrentTables(ctx, p); err != nil {
			return err
		}
	}
	if !l.engine.Drafts().AnyLocks() {
		return nil
	}
	awaited, _ := reachOf(p)
	for _, t := range p.Tables {
		if distributed.Rewritten(l.engine.Executor().Cluster().Catalog(), t) { // reading it would fail
			awaited = append(slices.Clip(awaited), t)
		}
	}
	// The lock in the catalog outlives the other one for a moment, and for longer if its node has failed.
	return l.engine.Drafts().AwaitLocks(ctx, l.engine.Draft(), awaited, cmp.Or(lockTimeout(l.session), draft.LockPatience))
}

// lockCurrentTables locks again if the catalog has changed during the wait, because a name may mean another table by then.
// It returns the plan whose tables it has locked.
func (l locker) lockCurrentTables(ctx context.Context, p *plan.Plan) (*plan.Plan, error) {
	for range maxRelocks {
		catalog := l.engine.Catalog()
		if err := l.lockTables(ctx, p); err != nil || l.engine.Catalog() == catalog {
			return p, err
		}
		renewed, err := l.engine.Renew(ctx, p)
		if err != nil {
			break // the caller's own renewal reports it
		}
		p = renewed
	}
	return p, nil
}

// maxRelocks bounds the attempts of lockCurrentTables. COMMIT validates a statement that lacks a lock.
const maxRelocks = 4

func (l locker) lockTables(ctx context.Context, p *plan.Plan) error {
	for i := 0; i < len(p.Numbered) && l.permits(p); i++ { // a schema change may be moving their sequences
		if err := l.lockTable(ctx, p.Numbered[i], locks.AccessShare, locks.Wait); err != nil {
			return err
		}
	}
	if change, ok := p.Body.(*plan.Change); ok && change.Op == schema.CreateSQLView {
		return l.lockView(ctx, p, plan.Object{Keyspace: change.Keyspace, Name: change.Name})
	}
	if IsDefinition(p) {
		return l.awaitWriters(ctx, p)
	}
	if err := l.lockSequences(ctx, p); err != nil {
		return err
	}
	if !slices.ContainsFunc(p.Tables, (*schema.Table).Transactional) || !l.permits(p) {
		return nil
	}
	written, linked := reachOf(p)
	read, tables := locks.Read, p.Tables
	if linked {
		tables = slices.Concat(tables, written)
	}
	if body, ok := p.Body.(*sql.Statement); ok && body.Locks {
		read = locks.RowShare
	}
	for _, t := range tables {
		mode := read
		if slices.ContainsFunc(written, func(w *schema.Table) bool { return w.ID == t.ID }) {
			mode = locks.RowExclusive
		}
		if err := l.lockTable(ctx, t, mode, locks.Wait); err != nil {
			return err
		}
	}
	return nil
}

// lockSequences keeps the sequences that a statement draws from as they are, until its transaction ends.
func (l locker) lockSequences(ctx context.Context, p *plan.Plan) error {
	body, isSQL := p.Body.(*sql.Statement)
	if !isSQL || !body.Draws || !l.permits(p) {
		return nil
	}
	sequences := slices.DeleteFunc(slices.Clone(p.Objects), func(o plan.Object) bool {
		t, exists := l.engine.Catalog().Table(o.Keyspace, o.Name)
		return o.IsType || !exists || !t.Options.IsSequence()
	})
	return l.lockObjects(ctx, sequences, locks.AccessShare)
}

// exclusiveKinds has the schema changes that wait for the writers of their tables, with the permission that each requires.
var exclusiveKinds = map[string]schema.Permissions{
	"ALTER TABLE": schema.MayAlter, "DROP TABLE": schema.MayDrop,
	"TRUNCATE TABLE": schema.MayTruncate, "TRUNCATE": schema.MayTruncate,
}

// awaitWriters waits for the transactions that a schema change would make fail. An ALTER TABLE or CREATE INDEX
// that is all of its transaction then lets others write beside it, but not alter the table.
func (l locker) awaitWriters(ctx context.Context, p *plan.Plan) error {
	may, exclusive := exclusiveKinds[p.Kind]
	mode := locks.Sole
	body, isSQL := p.Body.(*ddl.Statement)
	concurrent := isSQL && body.Concurrently && l.session.Transaction.isOneStatement()
	if _, unique := readsRows(p); unique && p.Kind == "CREATE INDEX" && !concurrent {
		may, exclusive, mode = schema.MayAlter, true, locks.SoleWriter
	} else if p.Kind == "CREATE INDEX" { // it takes turns with schema changes, but not with writers
		may, exclusive, mode = schema.MayAlter, true, locks.RowShare
	}
	for _, t := range namedBy(p, l.engine.Catalog()) {
		needs := &plan.Plan{Kind: p.Kind, Needs: []plan.Need{{May: may, On: schema.TableResource(t.Keyspace, t.Name)}}}
		if !exclusive || !t.Transactional() || !l.permits(needs) {
			continue
		}
		if isSQL && body.OnlyValidates() { // its draft takes a weaker lock
			continue
		}
		tx := l.session.Transaction
		online := may == schema.MayAlter && tx.isOneStatement()
		if online { // an earlier attempt of lockCurrentTables may have taken this lock
			l.owner.Release(locks.Table(t), locks.AccessShare)
		}
		if err := l.lockTable(ctx, t, mode, locks.Wait); err != nil {
			return err
		}
		if online {
			if err := l.lockTable(ctx, t, locks.AccessShare, locks.Wait); err != nil {
				return err
			}
			if concurrent || !isSQL || !body.OnlyAddsUnique() { // otherwise beforeBuild does
				l.owner.Release(locks.Table(t), mode)
			}
		}
	}
	return nil
}

// isOneStatement reports whether the running statement is all of the transaction. t may be nil.
func (t *Transaction) isOneStatement() bool {
	return t != nil && !t.Block && t.Alone && t.buffer == nil
}

// beforeBuild returns the step after which no open transaction has written a table without knowing its new unique index.
// CONCURRENTLY waits for those. Other statements have kept them out so far, and now let them in.
func (l locker) beforeBuild(ctx context.Context, body *ddl.Statement) constraints.BeforeBuild {
	return func(t *schema.Table) error {
		if body.Concurrently {
			activity.ProgressOf(ctx).Phase("waiting for writers before build", 0)
			return transaction.LockError(l.owner.AwaitWriters(ctx, t, lockTimeout(l.session)), `relation "`+t.Name+`"`)
		}
		if l.session.beside.isOneStatement() {
			l.owner.Release(locks.Table(t), locks.Sole)
			l.owner.Release(locks.Table(t), locks.SoleWriter)
		}
		return nil
	}
}

// lockView locks a view that is being defined, and keeps all that it uses from being altered or dropped.
func (l locker) lockView(ctx context.Context, p *plan.Plan, view plan.Object) error {
	if !l.permits(p) {
		return nil
	}
	for _, t := range p.Tables {
		if err := l.lockTable(ctx, t, locks.AccessShare, locks.Wait); err != nil {
			return err
		}
	}
	if err := l.lockObjects(ctx, p.Objects, locks.AccessShare); err != nil {
		return err
	}
	return l.lockObjects(ctx, []plan.Object{view}, locks.Sole)
}

// lockObjects locks enums, sequences and views by their names.
func (l locker) lockObjects(ctx context.Context, objects []plan.Object, mode locks.Mode) error {
	if l.owner == nil {
		return nil
	}
	for _, o := range objects {
		wanted := []locks.Lock{locks.Object(o.Keyspace, o.Name, o.IsType)}
		if _, err := l.owner.Acquire(ctx, locks.Request{Locks: wanted, Mode: mode, Timeout: lockTimeout(l.session)}); err != nil {
			return transaction.LockError(err, `"`+o.Name+`"`)
		}
	}
	return nil
}

// awaitTable implements draft.Await. A schema change keeps the locks that the transaction has, so no other overtakes it.
func (t *Transaction) awaitTable(ctx context.Context, table *schema.Table, purpose draft.Purpose) error {
	if t.owner == nil {
		return nil
	}
	l, mode := locks.Table(table), locks.SoleWriter
	if purpose == draft.ToValidate {
		r := locks.Request{Locks: []locks.Lock{l}, Mode: locks.ShareUpdateExclusive, Timeout: t.lockTimeout}
		if _, err := t.owner.Acquire(ctx, r); !errors.Is(err, locks.ErrNoQuorum) { // SoleWriter requires no majority
			return transaction.LockError(err, `relation "`+table.Name+`"`)
		}
	}
	if purpose == draft.ToDrop {
		mode = locks.Sole
	}
	if purpose == draft.ToWrite {
		// Two loads into one table would deadlock otherwise. The buffer validates its reads and its schema after the wait.
		t.owner.Release(l, locks.RowExclusive)
	}
	_, err := t.owner.Acquire(ctx, locks.Request{Locks: []locks.Lock{l}, Mode: mode, Timeout: t.lockTimeout})
	return transaction.LockError(err, `relation "`+table.Name+`"`)
}

func (l locker) lockTable(ctx context.Context, t *schema.Table, mode locks.Mode, policy locks.Policy) error {
	if l.owner == nil || !t.Transactional() {
		return nil
	}
	r := locks.Request{Locks: []locks.Lock{locks.Table(t)}, Mode: mode, Policy: policy, Timeout: lockTimeout(l.session)}
	if _, err := l.owner.Acquire(ctx, r); err != nil {
		return transaction.LockError(err, `relation "`+t.Name+`"`)
	}
	return nil
}

// lockExplicitly runs LOCK TABLE for the tables that a query reads, and reports whether all of them have locks. A mode that
// holds up others requires the permission to modify.
func (l locker) lockExplicitly(ctx context.Context, query *plan.Plan, modeName string, noWait bool) (locked bool, err error) {
	mode, policy, needs := locks.ParseMode(modeName), locks.Wait, &plan.Plan{Kind: "LOCK TABLE", Needs: slices.Clone(query.Needs)}
	if noWait {
		policy = locks.NoWait
	}
	locked = true
	for _, t := range query.Tables {
		if mode == locks.AccessShare {
			locked = locked && t.Transactional()
			continue
		}
		if !t.Transactional() {
			return false, errNoLocks(t.FullName())
		}
		const mayLock = schema.MayModify | schema.MayUpdate | schema.MayDelete | schema.MayTruncate
		needs.Needs = append(needs.Needs, plan.Need{May: mayLock, On: schema.TableResource(t.Keyspace, t.Name)})
	}
	err = l.engine.AllowPlan(l.session, needs)
	for i := 0; i < len(query.Tables) && err == nil; i++ {
		err = l.lockTable(ctx, query.Tables[i], mode, policy)
	}
	return locked, err
}

func errNoLocks(table string) error {
	return wire.Errorf(wire.CodeInvalid, "table %s is not transactional, so it cannot be locked: set its transactional_mode, "+
		"or use pg_advisory_xact_lock", table).WithState(sqlstate.FeatureNotSupported)
}
