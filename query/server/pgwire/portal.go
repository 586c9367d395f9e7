package pgwire

import (
	"cmp"
	"context"
	"slices"
	"strconv"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/vnodes/types"
)

// portal is a statement with its values, and how far its rows are sent.
type portal struct {
	*statement
	params    query.Params
	formats   []int16
	suspended bool
	retained  int64 // of conn.kept: its values, and its plan, which may outlive the statement
}

// formatOf reads a list of formats: none is text for all, one is that for all.
func formatOf(list []int16, i int) int16 {
	if len(list) == 0 {
		return pgproto3.TextFormat
	}
	return list[min(i, len(list)-1)]
}

func (c *conn) bind(ctx context.Context, st *statement, m *pgproto3.Bind) (*portal, error) {
	if c.closePortal(m.DestinationPortal); len(c.portals) == MaxPortals {
		return nil, errorf("54000", "a connection may have at most %d open portals; close some", MaxPortals)
	}
	if len(m.Parameters) != len(st.oids) {
		return nil, errorf("08P01", "the statement has %d parameters, but %d values were supplied", len(st.oids), len(m.Parameters))
	}
	if st.plan != nil {
		if err := c.renew(ctx, st); err != nil {
			return nil, err
		}
	}
	p := &portal{statement: new(*st), formats: slices.Clone(m.ResultFormatCodes), params: query.Params{Level: c.level, Timestamp: query.NoTimestamp}}
	mark := c.message.Used()
	defer c.message.ReleaseTo(mark)
	p.retained = st.cost()
	for i, at := range st.places {
		if err := c.charge(types.ParseBytes(st.plan.Markers[i].Type, m.Parameters[at])); err != nil {
			return nil, err
		}
		value, err := decode(m.Parameters[at], st.oids[at], formatOf(m.ParameterFormatCodes, at), st.plan.Markers[i].Type)
		if err != nil {
			return nil, err
		}
		p.params.Values = append(p.params.Values, value)
		p.retained += int64(len(value))
	}
	if err := c.retain(p.retained); err != nil {
		return nil, err
	}
	c.portals[m.DestinationPortal] = p
	return p, nil
}

func (c *conn) closePortal(name string) {
	if p := c.portals[name]; p != nil {
		c.server.Engine.Abandon(p.params.PageState)
		c.kept.Release(p.retained)
	}
	delete(c.portals, name)
}

func (c *conn) closePortals() {
	for name := range c.portals {
		c.closePortal(name)
	}
}

func (c *conn) describe(p *portal) {
	if p.columns == nil {
		c.Send(&pgproto3.NoData{})
		return
	}
	d := &pgproto3.RowDescription{}
	for i, col := range p.columns {
		d.Fields = append(d.Fields, pgproto3.FieldDescription{Name: []byte(plain(col.Name)), DataTypeOID: oidOf(col.Type), DataTypeSize: -1, TypeModifier: -1, Format: formatOf(p.formats, i)})
	}
	c.Send(d)
}

// execute sends so many rows; 0: all.
func (c *conn) execute(ctx context.Context, p *portal, most int) error {
	err := c.executePages(ctx, p, most)
	if c.operation = p.params.Operation; err == nil { // complain records the errors
		c.observe()
	}
	return err
}

func (c *conn) executePages(ctx context.Context, p *portal, most int) error {
	if p.suspended = false; p.plan == nil {
		return c.own(p.words)
	}
	if p.params.PageState == nil { // masks, and so the permissions that it needs, may have changed since Bind
		if err := c.renew(ctx, p.statement); err != nil {
			return err
		}
	}
	_, nothing := p.plan.Body.(*plan.Nothing)
	if _, roles := p.plan.Body.(*plan.Access); c.transaction && !nothing && (roles || exec.AgainOf(p.plan) != exec.AgainReads) {
		return errorf("25006", "writes are not allowed after BEGIN, because nodedb cannot roll them back; turn autocommit on")
	}
	for sent := 0; most == 0 || sent < most; {
		p.params.PageSize = min(cmp.Or(max(0, most-sent), operators.BatchRows), operators.BatchRows)
		res, err := c.server.Engine.Run(ctx, &c.session, p.plan, &p.params)
		if err != nil {
			return cmp.Or(context.Cause(ctx), err)
		}
		p.params.PageState = res.PageState // so that closing the portal ends the query, also if the rows can't be sent
		for _, w := range res.Warnings {
			c.Send(&pgproto3.NoticeResponse{Severity: "WARNING", Code: "01000", Message: plain(w)})
		}
		if p.columns == nil {
			tag, err := tagOf(p.plan, res)
			if err != nil {
				return err
			}
			c.complete(tag)
			return nil
		}
		if err := c.sendRows(p, res); err != nil {
			return err
		}
		if sent += res.RowCount; res.PageState == nil {
			c.complete("SELECT " + strconv.Itoa(sent))
			return nil
		}
		if err := c.flush(); err != nil {
			return err
		}
	}
	p.suspended = true
	c.Send(&pgproto3.PortalSuspended{})
	return nil
}

func (c *conn) complete(tag string) { c.Send(&pgproto3.CommandComplete{CommandTag: []byte(tag)}) }

// tagOf counts a write of CQL as one row, and as none where its condition didn't hold.
func tagOf(p *plan.Plan, res *query.Result) (string, error) {
	rows := int64(1)
	if res.RowCount > 0 { // [applied], or the rows of INSERT … SELECT
		columns, err := vectors(res)
		if err != nil {
			return "", err
		}
		rows = columns[0].I[0]
	}
	switch p.Body.(type) {
	case *plan.Write, *plan.Batch, plan.SQL:
		if res.Kind != query.ResultSchemaChange {
			return cmp.Or(map[string]string{"INSERT": "INSERT 0"}[p.Kind], p.Kind) + " " + strconv.FormatInt(rows, 10), nil
		}
	}
	return p.Kind, nil
}

func vectors(res *query.Result) ([]*operators.Vector, error) {
	var of []*types.Type
	for _, col := range res.Columns {
		of = append(of, col.Type)
	}
	return operators.DecodeRows(res.Rows, res.RowCount, of)
}

func (c *conn) sendRows(p *portal, res *query.Result) error {
	defer c.message.ReleaseTo(c.message.Used())
	if err := c.charge(2 * len(res.Rows)); err != nil {
		return err
	}
	columns, err := vectors(res)
	if err != nil {
		return err
	}
	row := &pgproto3.DataRow{Values: make([][]byte, len(columns))}
	mark := c.message.Used()
	for i := range res.RowCount {
		if c.message.Used()-mark > rowCopies*flushBytes {
			if err := c.flush(); err != nil {
				return err
			}
			c.message.ReleaseTo(mark)
		}
		if err := c.charge(rowCopies * rowBytes(columns, i)); err != nil {
			return err
		}
		for j, v := range columns {
			if row.Values[j], err = encode(v, i, formatOf(p.formats, j)); err != nil {
				return err
			}
		}
		c.Send(row)
	}
	return nil
}
