package planner

import (
	"errors"
	"slices"

	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/budget"
)

// planSelect plans a SELECT as SQL. If SQL refuses it and it has a clause that only CQL has, CQL answers instead,
// unless the statement aggregates: CQL's aggregates have the meaning that the session chose to avoid.
func (st *Statement) planSelect() (*plan.Plan, error) {
	m, mark := st.Memory, st.Memory.Used()
	p, refusal := st.asSQL()
	if refusal == nil || m.Err() != nil {
		return p, refusal
	}
	m.ReleaseTo(mark)
	text := syntax.NameMarkers(st.Text)
	clause := cqlOnlyClause(m, text)
	m.ReleaseTo(mark)
	p, err := st.asCQL(text)
	switch {
	case err != nil && clause != "":
		return nil, err
	case err != nil:
		return nil, refusal
	case clause == "":
		if w, ok := errors.AsType[*wire.Error](refusal); ok {
			advised := wire.Errorf(w.Code, "%s (CQL accepts this statement: set the language to auto to run it)", w.Message)
			return nil, w.Attach(advised.WithState(w.State))
		}
		return nil, refusal
	}
	if sel, ok := p.Body.(*plan.Select); ok && plan.HasAggregates(sel.Aggregates) {
		return nil, wire.Errorf(wire.CodeInvalid, "only CQL has %s, and its aggregates differ from SQL's: "+
			"remove the clause, or set the language to auto", clause)
	}
	return p, nil
}

// cqlOnlyClause names a clause of a SELECT that SQL does not have, or returns "".
func cqlOnlyClause(m *budget.Meter, text string) string {
	parsed, err := cql.ParseLimited(text, cql.Limits{Memory: m})
	if err != nil {
		return ""
	}
	switch sel, ok := parsed.Statement.(*cql.Select); {
	case !ok:
		return ""
	case sel.JSON:
		return "SELECT JSON"
	case sel.Timeout != nil:
		return "USING TIMEOUT"
	case sel.PerPartitionLimit != nil:
		return "PER PARTITION LIMIT"
	case slices.ContainsFunc(sel.OrderBy, func(o cql.Ordering) bool { return o.ANN != nil }):
		return "ORDER BY … ANN OF"
	}
	return ""
}
