package exec

import (
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/schema"
)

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
