package pgwire

import (
	"cmp"

	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/vnodes/types"
)

// typeSizes has the bytes of the PostgreSQL types of a fixed size.
var typeSizes = map[uint32]int16{
	pgtype.BoolOID: 1, pgtype.QCharOID: 1, pgtype.NameOID: 64, pgtype.Int2OID: 2, pgtype.Int4OID: 4, pgtype.Int8OID: 8,
	pgtype.OIDOID: 4, pgtype.Float4OID: 4, pgtype.Float8OID: 8, pgtype.DateOID: 4, pgtype.TimeOID: 8, pgtype.TimetzOID: 12,
	pgtype.TimestampOID: 8, pgtype.TimestamptzOID: 8, pgtype.IntervalOID: 16, pgtype.UUIDOID: 16,
	24: 4, 2205: 4, 2206: 4, 4089: 4, 2278: 4, // regproc, regclass, regtype, regnamespace, void
}

// describe sends the columns of a portal.
func (c *conn) describe(p *portal) {
	if p.columns == nil {
		c.Send(&pgproto3.NoData{})
		return
	}
	d := &pgproto3.RowDescription{}
	for i, col := range p.columns {
		oid := oidOf(col.Type)
		d.Fields = append(d.Fields, pgproto3.FieldDescription{
			Name: []byte(plain(col.Name)), DataTypeOID: oid, DataTypeSize: cmp.Or(typeSizes[oid], -1), TypeModifier: -1,
			Format: formatOf(p.formats, i),
		})
	}
	c.Send(d)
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
