package distributed

import (
	"slices"

	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/types"
)

// CQL drivers and HTTP know only the stored types. This file converts their parameters to SQL-only types, and the
// results back.

// bind checks a request's parameters, and returns them as values of their markers' types, with the time in seconds.
func (r *Runner) bind(p *plan.Plan, params *exec.Params) (values [][]byte, seconds int64, err error) {
	if !slices.ContainsFunc(p.Markers, func(m plan.ColumnSpec) bool { return eval.IsRecoded(m.Type) }) {
		return r.exec.Bind(p, params)
	}
	if params.SQLValues { // the server has made these values itself, and CQL's checks don't know them
		return r.exec.Bind(unchecked(p), params)
	}
	if values, seconds, err = r.exec.Bind(p, params); err != nil {
		return nil, 0, err
	}
	values = slices.Clone(values)
	for i, m := range p.Markers {
		if values[i], err = eval.FromStored(m.Type, values[i]); err != nil {
			return nil, 0, err
		}
	}
	return values, seconds, nil
}

// uncheckedKey is the key of the result of unchecked among a statement's Reads.
type uncheckedKey struct{}

// unchecked returns a plan for Bind in which the parameters of SQL-only types are blobs.
func unchecked(p *plan.Plan) *plan.Plan {
	shared := &p.Body.(*sql.Statement).Reads
	if known, ok := shared.Load(uncheckedKey{}); ok {
		return known.(*plan.Plan)
	}
	blobs := *p
	blobs.Markers = slices.Clone(p.Markers)
	for i, m := range p.Markers {
		if eval.IsRecoded(m.Type) {
			blobs.Markers[i].Type = types.BlobType
		}
	}
	shared.Store(uncheckedKey{}, &blobs)
	return &blobs
}

// forClient returns result columns as the query's client reads them.
func (q *query) forClient(columns []*eval.Vector) []*eval.Vector {
	if q.sqlValues {
		return columns
	}
	q.warnings.add(eval.CutWarnings(columns))
	stored := make([]*eval.Vector, len(columns))
	for i, v := range columns {
		stored[i] = v.Stored()
	}
	return stored
}
