package pgwire

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sqlsession"
	"github.com/nodedb/nodedb/vnodes/types"
)

// portal is a statement with its values, and how far its rows are sent.
type portal struct {
	*statement
	params   query.Params
	formats  []int16
	number   int64 // in the order in which the connection has opened its portals
	retained int64 // of conn.kept: its values, and its plan, which may outlive the statement

	declared, hold bool // it is a cursor; WITH HOLD

	sees sqlsession.Savepoint // keeps the transaction's later writes from a query that has more pages

	ahead *query.Result // the first page of a cursor WITH HOLD, until it is fetched

	started   bool
	position  int64 // rows that were sent or skipped
	remaining int64 // of FETCH: rows that it has yet to send
	drained   bool  // the engine has no more rows
	finished  bool  // the client has asked for more than there was, or has the result of a statement without rows
	failed    bool
}

// formatOf reads a list of formats: none is text for all, one is that for all.
func formatOf(list []int16, i int) int16 {
	if len(list) == 0 {
		return pgproto3.TextFormat
	}
	return list[min(i, len(list)-1)]
}

// checkFormats checks the formats of n parameters or columns.
func checkFormats(list []int16, n int, what string) error {
	if len(list) > 1 && len(list) != n {
		return errorf(sqlstate.ProtocolViolation, "the Bind message has %d formats for %d %s", len(list), n, what)
	}
	for _, format := range list {
		if format != pgproto3.TextFormat && format != pgproto3.BinaryFormat {
			return errorf(sqlstate.InvalidParameterValue, "unsupported format code: %d", format)
		}
	}
	return nil
}

// bind opens a portal.
func (c *conn) bind(ctx context.Context, st *statement, m *pgproto3.Bind) (*portal, error) {
	if len(m.Parameters) != len(st.oids) {
		return nil, errorf(sqlstate.ProtocolViolation,
			"the statement has %d parameters, but %d values were supplied", len(st.oids), len(m.Parameters))
	}
	if err := c.tx.admit(st.command); err != nil && st.source.text != "" {
		return nil, err
	}
	if err := checkFormats(m.ParameterFormatCodes, len(m.Parameters), "parameters"); err != nil {
		return nil, err
	}
	if c.borrowColumns(st); st.columns != nil {
		if err := checkFormats(m.ResultFormatCodes, len(st.columns), "columns"); err != nil {
			return nil, err
		}
	}
	if st.command != nil && st.command.Verb == "EXECUTE" {
		return c.bindExecute(ctx, st, m)
	}
	planned := st
	if st.query != nil {
		planned = st.query
	}
	if planned.plan != nil {
		if err := c.refresh(ctx, planned); err != nil {
			return nil, err
		}
	}
	p := &portal{statement: new(*st), formats: slices.Clone(m.ResultFormatCodes), retained: st.cost()}
	if st.query != nil {
		p.query = new(*st.query)
		planned = p.query
	} else {
		planned = p.statement
	}
	if err := c.avoidRounding(ctx, planned, m); err != nil {
		return nil, err
	}
	p.params = query.Params{Level: c.level, Timestamp: query.NoTimestamp}
	if err := c.bindValues(p, planned, m); err != nil {
		return nil, err
	}
	return p, c.open(m.DestinationPortal, p)
}

func (c *conn) bindValues(p *portal, st *statement, m *pgproto3.Bind) error {
	defer c.message.ReleaseTo(c.message.Used())
	for i, at := range st.places {
		size := types.ParseBytes(st.plan.Markers[i].Type, m.Parameters[at]) + arrayBytes(m.Parameters[at], st.oids[at])
		if err := c.charge(size); err != nil {
			return err
		}
		format := formatOf(m.ParameterFormatCodes, at)
		value, err := decodeIn(m.Parameters[at], st.oids[at], format, st.plan.Markers[i].Type, c.session.Settings.Zone())
		if err != nil && format == pgproto3.BinaryFormat {
			return sqlstate.Default(sqlstate.InvalidBinary, err)
		} else if err != nil {
			return sqlstate.Default(sqlstate.InvalidTextRepresentation, err)
		}
		p.params.Values = append(p.params.Values, value)
		p.retained += int64(len(value))
	}
	return nil
}

// open keeps a portal under a name. At the limit, portals that have nothing more to send make room.
func (c *conn) open(name string, p *portal) error {
	if name == "" {
		c.closePortal("")
	} else if c.portals[name] != nil {
		return errorf("42P03", "cursor %.100q already exists", name)
	}
	if len(c.portals) >= MaxPortals {
		c.closePortalsIf(func(p *portal) bool { return (p.finished || p.drained) && !p.declared })
	}
	named := len(c.portals)
	if c.portals[""] != nil {
		named--
	}
	if name != "" && named >= MaxPortals { // the unnamed portal stays available, so that CLOSE can run
		return errorf(sqlstate.ProgramLimitExceeded,
			"a connection may have at most %d open portals and cursors; close some", MaxPortals)
	}
	p.retained += int64(len(name))
	if err := c.retain(p.retained); err != nil {
		return err
	}
	c.opened++
	p.number, c.portals[name] = c.opened, p
	return nil
}

// findPortal returns a portal. what is the word for it in the error.
func (c *conn) findPortal(what, name string) (*portal, error) {
	if c.portals[name] == nil {
		return nil, errorf(sqlstate.InvalidCursorName, "%s %.100q does not exist", what, name)
	}
	return c.portals[name], nil
}

func (c *conn) closePortal(name string) {
	if p := c.portals[name]; p != nil {
		c.server.Engine.Abandon(p.params.PageState)
		c.kept.Release(p.retained)
		p.sees.Release()
	}
	delete(c.portals, name)
}

func (c *conn) closePortalsIf(closes func(*portal) bool) {
	for name, p := range c.portals {
		if closes(p) {
			c.closePortal(name)
		}
	}
}
