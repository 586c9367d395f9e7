package pgwire

import (
	"cmp"
	"context"

	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/syntax"
)

// runCommand runs a statement about the session that returns no rows, and returns its command tag.
func (c *conn) runCommand(ctx context.Context, p *portal) (tag string, err error) {
	cmd := p.command
	switch cmd.Verb {
	case "SET", "RESET":
		err = c.setOrReset(cmd)
	case "BEGIN", "START TRANSACTION":
		err = c.begin(cmd)
	case "COMMIT", "ROLLBACK":
		if cmd.Name == "" {
			return c.end(ctx, cmd)
		}
		err = c.leaveSavepoint(cmd)
	case "SAVEPOINT":
		err = c.addSavepoint(cmd.Name)
	case "RELEASE":
		err = c.leaveSavepoint(cmd)
	case "LOCK TABLE":
		err = c.lock(ctx, cmd)
	case "PREPARE":
		err = c.prepareNamed(ctx, p.statement)
	case "DEALLOCATE":
		if _, err = c.findStatement(cmd.Name); err == nil {
			c.forget(cmd.Name)
		}
	case "DEALLOCATE ALL":
		c.forgetAll()
	case "DECLARE CURSOR":
		err = c.declare(ctx, p)
	case "CLOSE CURSOR":
		if _, err = c.findPortal("cursor", cmd.Name); err == nil {
			c.closePortal(cmd.Name)
		}
	case "CLOSE CURSOR ALL":
		c.closePortalsIf(func(other *portal) bool { return other != p })
	case "DISCARD ALL":
		err = c.discardAll(ctx, p)
	case "DISCARD TEMP":
		err = c.dropTemporary(ctx)
	case "DISCARD SEQUENCES":
		c.backend.forgetDrawn()
	case "SET CONSTRAINTS":
		err = c.setConstraints(ctx, cmd)
	default: // UNLISTEN and DISCARD PLANS: a session has nothing of what they drop
	}
	return cmd.Verb, err
}

// discardAll returns the session to its state after the login. Poolers send it between two clients.
func (c *conn) discardAll(ctx context.Context, running *portal) error {
	if c.tx.explicit {
		return errorf(sqlstate.ActiveTransaction, "DISCARD ALL cannot run inside a transaction block")
	}
	c.closePortalsIf(func(p *portal) bool { return p != running })
	c.forgetAll()
	c.backend.Unlock(nil)
	c.backend.forgetDrawn()
	return cmp.Or(c.dropTemporary(ctx), c.setOrReset(&syntax.Command{}))
}

func (c *conn) dropTemporary(ctx context.Context) error {
	c.data.Block, c.data.Alone = c.tx.explicit, false
	return c.session.Transaction.DropTemporary(ctx, c.server.Engine.ForSessions(), &c.session, c.level)
}

func (c *conn) setConstraints(ctx context.Context, cmd *syntax.Command) error {
	if !c.tx.inBlock() {
		c.warn(sqlstate.NoActiveTransaction, "SET CONSTRAINTS can only be used in transaction blocks")
		return nil
	}
	return interrupted(ctx, c.session.Transaction.SetConstraints(ctx, c.server.Engine.ForSessions(), &c.session, cmd.Constraints, cmd.Mode == "deferred", c.level))
}
