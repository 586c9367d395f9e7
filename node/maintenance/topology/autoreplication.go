package topology

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/query/objectstore"
	"github.com/nodedb/nodedb/query/server/dynamodb"
	"github.com/nodedb/nodedb/query/server/ingest"
	"github.com/nodedb/nodedb/query/server/prometheus"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/dbname"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// adoptInternalKeyspaces gives automatic replication to the internal keyspaces that an earlier release has created.
// A failure holds up no topology change: the next step of Run tries again.
func (tm *Manager) adoptInternalKeyspaces(ctx context.Context) {
	for _, name := range []string{schema.AnswersKeyspace, schema.ImportKeyspace} {
		st := tm.Log.State()
		k, ok := st.Catalog.Keyspace(name)
		if !ok || !k.AwaitsAutomatic() || tm.rank(st) > 0 {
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
// which is down could hold up. It is pure.
func adoption(st *metalog.State, k *schema.Keyspace, anyDown bool) *schema.Change {
	owners := st.Owners()
	options := k.AutoOptions(owners.New)
	fits, resizing := maps.Equal(options, k.Options), !maps.Equal(owners.Old, owners.New)
	if fits || resizing || !anyDown {
		return makeAutomatic(k.Name)
	}
	return nil
}

func makeAutomatic(keyspace string) *schema.Change {
	more := schema.More{Factors: schema.FactorsAutomatic}
	return &schema.Change{Op: schema.AlterKeyspace, Keyspace: keyspace, More: more}
}

// seemsChosenByNodedb reports whether an earlier release seems to have chosen a keyspace's factors. Nothing records
// that, so it goes by the kind of keyspace. A factor above the number of nodes is a user's. It is pure.
func seemsChosenByNodedb(k *schema.Keyspace, nodes map[string]int) bool {
	for dc, factor := range k.Replication.Datacenters {
		if factor > nodes[dc] {
			return false
		}
	}
	byProtocol := k.Tables.Len() > 0
	for t := range k.Tables.All() {
		isCompanion := t.PartOf != [16]byte{}
		byProtocol = byProtocol && (isCompanion || ingest.HasCreated(t))
	}
	byProtocol = byProtocol ||
		slices.Contains([]string{objectstore.Keyspace, dynamodb.Keyspace, prometheus.DefaultKeyspace}, k.Name)
	return k.HasDefaultFactors() && (k.SQL || schema.IsInternalKeyspace(k.Name) || byProtocol)
}

// lastingKeyspaces returns the keyspaces that belong to no session, by name.
func lastingKeyspaces(st *metalog.State) (list []*schema.Keyspace) {
	all := st.Catalog.Public().Keyspaces
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if !dbname.IsTemporary(name) {
			list = append(list, all[name])
		}
	}
	return list
}

// Raisable returns the keyspaces to which ApplyReplication would add replicas if none were named.
func Raisable(st *metalog.State) (names []string) {
	nodes := st.Owners().New
	for _, k := range lastingKeyspaces(st) {
		if !maps.Equal(k.AutoOptions(nodes), k.Options) && seemsChosenByNodedb(k, nodes) {
			names = append(names, k.Name)
		}
	}
	return names
}

// planReplication lists the named keyspaces and databases, and the changes that make them automatic. Without names it
// lists all keyspaces, and changes those whose factors nodedb seems to have chosen. It is pure.
func planReplication(st *metalog.State, names []string) (*api.ReplicationPlan, []*schema.Change, error) {
	plan, nodes := &api.ReplicationPlan{Keyspaces: []api.KeyspaceReplication{}}, st.Owners().New
	var changes []*schema.Change
	unknown := slices.Clone(names)
	for _, k := range lastingKeyspaces(st) {
		matches := func(name string) bool { return name == k.Name || name != "" && name == k.Place.Database }
		named := slices.ContainsFunc(names, matches)
		if len(names) > 0 && !named {
			continue
		}
		unknown = slices.DeleteFunc(unknown, matches)
		one := api.KeyspaceReplication{Name: k.Name, Automatic: k.Automatic(), Factors: k.Options}
		if !k.Automatic() && (named || seemsChosenByNodedb(k, nodes)) {
			if one.Planned = k.AutoOptions(nodes); len(one.Planned) == 0 {
				return nil, nil, wire.Errorf(wire.CodeInvalid,
					"the datacenters of keyspace %s have no nodes: name others with ALTER KEYSPACE", k.Name)
			}
			changes = append(changes, makeAutomatic(k.Name))
		}
		plan.Keyspaces = append(plan.Keyspaces, one)
	}
	if len(unknown) > 0 {
		return nil, nil, wire.Errorf(wire.CodeInvalid,
			"keyspace or database %q does not exist: nodedb replication lists all keyspaces", unknown[0])
	}
	return plan, changes, nil
}

// PlanReplication returns what ApplyReplication would do.
func (tm *Manager) PlanReplication(names []string) (*api.ReplicationPlan, error) {
	plan, _, err := tm.sizedReplication(names)
	return plan, err
}

func (tm *Manager) sizedReplication(names []string) (*api.ReplicationPlan, []*schema.Change, error) {
	st := tm.Log.State()
	plan, changes, err := planReplication(st, names)
	if err == nil {
		var moves api.RingPlan
		tm.planMoves(&moves, afterChanges(st, changes), st.Ring)
		plan.Bytes, plan.Unsized = moves.Bytes, moves.Unsized
	}
	return plan, changes, err
}

// ApplyReplication gives keyspaces automatic replication, as planReplication selects them. It returns once their moves
// have begun. It changes none unless the disks have room for all.
func (tm *Manager) ApplyReplication(ctx context.Context, names []string) (*api.ReplicationPlan, error) {
	if err := tm.Log.CatchUp(ctx); err != nil {
		return nil, err
	}
	plan, changes, err := tm.sizedReplication(names)
	if err != nil {
		return nil, err
	}
	if err := tm.checkReplication(changes...); err != nil {
		return nil, err
	}
	for i, ch := range changes {
		if _, _, err := tm.Log.Propose(ctx, &metalog.Entry{Kind: metalog.EntryMove, Change: ch.Append(nil)}); err != nil {
			return nil, fmt.Errorf("%d of %d keyspaces were changed, but not %s: %w", i, len(changes), ch.Keyspace, err)
		}
	}
	plan.Applied = true
	return plan, nil
}
