package exec

import (
	"fmt"

	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// markFactors completes who chooses the factors of a keyspace that a change creates or alters. It returns a warning for
// the client, or "".
func (x *Executor) markFactors(ch *schema.Change) (warning string) {
	mode := &ch.More.Factors
	if ch.Class == "" || *mode != schema.FactorsUnmarked {
		return ""
	}
	k, exists := x.Catalog().Keyspace(ch.Keyspace)
	alters := exists && ch.Op == schema.AlterKeyspace
	if alters && k.SQL || schema.IsInternalKeyspace(ch.Keyspace) {
		*mode = schema.FactorsStated
	}
	if alters && k.Automatic() {
		return fmt.Sprintf("The replication factor of keyspace %s no longer follows the number of nodes. "+
			"To keep it automatic, add%s.", k.Name, schema.AutoReplicationClause)
	}
	return ""
}

// warnOfOneReplica warns if ALTER KEYSPACE leaves one replica where there were more, in the cluster or in a datacenter.
func (r *request) warnOfOneReplica(next *schema.Keyspace) {
	old, exists := r.x.Catalog().Keyspace(next.Name)
	if !exists {
		return
	}
	nodes := r.x.NodesByDatacenter()
	before, after := replicaCounts(old, nodes), replicaCounts(next, nodes)
	if before[""] > 1 && after[""] == 1 {
		r.warnings = append(r.warnings, fmt.Sprintf("The replication factor of keyspace %s falls to 1. A row is then "+
			"unavailable while its node is down, and lost with that node's disk. For up to %d replicas, run: "+
			"ALTER KEYSPACE %s WITH auto_replication = true", next.Name, schema.AutoReplicas, types.QuoteName(next.Name)))
		return
	}
	for _, f := range factors(next) {
		if f.factor == 1 && before[f.dc] > 1 {
			r.warnings = append(r.warnings, fmt.Sprintf("The replication factor of keyspace %s falls to 1 in datacenter "+
				"%s. Requests at LOCAL_ONE and LOCAL_QUORUM then fail there while a row's node is down.", next.Name, f.dc))
		}
	}
}

// replicaCounts returns how many replicas of a row the nodes hold in each datacenter, and under "" in the cluster.
func replicaCounts(k *schema.Keyspace, nodes map[string]int) map[string]int {
	counts, all := map[string]int{}, 0
	for dc, n := range nodes {
		counts[dc] = min(n, k.Replication.Datacenters[dc])
		counts[""] += counts[dc]
		all += n
	}
	if len(k.Replication.Datacenters) == 0 {
		counts[""] = min(all, k.Replication.Factor)
	}
	return counts
}
