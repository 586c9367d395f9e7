package pgwire

import (
	"context"
	"strings"

	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
)

// This file has the statements PREPARE and EXECUTE. They share their names with the protocol's Parse message.

// prepareNamed runs PREPARE.
func (c *conn) prepareNamed(ctx context.Context, st *statement) error {
	cmd := st.command
	var oids []uint32
	if len(cmd.Arguments) > 0 {
		p, err := c.planValues(ctx, "NULL::"+strings.Join(cmd.Arguments, ", NULL::"), len(cmd.Arguments))
		if err != nil {
			return err
		}
		for _, column := range p.Columns {
			oids = append(oids, oidOf(column.Type))
		}
	}
	inner, err := c.prepare(ctx, st.source.inner(cmd.Query), oids)
	if err == nil {
		inner, err = c.awaitSchemaChanges(ctx, inner)
	}
	if err != nil {
		return err
	}
	if inner.plan == nil {
		return errorf(sqlstate.SyntaxError, "PREPARE requires a query or a write")
	}
	return c.keep(cmd.Name, inner)
}

// planValues plans a list of n expressions.
func (c *conn) planValues(ctx context.Context, list string, n int) (*plan.Plan, error) {
	p, err := c.state.Plan(ctx, dialect.SQL, "SELECT "+list, nil)
	if err != nil {
		return nil, unplaced(interrupted(ctx, err))
	}
	if len(p.Columns) != n || len(p.Markers) > 0 {
		return nil, errorf(sqlstate.SyntaxError, "PREPARE requires a list of types, and EXECUTE a list of values")
	}
	return p, nil
}

// roundedTo has the casts that an argument needs because its text may not be valid for its parameter, as 1.5 is not.
var roundedTo = map[uint32]string{pgtype.Int2OID: "::int2", pgtype.Int4OID: "::int4", pgtype.Int8OID: "::int8"}

// bindExecute binds the statement that EXECUTE names to the values of its arguments.
func (c *conn) bindExecute(ctx context.Context, st *statement, m *pgproto3.Bind) (*portal, error) {
	cmd := st.command
	target, err := c.findStatement(cmd.Name)
	switch {
	case err != nil:
		return nil, err
	case target.plan == nil:
		return nil, errorf(sqlstate.FeatureNotSupported, "EXECUTE requires a prepared query or write")
	case !sameColumns(st.columns, target.columns):
		return nil, errResultType
	case len(cmd.Arguments) != len(target.oids):
		return nil, errorf(sqlstate.SyntaxError, "wrong number of parameters for prepared statement %.100q: "+
			"it has %d, but %d values were given", cmd.Name, len(target.oids), len(cmd.Arguments))
	}
	bound := &pgproto3.Bind{DestinationPortal: m.DestinationPortal, ResultFormatCodes: m.ResultFormatCodes}
	if len(cmd.Arguments) > 0 {
		list := make([]string, len(cmd.Arguments))
		for i, argument := range cmd.Arguments {
			list[i] = "(" + argument + ")" + roundedTo[target.oids[i]]
		}
		if bound.Parameters, err = c.evaluate(ctx, list); err != nil {
			return nil, err
		}
	}
	return c.bind(ctx, target, bound)
}

// evaluate returns the values of expressions, in text format.
func (c *conn) evaluate(ctx context.Context, list []string) ([][]byte, error) {
	p, err := c.planValues(ctx, strings.Join(list, ", "), len(list))
	if err != nil {
		return nil, err
	}
	res, err := c.state.Run(ctx, p, &query.Params{Level: c.state.Level(), Timestamp: query.NoTimestamp, PageSize: 1})
	if err != nil {
		return nil, err
	}
	if c.server.Engine.Abandon(res.PageState); res.RowCount != 1 || res.PageState != nil {
		return nil, errorf(sqlstate.FeatureNotSupported, "an argument of EXECUTE must be a single value")
	}
	columns, err := vectors(res)
	if err != nil {
		return nil, err
	}
	if err := c.charge(rowCopies * rowBytes(columns, 0)); err != nil {
		return nil, err
	}
	values := make([][]byte, len(columns))
	for i, v := range columns {
		if values[i], err = encodeIn(v, 0, pgproto3.TextFormat, c.textStyle()); err != nil {
			return nil, err
		}
	}
	return values, nil
}
