package pgwire

import (
	"context"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/types"
)

// copyPage runs COPY without a socket. COPY FROM has its data in the request. COPY TO returns pages of rows, whose only
// column has the pieces of the data.
func (c *conn) copyPage(ctx context.Context, p *portal) (more bool, err error) {
	first, statement, r := !p.started, sql.CopyOf(p.plan), c.reply
	if statement.Insert != nil && p.copyData == nil {
		return false, errorf(sqlstate.FeatureNotSupported, "COPY FROM requires its data as the request's only value")
	}
	if first {
		if err := c.start(ctx, p); err != nil {
			return false, err
		}
		statement = sql.CopyOf(p.plan)
	}
	if statement.Insert != nil {
		rows, err := c.copyFrom(ctx, p, &copySource{Copy: statement, data: p.copyData, begun: true, done: true})
		r.Tag = countedTag(p.plan, rows)
		return false, err
	}
	p.params.PageSize = eval.BatchRows
	res, err := c.state.Run(ctx, p.plan, &p.params)
	if err != nil {
		return false, err
	}
	p.params.PageState, p.position = res.PageState, p.position+int64(res.RowCount)
	r.Kind, r.Columns = query.ResultRows, []query.ColumnSpec{{Name: "data", Type: types.VarcharType}}
	var pending []byte
	if first {
		pending = statement.Format.AppendHeader(nil)
	}
	if pending, err = c.copyRows(res, statement.Format, pending); err != nil {
		return false, err
	}
	if res.PageState == nil {
		pending, r.Tag = statement.Format.AppendTrailer(pending), countedTag(p.plan, p.position)
	}
	if len(pending) > 0 {
		c.Send(&pgproto3.CopyData{Data: pending})
	}
	return res.PageState != nil, nil
}
