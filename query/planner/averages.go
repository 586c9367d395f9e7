package planner

import (
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/types"
)

// roundedAverage returns the type of an average whose fraction a CQL plan would drop, or nil. A driver's average has
// Cassandra's type, because its application decodes that type.
func (st *Statement) roundedAverage(p *plan.Plan) *types.Type {
	if sel, ok := p.Body.(*plan.Select); ok && st.Client.Interface != dialect.Driver {
		return sel.RoundedAverage()
	}
	return nil
}

// checkCollectionAverages applies plan.Select.CheckCollectionAverages to the CQL of other clients than drivers.
func (st *Statement) checkCollectionAverages(p *plan.Plan) error {
	if sel, ok := p.Body.(*plan.Select); ok && st.Client.Interface != dialect.Driver {
		return sel.CheckCollectionAverages()
	}
	return nil
}

// planAverage has SQL answer a query with such an average.
func (st *Statement) planAverage(of *types.Type) (*plan.Plan, error) {
	if !st.SQLDisabled {
		if p, err := st.PlanAsSQL(); err == nil || st.Memory.Err() != nil {
			st.Client.Language = dialect.SQL
			if err == nil && !st.allowsFiltering() {
				warnOfScans(p)
			}
			return p, err
		}
	}
	return nil, wire.Errorf(wire.CodeInvalid, "Only CQL can run this query, and its avg() of type %s drops the "+
		"fraction. Write avg(CAST(… AS double))", of)
}

// allowsFiltering reports whether a query that SQL can read has ALLOW FILTERING.
func (st *Statement) allowsFiltering() bool {
	defer st.Memory.ReleaseTo(st.Memory.Used())
	parsed, _, _ := parse(st.Memory, st.Text, syntax.Parse)
	return parsed != nil && parsed.AllowFiltering
}
