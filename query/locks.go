package query

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/nodedb/nodedb/coordinator/locks"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/transaction"
	"github.com/nodedb/nodedb/query/transaction/draft"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file takes the table locks of statements. Only transactional tables have locks.

// NewOwner returns an owner of locks, or nil if the node has no locks. pid is that of a PostgreSQL connection, or 0.
func (e *Engine) NewOwner(pid int32) *locks.Owner {
	node, ok := e.exec.Cluster().(interface{ Locks() *locks.Service })
	if !ok {
		return nil
	}
	return node.Locks().NewOwner(pid)
}

// Attach gives a session its transaction and its locks. The caller must call Detach.
func (e *Engine) Attach(s *Session, t *Transaction, pid int32) {
	s.Transaction, s.Locks = t, e.NewOwner(pid)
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
func (e *Engine) AwaitLocks(ctx context.Context, s *Session, p *plan.Plan) error {
	if s.Locks != nil {
		if err := s.Locks.Check(); err != nil {
			return transaction.LockError(err, "")
		}
		if err := e.In(s.Transaction).lockTables(ctx, s, p); err != nil {
			return err
		}
	}
	if !e.drafts.AnyLocks() {
		return nil
	}
	written, _ := reachOf(p)
	// The lock in the catalog outlives the other one for a moment, and for longer if its node has failed.
	return e.drafts.AwaitLocks(ctx, e.In(s.Transaction).draft, written, cmp.Or(lockTimeout(s), draft.LockPatience))
}

func (e *Engine) lockTables(ctx context.Context, s *Session, p *plan.Plan) error {
	if isDefinition(p) {
		return e.awaitWriters(ctx, s, p)
	}
	if !slices.ContainsFunc(p.Tables, (*schema.Table).Transactional) || e.allow(s, p) != nil {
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

// exclusiveKinds has the schema changes that wait for the writers of their tables, with the permission that each requires.
var exclusiveKinds = map[string]schema.Permissions{
	"ALTER TABLE": schema.MayAlter, "DROP TABLE": schema.MayDrop, "TRUNCATE TABLE": schema.MayModify, "TRUNCATE": schema.MayModify,
}

// awaitWriters waits for the transactions that a schema change would make fail. ALTER TABLE then lets others write beside it,
// unless its draft locks the table.
func (e *Engine) awaitWriters(ctx context.Context, s *Session, p *plan.Plan) error {
	may, exclusive := exclusiveKinds[p.Kind]
	for _, t := range namedBy(p, e.exec.Catalog()) {
		needs := &plan.Plan{Kind: p.Kind, Needs: []plan.Need{{May: may, On: schema.TableResource(t.Keyspace, t.Name)}}}
		if !exclusive || !t.Transactional() || e.allow(s, needs) != nil {
			continue
		}
		if err := lockAlone(ctx, s.Locks, t, locks.Sole, lockTimeout(s)); err != nil {
			return err
		}
		if tx := s.Transaction; may == schema.MayAlter && tx != nil && !tx.Block && tx.Alone && tx.buffer == nil {
			s.Locks.Release(locks.Table(t), locks.Sole)
		}
	}
	return nil
}

// lockAlone makes a session the only one that may write a table. owner may be nil.
func lockAlone(ctx context.Context, owner *locks.Owner, t *schema.Table, mode locks.Mode, timeout time.Duration) error {
	if owner == nil {
		return nil
	}
	// Two sessions that kept their weak locks would wait for each other. COMMIT validates what those have protected.
	l := locks.Table(t)
	owner.Release(l, locks.RowExclusive)
	_, err := owner.Acquire(ctx, locks.Request{Locks: []locks.Lock{l}, Mode: mode, Timeout: timeout})
	return transaction.LockError(err, `relation "`+t.Name+`"`)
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

// LockTable runs LOCK TABLE for the tables that a query reads, and reports whether all of them have locks. A mode that
// holds up others requires the permission to modify.
func (e *Engine) LockTable(ctx context.Context, s *Session, query *plan.Plan, modeName string, noWait bool) (locked bool, err error) {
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

// LockError is transaction.LockError.
func LockError(err error, what string) error { return transaction.LockError(err, what) }
