package exec

import (
	"context"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/vnodes/row"
)

// LastDeletion returns the timestamp at which a row was deleted before it was written again. It returns row.NoDeletion
// if there is no such deletion, or no row. write is the plan of a statement that names the row.
func (x *Executor) LastDeletion(ctx context.Context, write *plan.Plan, params *Params) (int64, error) {
	c := &rowChange{table: write.Body.(*plan.Write).Table}
	c.Key = Bound{Plan: write, Values: params.Values}
	c.r.x, c.r.ctx, c.r.plan, c.r.params = x, ctx, write, params
	defer c.r.closeMemory()
	read, err := c.locate()
	if err != nil {
		return 0, err
	}
	request := &coordinator.ReadRequest{Level: params.Level, Table: c.table, Spec: read.Spec}
	page, err := coordinator.ReadAndWait(ctx, x.cluster.Read, request)
	if err != nil {
		return 0, WireError(err)
	}
	var r row.PageReader
	for r.Reset(page); ; {
		switch event, err := r.Next(); {
		case err != nil, event == row.PageEnd:
			return row.NoDeletion, err
		case event == row.PageRow && len(r.Row) > 0 && r.Row.LiveAt(read.Spec.Now):
			return max(r.Header.Covering(r.Clustering), r.Row.Deletion()), nil
		}
	}
}
