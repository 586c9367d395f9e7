package topology

import (
	"context"
	"maps"
	"slices"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// adoptInternalKeyspaces gives automatic replication to the internal keyspaces that an earlier release has created.
// A failure holds up no topology change: the next step of Run tries again.
func (tm *Manager) adoptInternalKeyspaces(ctx context.Context) {
	for _, name := range []string{schema.AnswersKeyspace, schema.ImportKeyspace} {
		st := tm.Log.State()
		k, ok := st.Catalog.Keyspace(name)
		if !ok || !k.AwaitsAutomatic() || st.Version >= schema.AutoReplicationVersion && tm.rank(st) > 0 {
			continue
		}
		anyDown := slices.ContainsFunc(st.Members, func(m metalog.Member) bool { return !tm.reachable(&m.Node) })
		change := adoption(st, k, anyDown)
		if change == nil {
			continue
		}
		if _, _, err := tm.Cluster.ProposeSchema(ctx, change); err != nil && ctx.Err() == nil {
			tm.Logger.Warn("cannot adjust the replication of an internal keyspace yet", "keyspace", name, "why", err)
		}
	}
}

// adoption returns the change that an unmarked internal keyspace needs now, or nil. It begins no move that a node
// which is down could hold up. Until the upgrade is finished, the mark cannot be stored, so the change only sets the
// factors, and only while the number of nodes changes. It is pure.
func adoption(st *metalog.State, k *schema.Keyspace, anyDown bool) *schema.Change {
	owners := st.Owners()
	options := k.AutoOptions(owners.New)
	fits, resizing := maps.Equal(options, k.Options), !maps.Equal(owners.Old, owners.New)
	switch {
	case st.Version >= schema.AutoReplicationVersion && (fits || resizing || !anyDown):
		return makeAutomatic(k.Name)
	case resizing && !fits:
		return &schema.Change{Op: schema.AlterKeyspace, Keyspace: k.Name, Class: k.Class, Replication: options}
	}
	return nil
}

func makeAutomatic(keyspace string) *schema.Change {
	more := schema.More{Factors: schema.FactorsAutomatic}
	return &schema.Change{Op: schema.AlterKeyspace, Keyspace: keyspace, More: more}
}
