package exec

import (
	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
)

// Brief reports whether a plan is as a rule one request to the coordinator: a plain write, or a page of one partition. The coordinator times those anyway, and is told
// the statement, so that nobody else has to read a clock for it.
func Brief(p *plan.Plan) bool {
	switch body := p.Body.(type) {
	case *plan.Write:
		return body.Plain()
	case *plan.Select:
		for i := range body.Where.Keys {
			if body.Where.Keys[i].Op != cql.Eq {
				return false
			}
		}
		return body.Where.Keys != nil && body.Table.View == nil && body.AsOf == nil && body.CDC == nil && !body.Grouped && !body.Filtering && !p.Calls
	}
	return false
}

// statement is what the coordinator times a request as; "": the engine times it.
func (r *request) statement() string {
	switch {
	case r.plan == nil:
		return "BATCH"
	case Brief(r.plan):
		return r.plan.Text
	}
	return ""
}
