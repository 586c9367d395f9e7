package pgwire

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/types"
)

// statement is a prepared statement. It has a plan, a command, or neither if its text is empty.
type statement struct {
	source  source
	plan    *plan.Plan      // the engine runs it
	command *syntax.Command // the connection runs it
	query   *statement      // of DECLARE
	columns []query.ColumnSpec
	given   []uint32 // the parameters' types as the client gave them
	oids    []uint32 // of $1, $2, …
	places  []int    // for each of the plan's markers, which of those it is

	// What it was planned for:
	settings *settings.Session
	keyspace string
	language query.Language

	described *description // shared with its portals; nil unless the connection keeps the statement

	bytes   int
	charged int64 // to conn.kept
}

// errResultType has the words on which drivers prepare a statement again.
var errResultType = errorf(sqlstate.FeatureNotSupported, "cached plan must not change result type")

// prepare parses and plans one statement.
func (c *conn) prepare(ctx context.Context, src source, oids []uint32) (*statement, error) {
	st := &statement{source: src, given: slices.Clone(oids), oids: slices.Clone(oids), language: c.state.Session().Language}
	if err := c.build(ctx, st); err != nil {
		return nil, src.locate(err)
	}
	st.bytes = len(src.text) + 8*len(st.oids)
	c.unseen = st
	return st, nil
}

func (c *conn) build(ctx context.Context, st *statement) (err error) {
	if st.source.text == "" {
		return nil
	}
	if st.command, err = parseCommand(st.source.text); err != nil {
		return err
	}
	if err := c.state.Admit(st.command); err != nil {
		return err
	}
	if st.command == nil {
		return c.plan(ctx, st)
	}
	if err := c.state.CheckComments(st.source.text); err != nil {
		return err
	}
	if st.source.nested {
		return errorf(sqlstate.SyntaxError, "%s is not allowed in DECLARE or PREPARE", st.command.Verb)
	}
	switch cmd := st.command; cmd.Verb {
	case "SHOW":
		st.columns, err = showColumns(cmd.Name)
	case "DECLARE CURSOR":
		err = c.planCursor(ctx, st)
	default:
		c.borrowColumns(st)
	}
	return err
}

// borrowColumns gives FETCH and EXECUTE the columns of what they name, if that exists by now.
func (c *conn) borrowColumns(st *statement) {
	switch cmd := st.command; {
	case cmd == nil:
	case cmd.Verb == "FETCH" && c.portals.byName[cmd.Name] != nil:
		st.columns = c.portals.byName[cmd.Name].columns
	case cmd.Verb == "EXECUTE" && c.statements[cmd.Name] != nil:
		st.columns = c.statements[cmd.Name].columns
	}
}

// parseCommand returns nil for a statement that is not about the session.
func parseCommand(text string) (*syntax.Command, error) {
	cmd, bad := syntax.ParseCommand(text)
	if bad != nil {
		return nil, wire.From(wire.CodeSyntax, bad)
	}
	return cmd, nil
}

// plan has the engine plan a statement for the session as it is now.
func (c *conn) plan(ctx context.Context, st *statement) (err error) {
	var hints []*types.Type
	for _, oid := range st.given {
		hints = append(hints, hintOf(oid))
	}
	text := st.source.text
	st.settings, st.keyspace = c.state.Settings(), c.state.Keyspace()
	if st.plan, err = c.state.Plan(ctx, st.language, text, hints); err != nil {
		return interrupted(ctx, err)
	}
	st.columns = columnsOf(st.plan)
	if _, access := st.plan.Body.(*plan.Access); access && st.columns == nil && syntax.Words(text, 1)[0] == "list" && c.reply == nil {
		return errorf(sqlstate.FeatureNotSupported,
			"LIST is available only over the CQL protocol; query the tables in system_auth instead")
	}
	return st.numberMarkers()
}

// columnsOf returns the columns that the client gets, or nil for a statement without rows.
func columnsOf(p *plan.Plan) []query.ColumnSpec {
	switch p.Body.(type) {
	case plan.SQL:
		return sqlColumns(p)
	case *plan.Select, *plan.Describe, *plan.Transaction:
		return sql.ShownColumns(p, p.Columns)
	case *plan.Access:
		return p.Columns
	}
	return nil
}

// numberMarkers finds the parameter of each of the plan's markers, and the types that the client has left open.
func (st *statement) numberMarkers() error {
	for i, m := range st.plan.Markers {
		n, err := strconv.Atoi(strings.TrimPrefix(m.Name, "p"))
		if st.source.unnumbered {
			n, err = i+1, nil
		}
		if err != nil || n < 1 || n > syntax.MaxMarkers {
			return errorf(sqlstate.SyntaxError, "bind parameters must be written as $1, $2, …")
		}
		st.oids = append(st.oids, make([]uint32, max(0, n-len(st.oids)))...)
		if st.oids[n-1] == 0 || st.oids[n-1] == pgtype.UnknownOID {
			st.oids[n-1] = oidOf(m.Type)
		}
		st.places = append(st.places, n-1)
	}
	for i, oid := range st.oids {
		st.oids[i] = cmp.Or(oid, pgtype.TextOID) // a parameter that the statement does not use
	}
	return nil
}

func (c *conn) findStatement(name string) (*statement, error) {
	if c.statements[name] == nil {
		return nil, errorf(sqlstate.InvalidStatementName, "prepared statement %.100q does not exist", name)
	}
	return c.statements[name], nil
}

func (c *conn) keep(name string, st *statement) error {
	if c.statements[name] != nil {
		return errorf("42P05", "prepared statement %.100q already exists", name)
	}
	st.bytes += len(name) + len(st.source.message) - len(st.source.text) // the text keeps its whole message in memory
	bytes := st.bytes
	for _, other := range c.statements {
		bytes += other.bytes
	}
	if len(c.statements) == MaxStatements || bytes > maxPrepared {
		return errorf(sqlstate.ProgramLimitExceeded, "a connection may keep at most %d prepared statements, "+
			"of %d MiB in total; close some", MaxStatements, maxPrepared>>20)
	}
	if err := c.retain(st.cost()); err != nil {
		return err
	}
	st.charged, st.described = st.cost(), new(description)
	c.statements[name] = st
	return nil
}

func (c *conn) forgetAll() {
	for name := range c.statements {
		if name != "" { // the unnamed statement belongs to the protocol, and may be the one that is running
			c.forget(name)
		}
	}
}

// refresh plans a statement again if the session or the schema has changed. The client keeps the parameter types and
// the columns that it was told.
func (c *conn) refresh(ctx context.Context, st *statement) error {
	if st.keyspace == c.state.Keyspace() && st.settings == c.state.Settings() {
		renewed, err := c.state.Renew(ctx, st.plan)
		if err != nil {
			return err
		}
		return st.adopt(renewed, st == c.unseen)
	}
	fresh := statement{source: st.source, given: st.given, oids: slices.Clone(st.oids), language: st.language}
	if err := c.plan(ctx, &fresh); err != nil {
		return err
	}
	if !sameColumns(fresh.columns, st.columns) {
		return errResultType
	}
	st.plan, st.places, st.settings, st.keyspace = fresh.plan, fresh.places, fresh.settings, fresh.keyspace
	return nil
}

// adopt gives a statement its renewed plan, unless the client would get other parameters, or other columns than it
// may have seen.
func (st *statement) adopt(p *plan.Plan, unseen bool) error {
	if p == st.plan {
		return nil
	}
	// A write may be planned as CQL one time and as SQL the next, and the two order their bind parameters differently.
	sameName := func(a, b query.ColumnSpec) bool { return a.Name == b.Name }
	switch {
	case !slices.EqualFunc(p.Markers, st.plan.Markers, sameName):
		return errResultType
	case sameColumns(p.Columns, st.plan.Columns):
	case !unseen:
		return errResultType
	case st.columns != nil:
		st.columns = columnsOf(p)
	}
	st.plan = p
	return nil
}

func sameColumns(a, b []query.ColumnSpec) bool {
	return slices.EqualFunc(a, b, func(a, b query.ColumnSpec) bool { return a.Name == b.Name && a.Type.Equal(b.Type) })
}
