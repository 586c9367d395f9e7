package pgwire

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/query/sqlsession"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// A cursor is a portal that DECLARE has made. FETCH and MOVE work on any portal of a query, as in PostgreSQL.

// planCursor plans the query of DECLARE. Its parameters become those of the statement.
func (c *conn) planCursor(ctx context.Context, st *statement) error {
	if st.command.Scroll {
		return errorf(sqlstate.FeatureNotSupported, "SCROLL is not supported: a cursor can only move forward")
	}
	inner, err := c.prepare(ctx, st.source.inner(st.command.Query), st.given)
	if err != nil {
		return err
	}
	if inner.plan != nil && inner.plan.Kind == "SELECT" && exec.AgainOf(inner.plan) != exec.AgainReads {
		return errorf(sqlstate.FeatureNotSupported, "DECLARE CURSOR must not contain INSERT, UPDATE or DELETE inside WITH")
	}
	if inner.plan == nil || inner.columns == nil || exec.AgainOf(inner.plan) != exec.AgainReads {
		return errorf(sqlstate.SyntaxError, "DECLARE requires a query")
	}
	st.query, st.oids = inner, inner.oids
	return nil
}

// declare opens a cursor with the values that p was bound to.
func (c *conn) declare(ctx context.Context, p *portal) error {
	cmd := p.command
	if !cmd.Hold && !c.state.SpansStatements() {
		return errorf(sqlstate.NoActiveTransaction, "DECLARE CURSOR can only be used in transaction blocks")
	}
	if err := c.server.Engine.AllowPlan(c.state.Session(), p.query.plan); err != nil {
		return err
	}
	cursor := &portal{statement: p.query, params: p.params, retained: p.retained, hold: cmd.Hold, declared: true}
	if err := c.state.Snapshot(ctx, cursor.plan, &cursor.params); err != nil {
		return err
	}
	if cmd.Binary {
		cursor.formats = []int16{pgproto3.BinaryFormat}
	}
	if err := c.portals.open(cmd.Name, cursor); err != nil {
		return err
	}
	cursor.sees = c.state.Session().Transaction.Hold()
	err := c.readAhead(ctx, cursor)
	if err != nil {
		c.portals.close(cmd.Name)
	}
	return err
}

// readAhead starts the query of a cursor, so that its snapshot precedes the writes of later transactions.
func (c *conn) readAhead(ctx context.Context, cursor *portal) error {
	body, isSQL := cursor.plan.Body.(*sql.Statement)
	switch buffer := cursor.params.Buffer; {
	case !slices.ContainsFunc(cursor.plan.Tables, (*schema.Table).Transactional):
		return nil
	case cursor.hold:
	case buffer != nil && buffer.Repeatable(): // the transaction's snapshot serves the cursor whenever it starts
		_, err := buffer.Snapshot(ctx)
		return err
	case isSQL && (body.Locks || body.Effects || body.Draws): // only FETCH may lock or change anything
		return nil
	}
	if err := c.start(ctx, cursor); err != nil {
		return err
	}
	cursor.params.PageSize = 1
	res, err := c.state.Run(ctx, cursor.plan, &cursor.params)
	if err != nil && !cursor.hold && isAboutRows(sqlstate.Of(err)) { // as in PostgreSQL, FETCH reports it
		cursor.aheadErr = err
		return nil
	}
	if err != nil {
		return err
	}
	cursor.params.PageState = res.PageState
	if err := c.retain(int64(len(res.Rows))); err != nil {
		return err
	}
	cursor.retained += int64(len(res.Rows))
	cursor.ahead = new(*res)
	cursor.ahead.Rows = slices.Clone(res.Rows)
	return nil
}

// isAboutRows reports a cardinality violation or a data exception.
func isAboutRows(state string) bool {
	return strings.HasPrefix(state, "21") || strings.HasPrefix(state, "22")
}

// nextPage returns the page that was read ahead, or runs the query for another.
func (c *conn) nextPage(ctx context.Context, p *portal) (*query.Result, error) {
	if p.aheadErr != nil {
		return nil, p.aheadErr
	}
	if res := p.ahead; res != nil {
		p.ahead = nil
		return res, c.server.Engine.AllowPlan(c.state.Session(), p.plan)
	}
	// Such a write may have committed before its first page, and a cancellation would tell the client that it has not.
	if p.params.PageState != nil && !c.state.InBlock() && sqlsession.WrittenBy(p.plan) != nil {
		ctx = context.WithoutCancel(ctx)
	}
	return c.run(ctx, p)
}

// cursorOf returns the cursor that FETCH or MOVE names.
func (c *conn) cursorOf(cmd *syntax.Command) (*portal, error) {
	cursor, err := c.portals.find("cursor", cmd.Name)
	if err == nil && (cursor.plan == nil || cursor.columns == nil) {
		return nil, errorf(sqlstate.NotInPrerequisiteState, "portal %.100q is not a query", cmd.Name)
	}
	return cursor, err
}

// distance returns how many rows FETCH or MOVE skips, and how many it then takes.
func distance(cmd *syntax.Command, cursor *portal) (skip, take int64, err error) {
	at, count := cursor.position, cmd.Count
	if cursor.finished {
		at++ // it is after its last row
	}
	if cmd.Origin == "absolute" {
		count -= at
	}
	onRow := at > 0 && !cursor.finished
	switch {
	case count < 0 && at > 0, cmd.Origin == "absolute" && cmd.Count < 0, count == 0 && onRow && cmd.Verb == "FETCH":
		return 0, 0, errorf(sqlstate.NotInPrerequisiteState, "cursor can only scan forward")
	case count <= 0:
		return 0, 0, nil
	case cmd.Origin != "":
		return count - 1, 1, nil
	}
	return 0, count, nil
}

// fetch runs FETCH and MOVE. It sends at most so many rows; 0: all that the statement asks for.
func (c *conn) fetch(ctx context.Context, p *portal, most int64) error {
	cursor, err := c.cursorOf(p.command)
	if err != nil {
		return err
	}
	if p.columns != nil && !sameColumns(p.columns, cursor.columns) {
		return errResultType
	}
	var skip int64
	if !p.started {
		if skip, p.remaining, err = distance(p.command, cursor); err != nil {
			return err
		}
	}
	p.started, c.operation = true, cursor.params.Operation
	if _, err := c.advance(ctx, cursor, skip, nil); err != nil {
		return err
	}
	to, want := p, p.remaining
	if p.command.Verb == "MOVE" {
		to = nil
	} else if most > 0 {
		want = min(want, most)
	}
	n, err := c.advance(ctx, cursor, want, to)
	if err != nil {
		return err
	}
	p.remaining -= n
	p.finished = to == nil || most == 0 || n < most
	if to == nil && want == 0 && cursor.position > 0 && !cursor.finished {
		n = 1 // MOVE 0 reports whether the cursor is on a row
	}
	c.completeOrSuspend(p, p.command.Verb+" "+strconv.FormatInt(n, 10))
	return nil
}
