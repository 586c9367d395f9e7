package shell

import (
	"context"
	"slices"

	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/dbname"
	"github.com/nodedb/nodedb/vnodes/types"
)

// withTrueTimes replaces the first page of a query of columns from a table such as shop.public.orders. SQL answers that
// name, and cuts timestamps to milliseconds. CQL answers the name of the table's keyspace, and keeps the microseconds.
func (s *shell) withTrueTimes(ctx context.Context, text string, p *wire.Params, res *wire.Result) (string, *wire.Result) {
	hasTimes := func(c wire.Column) bool {
		return c.Type.Kind == types.Timestamp || c.Type.Kind == types.List && c.Type.Elems[0].Kind == types.Timestamp
	}
	if !s.redirect.onScreen() || !slices.ContainsFunc(res.Columns, hasTimes) || !selectsColumns(text) {
		return text, res
	}
	short := syntax.RewriteReferences(text, func(r syntax.Reference) []string {
		if r.Kind != syntax.OtherReference || len(r.Path) != 3 {
			return nil
		}
		return []string{dbname.Keyspace(r.Path[0], r.Path[1]), r.Path[2]}
	})
	if short == text {
		return text, res
	}
	if exact, err := s.request(ctx, short, p); err == nil && len(exact.Payload[wire.PayloadTimes]) > 0 {
		return short, exact
	}
	return text, res
}

// selectsColumns reports whether a statement is a query of one table that computes no column, as CQL may do differently.
func selectsColumns(text string) bool {
	parsed, bad := syntax.Parse(text)
	if bad != nil || syntax.Words(text, 1)[0] != "select" || parsed.Query == nil || parsed.Query.Select == nil {
		return false
	}
	sel := parsed.Query.Select
	isComputed := func(item syntax.Item) bool { return item.Kind != syntax.Name && item.Kind != syntax.Star }
	return sel.From != nil && sel.From.Name != "" && !slices.ContainsFunc(sel.Items, isComputed)
}

// withTimes is a formatter that shows a database's timestamps as times, where CQL returns microseconds.
type withTimes struct {
	formatter
	kinds   []byte // see wire.PayloadTimes
	columns []wire.Column
}

func (f *withTimes) begin(columns []wire.Column) {
	f.columns = columns
	shown := slices.Clone(columns)
	for i, c := range columns {
		switch {
		case f.kinds[i] == 0:
		case c.Type.Kind == types.List:
			shown[i].Type = types.NewList(types.VarcharType, true)
		default:
			shown[i].Type = types.VarcharType
		}
	}
	f.formatter.begin(shown)
}

func (f *withTimes) row(values [][]byte) {
	values = slices.Clone(values)
	for i, v := range values {
		switch t := f.columns[i].Type; {
		case f.kinds[i] == 0, len(v) == 0:
		case t.Kind == types.List:
			values[i] = timeTexts(v, f.kinds[i])
		default:
			values[i] = timeText(v, f.kinds[i])
		}
	}
	f.formatter.row(values)
}

func timeText(micros []byte, kind byte) []byte {
	switch {
	case len(micros) != 8:
		return micros
	case kind == wire.TimeWithoutZone:
		return types.AppendMicros(nil, types.Int64(micros), "")
	}
	return types.AppendMicros(nil, types.Int64(micros), "+0000")
}

// timeTexts converts a list.
func timeTexts(list []byte, kind byte) []byte {
	d := wire.NewDecoder(list)
	count := d.Int()
	texts := types.AppendInt32(nil, count)
	for ; count > 0 && d.Err() == nil; count-- {
		texts = wire.AppendBytes(texts, timeText(d.Bytes(), kind))
	}
	return texts
}
