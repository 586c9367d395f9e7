// Package constraints enforces unique indexes, foreign keys, CHECK constraints and generated columns. It wraps the
// transaction of every write, so that all languages and protocols get the same guarantees.
//
// Start reading at Checker.Transact, and then enforcer.apply. DESIGN.md says which file checks what.
package constraints

import (
	"context"
	"slices"
	"sync/atomic"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/sorter"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Cluster is the part of exec.Cluster that constraints use.
type Cluster interface {
	Seconds() int64
	AdmitPast(t *schema.Table, token vnodes.Token, oldest int64, wait bool) error
}

// Store is the cluster outside any transaction. Its catalog includes what drafts have staged.
type Store interface {
	Catalog() *schema.Catalog
	Read(ctx context.Context, r *coordinator.ReadRequest, done func(page []byte, err error))
	Write(ctx context.Context, r *coordinator.WriteRequest, done func(error))
}

// Statement is the request whose writes are checked. It supplies the context and the consistency level.
type Statement interface {
	Context() context.Context
	Store() Store
	// Catalog and Schema include the uncommitted schema changes of the statement's transaction.
	Catalog() *schema.Catalog
	Schema() *plan.Schema
	// Move returns the change of a primary key that the last call of Decide has made, or nil.
	Move() *Move
	// MayRead reports whether an error may show the client the values of a table.
	MayRead(t *schema.Table) bool
	// Allow fails unless the client has some permissions.
	Allow(needs []plan.Need) error
	// NewMeter returns a meter of the request's memory.
	NewMeter() *budget.Meter
	// ReadAtQuorum reads a page outside any round.
	ReadAtQuorum(read txn.Read) ([]byte, error)
	// RunRound runs a transaction without looking at constraints.
	RunRound(round *txn.Request) error
	// Commit runs a transaction like a client's write, which leads to Checker.Transact. decide may be nil.
	Commit(reads []txn.Read, work Work, decide Decide) error
	// ClientError converts an error to a *wire.Error, and returns nil for nil.
	ClientError(err error) error
}

// Transaction is the SQL transaction that a statement runs in.
type Transaction interface {
	// Direct reports whether the statement's writes take effect at once after all.
	Direct() bool
	// LocksRows is false if a table has no locks, or if the transaction has all of it to itself.
	LocksRows(t *schema.Table) bool
	// LockParents locks the rows that new children refer to, while their write is decided or at a deferred check.
	LockParents(l *schema.Link, rows []RowKey) error
	// LockKeys waits for FOR KEY SHARE of some rows, while their write is decided.
	LockKeys(t *schema.Table, rows []RowKey) error
	// Owe keeps obligations until the statement ends.
	Owe(list []Obligation) error
}

// Node is the state that all statements on a node share. It is safe for concurrent use.
type Node struct {
	// Temporary creates the files in which builds sort; nil: they sort in memory.
	Temporary func() (sorter.File, error)

	Counts   Counts
	formulas formulas
}

// Checker enforces constraints for one statement. It is passed by value, which saves an allocation for each write.
type Checker struct {
	Statement
	Cluster     Cluster
	Transaction Transaction // nil outside a SQL transaction
	Sources     *plan.Sources
	Node        *Node

	round *Work // set inside Transact
}

// buffers reports whether the statement's writes wait for COMMIT.
func (c Checker) buffers() bool { return c.Transaction != nil && !c.Transaction.Direct() }

// Decide receives a page for each read of a transaction, and returns one write for each partition that it changes.
type Decide func(pages [][]byte, stamp int64) ([]coordinator.Write, error)

// Work says what constraints have to do in one transaction. With the zero value they check the transaction's writes.
type Work struct {
	// NoActions makes a write fail where a foreign key would delete or change other rows.
	NoActions bool
	// InOrder says that the writes stand for one transaction each. See ErrOrderMatters.
	InOrder bool

	// At most one of these is set, and then the transaction has no writes of its own.
	adopt   []claim      // of rows that are older than their unique index
	refer   *adoption    // of rows that are older than their foreign key
	settles []Obligation // that the transaction discharges

	span             int64         // the timestamps that the transaction's own writes use
	owed             []Obligation  // that the last evaluation has left
	deleted, updated int64         // rows, by the actions of foreign keys in the last evaluation
	memory           *budget.Meter // of the values that expressions have made in the last evaluation, or nil
}

// BuildsIndex reports whether the transaction is a part of the build of a unique index.
func (w *Work) BuildsIndex() bool { return w.adopt != nil }

// Transact runs a round with the writes of decide and those that their constraints add. It sets round.Evaluate.
func (c Checker) Transact(round *txn.Request, work *Work, decide Decide) error {
	work.span, c.round = round.Span, work
	defer work.releaseMemory()
	reads, hasWaves := round.Reads, c.Catalog().HasForeignKeys() && !round.ReadOnly
	if hasWaves {
		round.Span += 2 * maxWaves
	}
	round.Evaluate = func(tx *txn.Transaction) ([]coordinator.Write, error) {
		work.deleted, work.updated = 0, 0
		work.releaseMemory()
		var writes []coordinator.Write
		err := tx.WithFirstRows(reads, func(pages [][]byte) (err error) {
			writes, err = decide(pages, tx.Stamp)
			return err
		})
		if err != nil {
			return nil, err
		}
		writes, work.owed, err = c.enforce(tx, work, reads, writes, hasWaves)
		return writes, err
	}
	before := c.Catalog()
	err := c.RunRound(round)
	if err != nil && c.buffers() && slices.ContainsFunc(reads, func(r txn.Read) bool { return c.lostIndex(before, r.Table) }) {
		return txn.ErrTableGone // as a round says, so that the write is tried again
	}
	if err == nil && work.deleted+work.updated > 0 {
		c.Node.Counts.Deleted.Add(work.deleted)
		c.Node.Counts.Updated.Add(work.updated)
	}
	if err == nil && work.owed != nil && work.settles == nil {
		return c.Transaction.Owe(work.owed)
	}
	return err
}

// lostIndex reports whether a unique index of a table has been dropped since an earlier catalog.
func (c Checker) lostIndex(before *schema.Catalog, t *schema.Table) bool {
	return len(c.Catalog().Current(t).Indexes.Unique()) < len(before.Current(t).Indexes.Unique())
}

// Counts are what constraints have done since the node started, for its metrics.
type Counts struct {
	NotNull, Check, Unique, ForeignKey atomic.Int64 // writes that a constraint of this kind has refused
	Deleted, Updated                   atomic.Int64 // rows, by the actions of foreign keys
}

// Count counts the error that a client gets for a write, if a constraint is its reason. err may be nil.
func (c *Counts) Count(err error) {
	if err == nil {
		return
	}
	switch sqlstate.Of(err) {
	case sqlstate.NotNullViolation:
		c.NotNull.Add(1)
	case sqlstate.CheckViolation:
		c.Check.Add(1)
	case sqlstate.UniqueViolation:
		c.Unique.Add(1)
	case sqlstate.ForeignKeyViolation:
		c.ForeignKey.Add(1)
	}
}
