package topology

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strconv"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/query/server/httpapi"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// proposeStep begins the change of one member. The internal keyspaces never stand in its way: one that would lose its
// last replica moves to the other datacenters first. That happens only once no user's keyspace refuses the step.
func (tm *Manager) proposeStep(ctx context.Context, step metalog.Step) (*metalog.State, error) {
	moved := map[string]bool{}
	for {
		next, _, err := tm.Log.Propose(ctx, &metalog.Entry{Kind: metalog.EntryMove, Steps: []metalog.Step{step}})
		if err == nil {
			tm.shrinkInternalKeyspace(ctx, schema.AnswersKeyspace)
			tm.shrinkInternalKeyspace(ctx, schema.ImportKeyspace)
			return next, nil
		}
		var stranded *metalog.StrandedError
		if !errors.As(err, &stranded) || !schema.IsInternalKeyspace(stranded.Keyspace) || moved[stranded.Keyspace] {
			return nil, err
		}
		moved[stranded.Keyspace] = true
		if alterErr := tm.replicate(ctx, stranded.Keyspace, internalFactors(tm.Log.State(), step.Host)); alterErr != nil {
			return nil, fmt.Errorf("%w. Moving that internal keyspace to the other datacenters failed: %w", err, alterErr)
		}
	}
}

// shrinkInternalKeyspace lowers a keyspace's replication to the nodes that remain, or else its users would find no
// quorum. It looks again after each change, because other nodes may leave at the same time.
func (tm *Manager) shrinkInternalKeyspace(ctx context.Context, name string) {
	for {
		st := tm.Log.State()
		ks, ok := st.Catalog.Keyspace(name)
		if !ok {
			return
		}
		factors := shrunk(ks.Replication.Datacenters, internalFactors(st, vnodes.HostID{}))
		if maps.Equal(factors, ks.Replication.Datacenters) {
			return
		}
		if err := tm.replicate(ctx, ks.Name, factors); err != nil {
			tm.Logger.Warn("a keyspace has a replication factor above the number of nodes; lower it with ALTER KEYSPACE",
				"keyspace", ks.Name, "why", err)
			return
		}
	}
}

// shrunk limits replication factors to the possible ones. If a datacenter has no node left, it returns all possible
// factors, because the clients of that datacenter may connect to any other.
func shrunk(factors, possible map[string]int) map[string]int {
	limited := maps.Clone(factors)
	for dc, factor := range factors {
		if factor > 0 && possible[dc] == 0 {
			return possible
		}
		if possible[dc] < httpapi.MostCopies {
			limited[dc] = min(factor, possible[dc])
		}
	}
	return limited
}

// internalFactors returns the replication factors of an internal keyspace on the new ring, without one member.
func internalFactors(st *metalog.State, without vnodes.HostID) map[string]int {
	factors := map[string]int{}
	for i := range st.Members {
		if m := &st.Members[i]; m.ID != without && m.OnNewRing() {
			factors[m.DC] = min(factors[m.DC]+1, httpapi.MostCopies)
		}
	}
	return factors
}

// replicate changes a keyspace's replication, as ALTER KEYSPACE does.
func (tm *Manager) replicate(ctx context.Context, keyspace string, factors map[string]int) error {
	options := map[string]string{}
	for dc, factor := range factors {
		options[dc] = strconv.Itoa(factor)
	}
	change := &schema.Change{Op: schema.AlterKeyspace, Keyspace: keyspace, Class: "NetworkTopologyStrategy", Replication: options}
	if _, _, err := tm.Cluster.ProposeSchema(ctx, change); err != nil {
		return err
	}
	tm.Logger.Info("adjusted the replication of an internal keyspace to the remaining nodes",
		"keyspace", keyspace, "replication", factors)
	return nil
}
