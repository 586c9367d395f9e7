package query

import (
	"context"
	"errors"
	"reflect"
	"slices"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sqlsession"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// maxReruns is how often a query starts again. A table and its rollup table may change one after the other.
const maxReruns = 3

// runOrRerun runs a SQL statement. Retention changes series tables without anybody's statement, and a scan fails when
// its table changes. A query that has returned no rows by then starts again.
func (e *Engine) runOrRerun(ctx context.Context, planned *plan.Plan, p *Params) (*Result, error) {
	for reruns := 0; ; reruns++ {
		res, err := e.sql.Run(ctx, planned, p)
		if err == nil || reruns == maxReruns || len(p.PageState) > 0 || ctx.Err() != nil {
			return res, err
		}
		if planned = e.planForRerun(ctx, planned); planned == nil {
			return nil, err
		}
	}
}

// planForRerun plans a query again if a series table that it reads has changed. It returns nil if none has, or if the
// new plan has other columns or requires other permissions.
func (e *Engine) planForRerun(ctx context.Context, old *plan.Plan) *plan.Plan {
	series := slices.DeleteFunc(slices.Clone(old.Tables), func(t *schema.Table) bool { return t.Series == nil })
	body, ok := old.Body.(*sql.Statement)
	if !ok || body.AllWrites != nil || (&plan.Plan{Tables: series}).Valid(e.exec.Schema()) {
		return nil
	}
	fresh, err := e.PlanOnlySQL(ctx, old.Settings, old.Text, old.Session, body.Hints)
	if err != nil || !reflect.DeepEqual(fresh.Needs, old.Needs) ||
		!reflect.DeepEqual(fresh.Columns, old.Columns) || !reflect.DeepEqual(fresh.Markers, old.Markers) {
		return nil
	}
	sql.InheritWarnings(fresh, old)
	return fresh
}

// explainFailedRead reports a conflict if replicas have failed because a transactional table is gone. Queries don't hold up
// schema changes. err may be nil.
func (e *Engine) explainFailedRead(p *plan.Plan, err error) error {
	failed, ok := errors.AsType[*wire.Error](err)
	if !ok || failed.Code != wire.CodeReadFailure || sqlsession.WrittenBy(p) != nil {
		return err
	}
	for _, t := range p.Tables {
		if _, exists := e.exec.Catalog().TableByStorage(t.Storage); !exists && t.Transactional() {
			return wire.Errorf(wire.CodeInvalid, "could not serialize access: table %s was dropped, truncated or rewritten "+
				"while it was read. Run the transaction again", t.FullName()).WithState("40001")
		}
	}
	return err
}
