package pgwire

import (
	"context"
)

// runCommand runs a statement about the session that returns no rows, and returns its command tag.
func (c *conn) runCommand(ctx context.Context, p *portal) (tag string, err error) {
	cmd := p.command
	switch cmd.Verb {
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
		if _, err = c.portals.find("cursor", cmd.Name); err == nil {
			c.portals.close(cmd.Name)
		}
	case "CLOSE CURSOR ALL":
		c.portals.closeIf(func(other *portal) bool { return other != p })
	case "DISCARD ALL":
		if !c.state.InBlock() {
			c.portals.closeIf(func(other *portal) bool { return other != p })
			c.forgetAll()
		}
		return c.state.Command(ctx, cmd)
	case "LOCK TABLE":
		tag, err = c.state.Command(ctx, cmd)
		return tag, unplaced(err) // a position would be one in the query that finds the table
	default:
		return c.state.Command(ctx, cmd)
	}
	return cmd.Verb, err
}
