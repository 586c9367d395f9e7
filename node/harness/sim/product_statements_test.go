package sim

import (
	"encoding/json"
	"slices"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/query/activity"
)

// checkStatements requires that a node counts the statements that it has run since a reset, whichever peers answer.
func (r *productRun) checkStatements(via int) {
	r.admin(via, "POST /v1/statements/reset")
	r.local(via, "SELECT rank FROM system_views.statements LIMIT 1")
	r.local(via, "SELECT rank FROM system_views.statements LIMIT 2")
	var all api.Statements
	if err := json.Unmarshal([]byte(r.admin(via, "GET /v1/statements?top=100000")), &all); err != nil {
		r.failf("answer", "%v", err)
	}
	if !slices.ContainsFunc(all.Statements, func(s activity.Statement) bool {
		return s.Statement == "SELECT rank FROM system_views.statements LIMIT ?" && s.Calls >= 2 // a lost answer is requested again
	}) {
		r.failf("statements", "node %d has not counted two queries: %+v", via, all)
	}
}
