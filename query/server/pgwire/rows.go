package pgwire

import (
	"cmp"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/pgcatalog"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// typeSizes has the bytes of the PostgreSQL types of a fixed size.
var typeSizes = map[uint32]int16{
	pgtype.BoolOID: 1, pgtype.QCharOID: 1, pgtype.NameOID: 64, pgtype.Int2OID: 2, pgtype.Int4OID: 4, pgtype.Int8OID: 8,
	pgtype.OIDOID: 4, pgtype.Float4OID: 4, pgtype.Float8OID: 8, pgtype.DateOID: 4, pgtype.TimeOID: 8, pgtype.TimetzOID: 12,
	pgtype.TimestampOID: 8, pgtype.TimestamptzOID: 8, pgtype.IntervalOID: 16, pgtype.UUIDOID: 16,
	pgtype.XIDOID: 4, 24: 4, 2202: 4, 2205: 4, 2206: 4, 4089: 4, 4096: 4, 2278: 4, // regclass and its like, void
}

// describe sends the columns of a portal.
func (c *conn) describe(p *portal) {
	if c.unseen = nil; p.columns == nil {
		c.Send(&pgproto3.NoData{})
		return
	}
	d := p.described
	if d == nil || p.plan == nil {
		d = new(description)
	}
	if d.plan == nil || d.plan != p.plan {
		d.plan, d.Fields = p.plan, fieldsOf(p.statement)
	}
	for i := range d.Fields {
		d.Fields[i].Format = formatOf(p.formats, i)
	}
	c.Send(&d.RowDescription)
}

// description has the columns of a statement under one plan. libpq asks for them with each execution.
type description struct {
	pgproto3.RowDescription
	plan *plan.Plan
}

func fieldsOf(p *statement) (fields []pgproto3.FieldDescription) {
	var origins []sql.Origin
	if p.plan != nil {
		if body, ok := p.plan.Body.(*sql.Statement); ok {
			origins = body.Origins()
		}
	}
	for i, col := range p.columns {
		oid, modifier := oidOf(col.Type), int32(-1)
		var table uint32
		var number uint16
		if i < len(origins) && origins[i].Column != nil {
			oid, modifier = declaredType(origins[i].Column, oid)
			table, number = pgcatalog.Attribute(p.plan.Catalog, p.plan.Settings, origins[i].Table, origins[i].Column)
		}
		fields = append(fields, pgproto3.FieldDescription{
			Name: []byte(plain(col.Name)), DataTypeOID: oid, DataTypeSize: cmp.Or(typeSizes[oid], -1), TypeModifier: modifier,
			TableOID: table, TableAttributeNumber: number,
		})
	}
	return fields
}

// declaredType returns the OID and the modifier of a column whose values travel as the type with an OID. A modifier
// encodes a length or a precision, or is -1.
func declaredType(c *schema.Column, oid uint32) (uint32, int32) {
	const header = 4 // bytes of PostgreSQL's length field, which it counts in
	name, given, array := c.TypeName()
	modifier := -1
	switch {
	case len(given) == 0:
	case name == "numeric":
		modifier = (given[0]<<16 | append(given, 0)[1]&0x7ff) + header
	case strings.HasPrefix(name, "character"):
		modifier = given[0] + header
	case strings.HasPrefix(name, "time"):
		modifier = given[0]
	}
	if name == "character varying" && !array {
		oid = pgtype.VarcharOID
	}
	return oid, int32(modifier)
}

func vectors(res *query.Result) ([]*eval.Vector, error) {
	of := make([]*types.Type, 0, 16)
	for _, col := range res.Columns {
		of = append(of, col.Type)
	}
	return eval.DecodeRows(res.Rows, res.RowCount, of)
}

func (c *conn) sendRows(p *portal, res *query.Result) error {
	if c.reply != nil {
		c.reply.addRows(res)
		return nil
	}
	defer c.message.ReleaseTo(c.message.Used())
	if err := c.charge(2 * len(res.Rows)); err != nil {
		return err
	}
	columns, err := vectors(res)
	if err != nil {
		return err
	}
	row := &pgproto3.DataRow{Values: make([][]byte, len(columns))}
	mark, style, oids := c.message.Used(), c.textStyle(), oidsOf(columns)
	var work sched.Estimate
	cost := sched.FormatCost(res.RowCount, len(res.Rows))
	for i := range res.RowCount {
		work.Add(c.ctx, cost)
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
			if row.Values[j], err = encodeAs(v, i, oids[j], formatOf(p.formats, j), style); err != nil {
				return err
			}
		}
		c.Send(row)
	}
	return nil
}

// writesBeforeEncoding reports whether a write returns computed values that encodeIn may refuse, such as a ragged array.
func writesBeforeEncoding(p *plan.Plan) bool {
	body, isSQL := p.Body.(*sql.Statement)
	return isSQL && (body.Compound || body.Write != nil && body.Write.MayFailLate) &&
		slices.ContainsFunc(p.Columns, func(c plan.ColumnSpec) bool { return mayNotEncode(c.Type) })
}

func mayNotEncode(t *types.Type) bool {
	return t.IsArray() && t.Elems[0].IsArray() || oidOf(t) == pgtype.OIDOID || slices.ContainsFunc(t.Elems, mayNotEncode)
}
