package pgwire

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/query/sqlsession"
)

// transaction is the state that COMMIT and ROLLBACK end. A connection always has one: without BEGIN, it lasts until the
// next ReadyForQuery. It covers settings and portals. conn.data has its reads and writes.
type transaction struct {
	explicit bool // BEGIN has run
	failed   bool // an explicit one has had an error, and waits for ROLLBACK
	script   bool // the statements of a simple query are running, and there are several
	queried  bool // a statement has reached the engine
	warned   bool // of LOCK TABLE

	began time.Time // zero until a statement of a database needs it

	start      savepoint
	savepoints []savepoint
}

// savepoint is a state that a transaction can return to.
type savepoint struct {
	name     string
	settings sessionSettings
	portals  int64 // conn.opened: later portals are closed
	retained int64 // of conn.kept
	writes   sqlsession.Savepoint
}

// inBlock reports whether the transaction lasts longer than one statement.
func (t *transaction) inBlock() bool { return t.explicit || t.script }

// status is the byte of ReadyForQuery.
func (t *transaction) status() byte {
	switch {
	case t.failed:
		return 'E'
	case t.explicit:
		return 'T'
	}
	return 'I'
}

// admit refuses a statement in a failed transaction, unless it ends the failure. cmd is nil for the engine's statements.
func (t *transaction) admit(cmd *syntax.Command) error {
	if !t.failed || cmd != nil && (cmd.Verb == "COMMIT" || cmd.Verb == "ROLLBACK") {
		return nil
	}
	return errorf(sqlstate.InFailedTransaction,
		"current transaction is aborted, commands ignored until end of transaction block")
}

func (t *transaction) require(what string) error {
	if !t.explicit {
		return errorf(sqlstate.NoActiveTransaction, "%s can only be used in transaction blocks", what)
	}
	return nil
}

// checkWrite refuses a plan that writes, if the transaction does not allow that.
func (c *conn) checkWrite(p *plan.Plan) error {
	_, nothing := p.Body.(*plan.Nothing)
	body, isSQL := p.Body.(*sql.Statement)
	switch {
	case !c.settings.readOnly():
	case isSQL && body.Draws:
		return errorf(sqlstate.ReadOnlyTransaction, "cannot execute nextval() or setval() in a read-only transaction")
	case isSQL && body.Locks && !body.Writes():
		return errorf(sqlstate.ReadOnlyTransaction, "cannot execute SELECT FOR UPDATE in a read-only transaction")
	case !nothing && exec.AgainOf(p) != exec.AgainReads:
		return errorf(sqlstate.ReadOnlyTransaction, "cannot execute %s in a read-only transaction", p.Kind)
	}
	return nil
}

// commitImplicit commits the writes of a transaction that did not begin with BEGIN. ready ends the rest of it.
func (c *conn) commitImplicit(ctx context.Context) error {
	if c.tx.explicit {
		return nil
	}
	return c.commitData(ctx)
}

// commitData commits the transaction's writes and schema changes.
func (c *conn) commitData(ctx context.Context) error {
	err := c.session.Transaction.Commit(ctx, c.server.Engine.ForSessions(), &c.session, c.level)
	for _, w := range c.data.Warnings {
		c.warn(sqlstate.Warning, w)
	}
	return err
}

// commit ends the transaction, and begins the next. REQUIRES: its writes are committed or discarded.
func (c *conn) commit() {
	c.closePortalsIf(func(p *portal) bool { return !p.hold })
	c.dropSavepoints(0)
	c.settings.endTransaction()
	c.follow()
	c.tx = transaction{script: c.tx.script, start: savepoint{settings: c.settings, portals: c.opened}}
}

// rollBack undoes the transaction, and begins the next.
func (c *conn) rollBack() {
	c.data.RollBack()
	c.returnTo(c.tx.start)
	c.commit()
}

func (c *conn) returnTo(s savepoint) {
	c.closePortalsIf(func(p *portal) bool { return p.number > s.portals })
	c.settings = s.settings
	c.follow()
}

func (c *conn) outgrownNote() string {
	note := "the transaction has outgrown its limits, or has altered a table after writing to it, so rows that it has " +
		"written are not rolled back"
	if kept := c.data.Kept(); kept != "" {
		note += ", and " + kept
	}
	return note
}

// withOutgrown adds to an error that it does not undo the transaction, if that is so.
func (c *conn) withOutgrown(err error) error {
	if c.data.Outgrown() {
		return fmt.Errorf("%w; %s", err, c.outgrownNote())
	}
	return err
}

// warnIfOutgrown is withOutgrown for ROLLBACK.
func (c *conn) warnIfOutgrown() {
	if c.data.Outgrown() {
		c.warn(sqlstate.Warning, c.outgrownNote())
	}
}

// abort is what an error does to the transaction.
func (c *conn) abort() {
	switch n := len(c.tx.savepoints); {
	case !c.tx.explicit:
		c.rollBack()
		return
	case n > 0:
		c.settings = c.tx.savepoints[n-1].settings
	default:
		c.data.RollBack()
		c.settings = c.tx.start.settings
	}
	c.tx.failed = true
	c.follow()
}

func (c *conn) begin(cmd *syntax.Command) error {
	if c.tx.explicit {
		c.warn(sqlstate.ActiveTransaction, "there is already a transaction in progress")
	}
	if err := c.assign(cmd); err != nil {
		return err
	}
	c.tx.explicit = true
	c.began()
	return nil
}

// began returns the time at which the transaction of a database began, which is now() there.
func (c *conn) began() time.Time {
	if c.tx.began.IsZero() && c.settings.current.InDatabase {
		c.tx.began = time.Now()
	}
	return c.tx.began
}

// end runs COMMIT and ROLLBACK, and returns the command tag.
func (c *conn) end(ctx context.Context, cmd *syntax.Command) (tag string, err error) {
	if cmd.Chain {
		if err := c.tx.require(cmd.Verb + " AND CHAIN"); err != nil {
			return "", err
		}
	}
	if !c.tx.explicit {
		c.warn(sqlstate.NoActiveTransaction, "there is no transaction in progress")
	}
	before := c.settings.current
	if tag = cmd.Verb; c.tx.failed || tag == "ROLLBACK" {
		tag = "ROLLBACK"
		c.warnIfOutgrown()
		c.rollBack()
	} else if err := c.commitData(ctx); err != nil {
		c.rollBack()
		return "", err
	} else {
		c.commit()
	}
	if cmd.Chain {
		c.tx.explicit, c.settings.current = true, withModes(c.settings.current, before, "")
		c.follow()
	}
	return tag, nil
}

func (c *conn) addSavepoint(name string) error {
	if err := c.tx.require("SAVEPOINT"); err != nil {
		return err
	}
	if len(c.tx.savepoints) == MaxSavepoints {
		return errorf(sqlstate.ProgramLimitExceeded, "a transaction may have at most %d savepoints; release some", MaxSavepoints)
	}
	s := savepoint{name: name, settings: c.settings, portals: c.opened, writes: c.data.Savepoint()}
	s.retained = int64(len(name) + c.settings.current.Bytes() + c.settings.lasting.Bytes())
	if err := c.retain(s.retained); err != nil {
		return err
	}
	c.tx.savepoints = append(c.tx.savepoints, s)
	return nil
}

// leaveSavepoint runs RELEASE and ROLLBACK TO.
func (c *conn) leaveSavepoint(cmd *syntax.Command) error {
	if err := c.tx.require("a savepoint"); err != nil {
		return err
	}
	for i, s := range slices.Backward(c.tx.savepoints) {
		switch {
		case s.name != cmd.Name:
			continue
		case cmd.Verb == "RELEASE":
			c.dropSavepoints(i)
		default:
			if c.data.Spilled() {
				c.warn(sqlstate.Warning, c.outgrownNote())
			}
			c.dropSavepoints(i + 1)
			c.returnTo(s)
			if err := c.data.RollBackTo(s.writes); err != nil {
				return err
			}
			c.tx.failed = false
		}
		return nil
	}
	return errorf("3B001", "savepoint %.100q does not exist", cmd.Name)
}

// dropSavepoints keeps only the first n.
func (c *conn) dropSavepoints(n int) {
	for _, s := range c.tx.savepoints[n:] {
		c.kept.Release(s.retained)
		s.writes.Release()
	}
	c.tx.savepoints = slices.Delete(c.tx.savepoints, n, len(c.tx.savepoints))
}

// lock runs LOCK TABLE. pg_dump sends it for all tables, so one without locks gets only a warning.
func (c *conn) lock(ctx context.Context, cmd *syntax.Command) error {
	if !c.tx.script {
		if err := c.tx.require("LOCK TABLE"); err != nil {
			return err
		}
	}
	for _, table := range cmd.Arguments {
		session, engine := c.sqlSession(), c.server.Engine
		p, err := engine.PlanSQL(ctx, &session, "SELECT 1 FROM "+table, nil)
		if err != nil {
			return unplaced(err)
		}
		locked, err := session.LockTable(ctx, engine.ForSessions(), p, cmd.Mode, cmd.NoWait)
		if err != nil {
			return interrupted(ctx, err)
		}
		if !locked && !c.tx.warned {
			c.tx.warned = true
			c.warn(sqlstate.Warning, "LOCK TABLE takes no lock on a table that is not transactional: other sessions can still alter or drop it")
		}
	}
	return nil
}
