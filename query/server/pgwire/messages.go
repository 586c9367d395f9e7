package pgwire

import (
	"cmp"
	"context"
	"unicode/utf8"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/nodedb/nodedb/query/planner"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/query/sqlsession"
)

// answer answers one message of the simple or the extended query protocol.
func (c *conn) answer(ctx context.Context, m pgproto3.FrontendMessage) error {
	if _, executes := m.(*pgproto3.Execute); !executes {
		c.sendDescription()
	}
	if m, ok := m.(*pgproto3.Query); ok {
		if err := c.script(ctx, m.String); err != nil {
			return err
		}
		return c.state.Finish(ctx)
	}
	ctx, cancel := c.timed(ctx)
	defer cancel()
	switch m := m.(type) {
	case *pgproto3.Sync:
		return c.state.Finish(ctx)
	case *pgproto3.Flush:
		c.state.Session().Transaction.NoteFlush()
	case *pgproto3.CopyData, *pgproto3.CopyDone, *pgproto3.CopyFail: // what is left of a COPY that has failed
	case *pgproto3.Parse:
		return c.handleParse(ctx, m)
	case *pgproto3.Bind:
		return c.handleBind(ctx, m)
	case *pgproto3.Describe:
		return c.handleDescribe(m)
	case *pgproto3.Execute:
		defer c.sendDescription()
		p, err := c.portals.find("portal", m.Portal)
		if err != nil {
			return err
		}
		return c.execute(ctx, p, int64(max(0, int32(m.MaxRows))))
	case *pgproto3.Close:
		return c.handleClose(m)
	default:
		return errorf(sqlstate.FeatureNotSupported, "messages of type %T aren't supported", m)
	}
	return nil
}

// timed returns a context that ends at the session's statement_timeout.
func (c *conn) timed(ctx context.Context) (context.Context, context.CancelFunc) {
	if timeout := c.state.StatementTimeout(); timeout > 0 {
		return context.WithTimeoutCause(ctx, timeout, errTimeout)
	}
	return ctx, func() {}
}

var errEncoding = errorf("22021", `invalid byte sequence for encoding "UTF8"`)

func (c *conn) handleParse(ctx context.Context, m *pgproto3.Parse) error {
	if m.Name == "" {
		c.forget("")
	}
	if !utf8.ValidString(m.Query) {
		return errEncoding
	}
	piece, next := syntax.NextPiece(m.Query, 0)
	if second, _ := syntax.NextPiece(m.Query, next); second.Text != "" {
		return errorf(sqlstate.SyntaxError, "cannot insert multiple commands into a prepared statement")
	}
	st, err := c.prepare(ctx, sourceOf(m.Query, piece), m.ParameterOIDs)
	if err == nil {
		st, err = c.awaitSchemaChanges(ctx, st)
	}
	if err != nil {
		return err
	}
	if err := c.keep(m.Name, st); err != nil {
		return err
	}
	c.Send(&pgproto3.ParseComplete{})
	return nil
}

func (c *conn) handleBind(ctx context.Context, m *pgproto3.Bind) error {
	st, err := c.findStatement(m.PreparedStatement)
	if err != nil {
		return err
	}
	p, err := c.bind(ctx, st, m)
	if err != nil {
		return err
	}
	p.reusable = st.leavesNothing() && p.leavesNothing()
	c.Send(&pgproto3.BindComplete{})
	return nil
}

func (c *conn) handleDescribe(m *pgproto3.Describe) error {
	switch m.ObjectType {
	case 'S':
		st, err := c.findStatement(m.Name)
		if err != nil {
			return err
		}
		c.borrowColumns(st)
		c.Send(&pgproto3.ParameterDescription{ParameterOIDs: st.oids})
		c.describe(&portal{statement: st})
	case 'P':
		p, err := c.portals.find("portal", m.Name)
		if err != nil {
			return err
		}
		c.undescribed = p
	default:
		return errorf(sqlstate.ProtocolViolation, "invalid Describe message subtype %d", m.ObjectType)
	}
	return nil
}

func (c *conn) handleClose(m *pgproto3.Close) error {
	switch m.ObjectType {
	case 'S':
		c.forget(m.Name)
	case 'P':
		c.portals.close(m.Name)
	default:
		return errorf(sqlstate.ProtocolViolation, "invalid Close message subtype %d", m.ObjectType)
	}
	c.Send(&pgproto3.CloseComplete{})
	return nil
}

// script runs the statements of a simple query. If there are several, all are parsed before the first one runs.
func (c *conn) script(ctx context.Context, text string) error {
	c.forget("")
	defer c.portals.close("")
	if !utf8.ValidString(text) {
		return errEncoding
	}
	piece, next := syntax.NextPiece(text, 0)
	if second, _ := syntax.NextPiece(text, next); second.Text == "" {
		return c.simple(ctx, sourceOf(text, piece))
	}
	if err := c.checkSyntax(ctx, text); err != nil {
		return err
	}
	c.state.Script = true
	defer func() { c.state.Script = false }()
	for ; piece.Text != ""; piece, next = syntax.NextPiece(text, next) {
		following, _ := syntax.NextPiece(text, next)
		c.state.Last = following.Text == ""
		if err := c.simple(ctx, sourceOf(text, piece)); err != nil {
			return err
		}
		if err := c.flush(); err != nil {
			return err
		}
	}
	return nil
}

// checkSyntax returns the first syntax error of a script.
func (c *conn) checkSyntax(ctx context.Context, text string) error {
	for piece, next := syntax.NextPiece(text, 0); piece.Text != ""; piece, next = syntax.NextPiece(text, next) {
		src := sourceOf(text, piece)
		cmd, err := parseCommand(src.text)
		if err := cmp.Or(context.Cause(ctx), src.locate(err)); err != nil {
			return err
		}
		if cmd != nil {
			src = src.inner(cmd.Query)
		}
		if src.text == "" || planner.Parses(&c.message, src.text) {
			continue
		}
		// The engine knows the other grammars, and whose error to report. Names may be those that the script creates.
		st := &statement{source: src, language: c.state.Session().Language}
		if err := c.plan(ctx, st); err != nil && sqlsession.StateOf(err) == sqlstate.SyntaxError {
			return src.locate(err)
		}
	}
	return nil
}

// simple runs one statement of a simple query.
func (c *conn) simple(ctx context.Context, src source) error {
	ctx, cancel := c.timed(ctx)
	defer cancel()
	if err := context.Cause(ctx); err != nil {
		return err
	}
	st, err := c.prepare(ctx, src, nil)
	if err != nil {
		return err
	}
	bind := &pgproto3.Bind{}
	if cmd := st.command; cmd != nil && cmd.Verb == "FETCH" && c.portals.byName[cmd.Name] != nil {
		bind.ResultFormatCodes = c.portals.byName[cmd.Name].formats // those of a BINARY cursor
	}
	p, err := c.bind(ctx, st, bind)
	if err != nil {
		return err
	}
	if p.columns != nil {
		c.undescribed = p
		defer func() { c.undescribed = nil }() // an error needs no description
	}
	if err = c.execute(ctx, p, 0); st.command != nil {
		return unplaced(err) // a position would be one in the text of a cursor or a prepared statement
	}
	return src.locate(err)
}
