package unload

import (
	"context"
	"fmt"

	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/query/formats"
	"github.com/nodedb/nodedb/query/postgres/pgtext"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/types"
)

// fileTypes has the types that values of PostgreSQL's types get in a file. All others are text, or JSON.
var fileTypes = map[string]*types.Type{
	"bool": types.BooleanType, "bytea": types.BlobType, "int2": types.SmallintType, "int4": types.IntType,
	"int8": types.BigintType, "float4": types.FloatType, "float8": types.DoubleType, "numeric": types.DecimalType,
	"uuid": types.UUIDType, "date": types.DateType, "time": types.TimeType,
	"timestamp": formats.Microseconds, "timestamptz": formats.Microseconds,
}

func fileTypeOf(name string) *types.Type {
	switch {
	case fileTypes[name] != nil:
		return fileTypes[name]
	case pgtext.IsJSON(name) || pgtext.IsArray(name):
		return formats.JSONText
	}
	return types.VarcharType
}

// fileValue converts a text of a PostgreSQL type to a value of fileTypeOf.
func fileValue(name string, text []byte) ([]byte, error) {
	switch t := fileTypes[name]; {
	case text == nil:
		return nil, nil
	case pgtext.IsArray(name):
		return pgtext.AppendJSON(nil, name, text), nil
	case t == nil:
		return text, nil
	case t == formats.Microseconds:
		return pgtext.Parse(types.MicrosType, string(text))
	default:
		return pgtext.Parse(t, string(text))
	}
}

// queryInDatabase writes the result of a query that runs in a read-only SQL session.
func (u *unload) queryInDatabase(ctx context.Context) error {
	conn, err := u.s.Enter(ctx, u.o.Database)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }() // it has written nothing
	p := &wire.Params{Consistency: localQuorum, PageSize: int32(mostPage)}
	if _, err := conn.Query(ctx, "SET default_transaction_read_only = on", p); err != nil {
		return err
	}
	fetch := func(state []byte) (*wire.Result, error) {
		p.PageState = state
		return conn.Query(ctx, u.o.Query, p)
	}
	for page, err := range u.pager.Pages(nil, fetch) {
		if err == nil && page.First {
			err = u.beginTexts(page.Columns())
		}
		if err == nil {
			err = u.writeTexts(page)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (u *unload) beginTexts(columns []wire.Column) (err error) {
	if len(columns) == 0 {
		return fmt.Errorf("%w: the statement does not return rows", ErrOptions)
	}
	for _, c := range columns {
		u.written = append(u.written, formats.Column{Name: c.Name, Type: fileTypeOf(pgtext.NameOf(c.Type))})
	}
	u.writer, err = formats.NewWriter(u.out, u.o.Format, u.written)
	return err
}

func (u *unload) writeTexts(page session.Page) (err error) {
	columns := page.Columns()
	for ; page.Next(); u.rows++ {
		values := page.Row()
		for i, text := range values {
			if values[i], err = fileValue(pgtext.NameOf(columns[i].Type), text); err != nil {
				return fmt.Errorf("column %s: %w", columns[i].Name, err)
			}
		}
		u.noteFalseNulls(values)
		if err := u.writer.Write(values); err != nil {
			return err
		}
	}
	if u.o.Progress != nil {
		u.o.Progress(u.rows)
	}
	return nil
}
