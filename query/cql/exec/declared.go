package exec

import (
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/base/feature"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// recordOrder makes a new table record the order of its columns, unless a member could not follow that.
func (r *request) recordOrder(ch *schema.Change) {
	if ch.Op == schema.CreateTable && r.x.Has(feature.DeclaredOrder) {
		ch.SQL()
	}
}

// unknownTypeHint returns advice for the error of a change that names one of PostgreSQL's types, or "".
func unknownTypeHint(refusal *schema.Error) string {
	if refusal.Reason == dberr.UndefinedType {
		return plan.TypeHint(refusal.Name)
	}
	return ""
}

// NodesByDatacenter counts the members that hold data.
func (x *Executor) NodesByDatacenter() map[string]int {
	count := map[string]int{}
	for _, n := range x.cluster.Topology().Nodes {
		if len(n.Tokens) > 0 {
			count[n.DC]++
		}
	}
	return count
}
