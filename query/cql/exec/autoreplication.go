package exec

import (
	"fmt"

	"github.com/nodedb/nodedb/vnodes/base/feature"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// markFactors completes who chooses the factors of a keyspace that a change creates or alters. It returns a warning for
// the client, or "".
func (x *Executor) markFactors(ch *schema.Change) (warning string) {
	mode := &ch.More.Factors
	if !x.Has(feature.AutoReplication) {
		if ch.Op != schema.CreateKeyspace {
			return "" // the metadata log refuses the option, and names the nodes to upgrade
		}
		if *mode == schema.FactorsAutomatic && ch.More.SQL == nil { // SQL has its own notice
			warning = fmt.Sprintf("Keyspace %s has a fixed replication factor, because the upgrade is not finished. "+
				"Afterwards, run: nodedb replication %[1]s", ch.Keyspace)
		}
		*mode = schema.FactorsUnmarked
		return warning
	}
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
