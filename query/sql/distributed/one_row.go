package distributed

import (
	"context"

	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/vnodes/base/fault"
)

// oneRowKey is the key of a sql.OneRow's plan among the statement's Reads.
type oneRowKey struct{}

// readRow runs a sql.OneRow as its query of CQL. One read of a partition sees whole transactions by itself. It returns
// neither a result nor an error if the statement has to run on a cursor.
func (r *Runner) readRow(ctx context.Context, p *plan.Plan, params *exec.Params) (*exec.Result, error) {
	st := p.Body.(*sql.Statement)
	one := st.OneRow
	if one == nil || !params.SQLValues || params.Draft != nil || params.Buffer != nil && params.Buffer.Repeatable() ||
		r.exec.Cluster().Catalog().Publishing(one.Scan.Table.Storage) || r.isBehind(params.Level) || !fault.OneRow.Allowed() {
		return nil, nil
	}
	known, ok := st.Reads.Load(oneRowKey{})
	if !ok {
		names := r.exec.SchemaOf(p.Catalog)
		if err := r.guard(func() { known = one.Scan.Plan(one.Selectors, one.Where, names, p.Session) }); err != nil {
			return nil, err
		}
		st.Reads.Store(oneRowKey{}, known)
	}
	values, _, err := r.bind(p, params)
	if err != nil {
		return nil, err
	}
	read := known.(*plan.Plan)
	own := exec.Params{Values: one.Key(values, read), Level: params.Level, Identity: params.Identity, Waits: true, Tally: params.Tally}
	if own.Values == nil || !fault.OneRow.Take() {
		return nil, nil
	}
	warnings, err := r.exec.GuardReadLevel(params.Level)
	if err != nil {
		return nil, err
	}
	res, err := r.scans.Within(params.Buffer).Run(ctx, read, &own)
	if err != nil {
		return nil, err
	}
	if now, ok := r.exec.Catalog().TableByStorage(one.Scan.Table.Storage); !ok || now != one.Scan.Table && !now.ReadsLike(one.Scan.Table) {
		return nil, nil
	}
	if Rewritten(r.exec.Cluster().Catalog(), one.Scan.Table) {
		return nil, nil
	}
	warnings = append(warnings, st.Cautions...)
	res.Warnings = warnings
	return res, nil
}
