package sqlsession

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/query/wire"
)

// MaxSavepoints is how many savepoints a transaction may have at a time.
const MaxSavepoints = 1024

// block is the state that COMMIT and ROLLBACK end, apart from the reads and writes in Connection.data. A connection
// always has a block. Without BEGIN, the block lasts until Connection.Finish.
type block struct {
	explicit bool // BEGIN has run
	failed   bool // the block has had an error, and waits for ROLLBACK
	queried  bool // a statement has reached the engine
	warned   bool // the client knows that LOCK TABLE has skipped a table

	began time.Time // zero until a statement of a database needs it

	start      savepoint
	savepoints []savepoint
}

// savepoint is a state that a transaction can return to.
type savepoint struct {
	name     string
	settings sessionSettings
	cursors  int64 // a rollback closes the cursors that were opened after so many
	retained int64 // the bytes that are charged to Options.Memory
	writes   Savepoint
}

// InBlock reports whether BEGIN has run, and COMMIT or ROLLBACK has not.
func (c *Connection) InBlock() bool { return c.block.explicit }

// Failed reports whether the transaction block has had an error, and waits for ROLLBACK.
func (c *Connection) Failed() bool { return c.block.failed }

// SpansStatements reports whether the transaction lasts longer than one statement.
func (c *Connection) SpansStatements() bool { return c.block.explicit || c.Script }

// Admit refuses a statement in a failed block, unless it ends the failure. cmd is nil for the engine's statements.
func (c *Connection) Admit(cmd *syntax.Command) error {
	if !c.block.failed || cmd != nil && (cmd.Verb == "COMMIT" || cmd.Verb == "ROLLBACK") {
		return nil
	}
	return sqlstate.Errorf(sqlstate.InFailedTransaction,
		"current transaction is aborted, commands ignored until end of transaction block")
}

func (b *block) require(what string) error {
	if !b.explicit {
		return sqlstate.Errorf(sqlstate.NoActiveTransaction, "%s can only be used in transaction blocks", what)
	}
	return nil
}

// checkWrite refuses a plan that writes, if the transaction does not allow that.
func (c *Connection) checkWrite(p *plan.Plan) error {
	_, nothing := p.Body.(*plan.Nothing)
	body, isSQL := p.Body.(*sql.Statement)
	switch {
	case !c.settings.readOnly():
	case isSQL && body.Draws:
		return sqlstate.Errorf(sqlstate.ReadOnlyTransaction, "cannot execute nextval() or setval() in a read-only transaction")
	case isSQL && body.Locks && !body.Writes():
		return sqlstate.Errorf(sqlstate.ReadOnlyTransaction, "cannot execute SELECT FOR UPDATE in a read-only transaction")
	case !nothing && exec.AgainOf(p) != exec.AgainReads:
		return sqlstate.Errorf(sqlstate.ReadOnlyTransaction, "cannot execute %s in a read-only transaction", p.Kind)
	}
	return nil
}

// Finish commits a transaction that did not begin with BEGIN. The caller calls it at the end of each request.
func (c *Connection) Finish(ctx context.Context) error {
	if c.block.explicit {
		return nil
	}
	return c.commit(ctx)
}

// commit commits the transaction's writes and schema changes. If that succeeds, it begins the next transaction.
func (c *Connection) commit(ctx context.Context) error {
	err := c.data.Commit(ctx, c.engine, &c.session, c.level)
	if c.data.warning != "" {
		c.warn(sqlstate.Warning, c.data.warning)
		c.data.warning = ""
	}
	if err == nil {
		c.beginNext()
	}
	return err
}

// beginNext ends the block, and begins the next. REQUIRES: the transaction's writes are committed or discarded.
func (c *Connection) beginNext() {
	c.opts.Cursors.EndTransaction()
	c.dropSavepoints(0)
	if c.settings != c.block.start.settings { // otherwise they have their modes already
		c.settings.endTransaction()
	}
	c.follow()
	c.block = block{start: savepoint{settings: c.settings, cursors: c.opts.Cursors.Opened()}}
}

// rollBack undoes the transaction, and begins the next.
func (c *Connection) rollBack() {
	c.data.RollBack()
	c.returnTo(c.block.start)
	c.beginNext()
}

func (c *Connection) returnTo(s savepoint) {
	c.opts.Cursors.CloseAfter(s.cursors)
	c.settings = s.settings
	c.follow()
}

// Fail aborts the transaction after any error. It returns that error.
// A block outlasts a refusal that asks for confirmation, because its statement has not run and may be sent again.
func (c *Connection) Fail(err error) error {
	if refusal, ok := errors.AsType[*wire.Error](err); ok && refusal.ConfirmSQL && c.block.explicit {
		return err
	}
	switch n := len(c.block.savepoints); {
	case !c.block.explicit:
		c.rollBack()
		return err
	case n > 0:
		c.settings = c.block.savepoints[n-1].settings
	default:
		c.data.RollBack()
		c.settings = c.block.start.settings
	}
	c.block.failed = true
	c.follow()
	return err
}

func (c *Connection) begin(cmd *syntax.Command) error {
	if c.block.explicit {
		c.warn(sqlstate.ActiveTransaction, "there is already a transaction in progress")
	}
	if err := c.assign(cmd); err != nil {
		return err
	}
	c.block.explicit = true
	c.began()
	return nil
}

// began returns the time at which the transaction began: see dialect.TransactionTime.
func (c *Connection) began() time.Time {
	if c.block.began.IsZero() {
		c.block.began = time.Now()
	}
	return c.block.began
}

// end runs COMMIT and ROLLBACK, and returns the command tag.
func (c *Connection) end(ctx context.Context, cmd *syntax.Command) (tag string, err error) {
	if cmd.Chain {
		if err := c.block.require(cmd.Verb + " AND CHAIN"); err != nil {
			return "", err
		}
	}
	if !c.block.explicit {
		c.warn(sqlstate.NoActiveTransaction, "there is no transaction in progress")
	}
	before := c.settings.current
	if tag = cmd.Verb; c.block.failed || tag == "ROLLBACK" {
		tag = "ROLLBACK"
		c.rollBack()
	} else if err := c.engine.WatchCommand(ctx, &c.session, "COMMIT", c.commit); err != nil {
		c.rollBack()
		return "", err
	}
	if cmd.Chain {
		c.block.explicit, c.settings.current = true, withModes(c.settings.current, before, transactionModes)
		c.follow()
	}
	return tag, nil
}

func (c *Connection) addSavepoint(name string) error {
	if err := c.block.require("SAVEPOINT"); err != nil {
		return err
	}
	if len(c.block.savepoints) == MaxSavepoints {
		return sqlstate.Errorf(sqlstate.ProgramLimitExceeded, "a transaction may have at most %d savepoints; release some", MaxSavepoints)
	}
	s := savepoint{name: name, settings: c.settings, cursors: c.opts.Cursors.Opened(), writes: c.data.Savepoint()}
	s.retained = int64(len(name) + c.settings.current.Bytes() + c.settings.lasting.Bytes())
	if err := c.opts.Memory.Charge(s.retained); err != nil {
		return plan.MemoryError(err)
	}
	c.block.savepoints = append(c.block.savepoints, s)
	return nil
}

// leaveSavepoint runs RELEASE and ROLLBACK TO.
func (c *Connection) leaveSavepoint(cmd *syntax.Command) error {
	if err := c.block.require("a savepoint"); err != nil {
		return err
	}
	for i, s := range slices.Backward(c.block.savepoints) {
		switch {
		case s.name != cmd.Name:
			continue
		case cmd.Verb == "RELEASE":
			c.dropSavepoints(i)
		default:
			c.dropSavepoints(i + 1)
			c.returnTo(s)
			if err := c.data.RollBackTo(s.writes); err != nil {
				return err
			}
			c.block.failed = false
		}
		return nil
	}
	return sqlstate.Errorf("3B001", "savepoint %.100q does not exist", cmd.Name)
}

// dropSavepoints keeps only the first n.
func (c *Connection) dropSavepoints(n int) {
	for _, s := range c.block.savepoints[n:] {
		c.opts.Memory.Release(s.retained)
		s.writes.Release()
	}
	c.block.savepoints = slices.Delete(c.block.savepoints, n, len(c.block.savepoints))
}

// lock runs LOCK TABLE. pg_dump sends it for all tables, so in a read-only transaction a plain table gets only a warning.
func (c *Connection) lock(ctx context.Context, cmd *syntax.Command) error {
	if !c.Script {
		if err := c.block.require("LOCK TABLE"); err != nil {
			return err
		}
	}
	for _, table := range cmd.Arguments {
		p, err := c.Plan(ctx, dialect.SQL, "SELECT 1 FROM "+table, nil)
		if err != nil {
			return err
		}
		locked, err := locker{c.engine, &c.session, c.session.Locks}.lockExplicitly(ctx, p, cmd.Mode, cmd.NoWait)
		if err != nil {
			return interrupted(ctx, err)
		}
		if !locked && !c.settings.readOnly() {
			return errNoLocks(table)
		}
		if !locked && !c.block.warned {
			c.block.warned = true
			c.warn(sqlstate.Warning, "LOCK TABLE takes no lock on a table that is not transactional: "+
				"other sessions can still alter or drop it")
		}
	}
	return nil
}
