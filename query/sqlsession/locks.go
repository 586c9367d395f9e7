package sqlsession

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/nodedb/nodedb/coordinator/locks"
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

// This file takes the table locks of statements. Only transactional tables have locks.

// newOwner returns an owner of locks, or nil if the node has no locks. pid is that of a PostgreSQL connection, or 0.
func newOwner(e Engine, pid int32) *locks.Owner {
	node, ok := e.Executor().Cluster().(interface{ Locks() *locks.Service })
	if !ok {
		return nil
	}
	return node.Locks().NewOwner(pid)
}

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
	if s.Locks != nil {
		if err := s.Locks.Check(); err != nil {
			return transaction.LockError(err, "")
		}
		var err error
		if p, err = s.lockCurrentTables(ctx, s.Transaction.Engine(e), p); err != nil {
			return err
		}
	}
	if !e.Drafts().AnyLocks() {
		return nil
	}
	awaited, _ := reachOf(p)
	for _, t := range p.Tables {
		if distributed.Rewritten(e.Executor().Cluster().Catalog(), t) { // reading it would fail
			awaited = append(slices.Clip(awaited), t)
		}
	}
	// The lock in the catalog outlives the other one for a moment, and for longer if its node has failed.
	return e.Drafts().AwaitLocks(ctx, s.Transaction.Engine(e).Draft(), awaited, cmp.Or(lockTimeout(s), draft.LockPatience))
}

// lockCurrentTables locks again if the catalog has changed during the wait, because a name may mean another table by then.
// It returns the plan whose tables it has locked.
func (s *Session) lockCurrentTables(ctx context.Context, e Engine, p *plan.Plan) (*plan.Plan, error) {
	for range maxRelocks {
		catalog := e.Catalog()
		if err := s.lockTables(ctx, e, p); err != nil || e.Catalog() == catalog {
			return p, err
		}
		renewed, err := e.Renew(ctx, p)
		if err != nil {
			break // the caller's own renewal reports it
		}
		p = renewed
	}
	return p, nil
}

// maxRelocks bounds the attempts of lockCurrentTables. COMMIT validates a statement that lacks a lock.
const maxRelocks = 4

func (s *Session) lockTables(ctx context.Context, e Engine, p *plan.Plan) error {
	for i := 0; i < len(p.Numbered) && e.CheckPlan(s, p) == nil; i++ { // a schema change may be moving their sequences
		if err := lockTable(ctx, s, p.Numbered[i], locks.AccessShare, locks.Wait); err != nil {
			return err
		}
	}
	if change, ok := p.Body.(*plan.Change); ok && change.Op == schema.CreateSQLView {
		return s.lockView(ctx, e, p, plan.Object{Keyspace: change.Keyspace, Name: change.Name})
	}
	if IsDefinition(p) {
		return s.awaitWriters(ctx, e, p)
	}
	if err := s.lockSequences(ctx, e, p); err != nil {
		return err
	}
	if !slices.ContainsFunc(p.Tables, (*schema.Table).Transactional) || e.CheckPlan(s, p) != nil {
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
		if err := lockTable(ctx, s, t, mode, locks.Wait); err != nil {
			return err
		}
	}
	return nil
}

// lockSequences keeps the sequences that a statement draws from as they are, until its transaction ends.
func (s *Session) lockSequences(ctx context.Context, e Engine, p *plan.Plan) error {
	body, isSQL := p.Body.(*sql.Statement)
	if draws := isSQL && body.Draws && e.CheckPlan(s, p) == nil; !draws {
		return nil
	}
	sequences := slices.DeleteFunc(slices.Clone(p.Objects), func(o plan.Object) bool {
		t, exists := e.Catalog().Table(o.Keyspace, o.Name)
		return o.IsType || !exists || !t.Options.IsSequence()
	})
	return lockObjects(ctx, s.Locks, sequences, locks.AccessShare, lockTimeout(s))
}

// exclusiveKinds has the schema changes that wait for the writers of their tables, with the permission that each requires.
var exclusiveKinds = map[string]schema.Permissions{
	"ALTER TABLE": schema.MayAlter, "DROP TABLE": schema.MayDrop, "TRUNCATE TABLE": schema.MayModify, "TRUNCATE": schema.MayModify,
}

// awaitWriters waits for the transactions that a schema change would make fail. An ALTER TABLE or CREATE INDEX
// that is all of its transaction then lets others write beside it, but not alter the table.
func (s *Session) awaitWriters(ctx context.Context, e Engine, p *plan.Plan) error {
	may, exclusive := exclusiveKinds[p.Kind]
	mode := locks.Sole
	if _, unique := readsRows(p); unique && p.Kind == "CREATE INDEX" {
		may, exclusive, mode = schema.MayAlter, true, locks.SoleWriter
	} else if p.Kind == "CREATE INDEX" { // it takes turns with schema changes, but not with writers
		may, exclusive, mode = schema.MayAlter, true, locks.RowShare
	}
	for _, t := range namedBy(p, e.Catalog()) {
		needs := &plan.Plan{Kind: p.Kind, Needs: []plan.Need{{May: may, On: schema.TableResource(t.Keyspace, t.Name)}}}
		if !exclusive || !t.Transactional() || e.CheckPlan(s, needs) != nil {
			continue
		}
		if body, ok := p.Body.(*ddl.Statement); ok && body.OnlyValidates(t) { // its draft takes a weaker lock
			continue
		}
		tx := s.Transaction
		online := may == schema.MayAlter && tx != nil && !tx.Block && tx.Alone && tx.buffer == nil
		if online { // that of an earlier attempt of lockCurrentTables
			s.Locks.Release(locks.Table(t), locks.AccessShare)
		}
		if err := lockTable(ctx, s, t, mode, locks.Wait); err != nil {
			return err
		}
		if online {
			if err := lockTable(ctx, s, t, locks.AccessShare, locks.Wait); err != nil {
				return err
			}
			s.Locks.Release(locks.Table(t), mode)
		}
	}
	return nil
}

// lockView locks a view that is being defined, and keeps all that it uses from being altered or dropped.
func (s *Session) lockView(ctx context.Context, e Engine, p *plan.Plan, view plan.Object) error {
	if permitted := e.CheckPlan(s, p) == nil; !permitted { // the statement reports that
		return nil
	}
	for _, t := range p.Tables {
		if err := lockTable(ctx, s, t, locks.AccessShare, locks.Wait); err != nil {
			return err
		}
	}
	if err := lockObjects(ctx, s.Locks, p.Objects, locks.AccessShare, lockTimeout(s)); err != nil {
		return err
	}
	return lockObjects(ctx, s.Locks, []plan.Object{view}, locks.Sole, lockTimeout(s))
}

// lockObjects locks enums, sequences and views by their names. owner may be nil.
func lockObjects(ctx context.Context, owner *locks.Owner, objects []plan.Object, mode locks.Mode, timeout time.Duration) error {
	if owner == nil {
		return nil
	}
	for _, o := range objects {
		l := locks.Object(o.Keyspace, o.Name, o.IsType)
		if _, err := owner.Acquire(ctx, locks.Request{Locks: []locks.Lock{l}, Mode: mode, Timeout: timeout}); err != nil {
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

func lockTable(ctx context.Context, s *Session, t *schema.Table, mode locks.Mode, policy locks.Policy) error {
	if s.Locks == nil || !t.Transactional() {
		return nil
	}
	_, err := s.Locks.Acquire(ctx, locks.Request{Locks: []locks.Lock{locks.Table(t)}, Mode: mode, Policy: policy, Timeout: lockTimeout(s)})
	if err != nil {
		return transaction.LockError(err, `relation "`+t.Name+`"`)
	}
	return nil
}

// lockExplicitly runs LOCK TABLE for the tables that a query reads, and reports whether all of them have locks. A mode that
// holds up others requires the permission to modify.
func (s *Session) lockExplicitly(ctx context.Context, e Engine, query *plan.Plan, modeName string, noWait bool) (locked bool, err error) {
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
			return false, wire.Errorf(wire.CodeInvalid, "table %s.%s is not transactional, so LOCK TABLE is accepted only "+
				"IN ACCESS SHARE MODE", t.Keyspace, t.Name).WithState(sqlstate.FeatureNotSupported)
		}
		needs.Needs = append(needs.Needs, plan.Need{May: schema.MayModify, On: schema.TableResource(t.Keyspace, t.Name)})
	}
	err = e.AllowPlan(s, needs)
	for i := 0; i < len(query.Tables) && err == nil; i++ {
		err = lockTable(ctx, s, query.Tables[i], mode, policy)
	}
	return locked, err
}
