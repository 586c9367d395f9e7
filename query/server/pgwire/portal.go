package pgwire

import (
	"cmp"
	"context"
	"slices"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sqlsession"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/types"
)

// portal is a statement with its values, and how far its rows are sent.
type portal struct {
	*statement
	own      statement  // the copy that bind makes
	origin   *statement // what own is a copy of
	params   query.Params
	formats  []int16
	number   int64 // in the order in which the connection has opened its portals
	retained int64 // of conn.kept: its values, and its plan, which may outlive the statement

	declared, hold bool // it is a cursor; WITH HOLD

	sees sqlsession.Savepoint // keeps the transaction's later writes from a query that has more pages

	ahead    *query.Result // the first page of a cursor, until it is fetched
	aheadErr error         // in place of ahead

	copyData []byte // of COPY FROM in a Session

	started   bool
	position  int64 // rows that were sent or skipped
	remaining int64 // of FETCH: rows that it has yet to send
	drained   bool  // the engine has no more rows
	finished  bool  // the client has asked for more than there was, or has the result of a statement without rows
	failed    bool
	reusable  bool // nothing refers to it once it is closed and its message is answered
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
	if err := c.state.Admit(st.command); err != nil && st.source.text != "" {
		return nil, err
	}
	if err := checkFormats(m.ParameterFormatCodes, len(m.Parameters), "parameters"); err != nil {
		return nil, err
	}
	planned := cmp.Or(st.query, st)
	if planned.plan != nil {
		if err := c.refresh(ctx, planned); err != nil {
			return nil, err
		}
	}
	if c.borrowColumns(st); st.columns != nil {
		if err := checkFormats(m.ResultFormatCodes, len(st.columns), "columns"); err != nil {
			return nil, err
		}
	}
	if st.command != nil && st.command.Verb == "EXECUTE" {
		return c.bindExecute(ctx, st, m)
	}
	p := c.portals.blank()
	p.own, p.statement, p.origin = *st, &p.own, st
	p.formats, p.retained = append(p.formats, m.ResultFormatCodes...), st.cost()
	if st.query != nil {
		p.query = new(*st.query)
		planned = p.query
	} else {
		planned = p.statement
	}
	if err := c.avoidRounding(ctx, planned, m); err != nil {
		return nil, err
	}
	p.params = query.Params{Level: c.state.Level(), Timestamp: query.NoTimestamp}
	if err := c.bindValues(p, planned, m); err != nil {
		return nil, err
	}
	return p, c.portals.open(m.DestinationPortal, p)
}

func (c *conn) bindValues(p *portal, st *statement, m *pgproto3.Bind) error {
	defer c.message.ReleaseTo(c.message.Used())
	p.params.Values = slices.Grow(p.params.Values, len(st.places))
	for i, at := range st.places {
		size := types.ParseBytes(st.plan.Markers[i].Type, m.Parameters[at]) + arrayBytes(m.Parameters[at], st.oids[at])
		if err := c.charge(size); err != nil {
			return err
		}
		format := formatOf(m.ParameterFormatCodes, at)
		value, err := decodeIn(m.Parameters[at], st.oids[at], format, st.plan.Markers[i].Type, c.input(st.plan))
		if err != nil && format == pgproto3.BinaryFormat {
			return sqlstate.Default(sqlstate.InvalidBinary, err)
		} else if err != nil {
			return sqlstate.Default(sqlstate.InvalidTextRepresentation, err)
		}
		if err := checkTimes(&st.plan.Markers[i], m.Parameters[at], value, st.oids[at], format, c.input(st.plan)); err != nil {
			return err
		}
		p.params.Values = append(p.params.Values, value)
		p.retained += int64(len(value))
	}
	return nil
}

// portals are the open portals of a connection. They implement sqlsession.Cursors.
type portals struct {
	engine *query.Engine
	memory *budget.Account
	byName map[string]*portal
	opened int64
	closed []*portal // reusable ones that the message at hand has closed
	spare  []*portal // empty ones
}

// sparePortals are enough for a client that uses only the unnamed portal: the new one opens before the old one closes.
const sparePortals = 2

// blank returns an empty portal.
func (ps *portals) blank() (p *portal) {
	last := len(ps.spare) - 1
	if last < 0 {
		return new(portal)
	}
	p = ps.spare[last]
	ps.spare = slices.Delete(ps.spare, last, last+1)
	return p
}

// recycle runs between two messages.
func (ps *portals) recycle() {
	for _, p := range ps.closed {
		*p = portal{formats: p.formats[:0]}
		ps.spare = append(ps.spare, p)
	}
	ps.closed = slices.Delete(ps.closed, 0, len(ps.closed))
}

// leavesNothing reports whether a statement keeps no reference to its portal. A cursor does, and CQL may read ahead.
func (st *statement) leavesNothing() bool {
	if st.plan == nil {
		return st.command != nil && (st.command.Verb == "BEGIN" || st.command.Verb == "COMMIT")
	}
	_, isSQL := st.plan.Body.(plan.SQL)
	return isSQL && !isCopy(st.plan)
}

func (ps *portals) Opened() int64 { return ps.opened }

func (ps *portals) CloseAfter(n int64) { ps.closeIf(func(p *portal) bool { return p.number > n }) }

func (ps *portals) EndTransaction() { ps.closeIf(func(p *portal) bool { return !p.hold }) }

// open keeps a portal under a name. At the limit, portals that have nothing more to send make room.
func (ps *portals) open(name string, p *portal) error {
	if name == "" {
		ps.close("")
	} else if ps.byName[name] != nil {
		return errorf("42P03", "cursor %.100q already exists", name)
	}
	if len(ps.byName) >= MaxPortals {
		ps.closeIf(func(p *portal) bool { return (p.finished || p.drained) && !p.declared })
	}
	named := len(ps.byName)
	if ps.byName[""] != nil {
		named--
	}
	if name != "" && named >= MaxPortals { // the unnamed portal stays available, so that CLOSE can run
		return errorf(sqlstate.ProgramLimitExceeded,
			"a connection may have at most %d open portals and cursors; close some", MaxPortals)
	}
	p.retained += int64(len(name))
	if err := ps.memory.Charge(p.retained); err != nil {
		return plan.MemoryError(err)
	}
	ps.opened++
	p.number, ps.byName[name] = ps.opened, p
	return nil
}

// find returns a portal. what is the word for it in the error.
func (ps *portals) find(what, name string) (*portal, error) {
	if ps.byName[name] == nil {
		return nil, errorf(sqlstate.InvalidCursorName, "%s %.100q does not exist", what, name)
	}
	return ps.byName[name], nil
}

func (ps *portals) close(name string) {
	if p := ps.byName[name]; p != nil {
		ps.engine.Abandon(p.params.PageState)
		ps.memory.Release(p.retained)
		if p.sees.Release(); p.reusable && len(ps.closed)+len(ps.spare) < sparePortals {
			ps.closed = append(ps.closed, p)
		}
	}
	delete(ps.byName, name)
}

func (ps *portals) closeIf(closes func(*portal) bool) {
	for name, p := range ps.byName {
		if closes(p) {
			ps.close(name)
		}
	}
}
