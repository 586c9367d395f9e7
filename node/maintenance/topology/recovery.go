package topology

import (
	"context"
	"maps"
	"slices"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Recover carries out a recovery, and moves the internal keyspaces to the nodes that remain.
func (tm *Manager) Recover(ctx context.Context, plan *metalog.Recovery) error {
	if err := tm.Log.Recover(ctx, plan); err != nil {
		return err
	}
	tm.adoptInternalKeyspaces(ctx)
	return nil
}

// DescribeRecovery returns the nodes that a recovery removes, and the data that is lost with them.
func DescribeRecovery(plan *metalog.Recovery) *api.Recovery {
	out := &api.Recovery{Survivors: []string{}, Lost: []string{}, Keyspaces: []api.LostKeyspace{}}
	lost := map[vnodes.HostID]bool{}
	for i := range plan.Survivors {
		out.Survivors = append(out.Survivors, plan.Survivors[i].Address)
	}
	for i := range plan.Lost {
		out.Lost = append(out.Lost, plan.Lost[i].Address)
		lost[plan.Lost[i].ID] = true
	}
	out.Keyspaces = append(out.Keyspaces, lostKeyspaces(plan.Next, lost)...)
	out.Datacenters = plan.Abandoned
	for _, dc := range plan.Abandoned {
		if plan.Before.Ring.Status(dc) == vnodes.Active {
			out.SuggestFailover = true
		}
	}
	for _, name := range slices.Sorted(maps.Keys(plan.Before.Catalog.Keyspaces)) {
		namesAbandoned := func(st *metalog.State) bool {
			factors := st.Catalog.Keyspaces[name].Replication.Datacenters
			return slices.ContainsFunc(plan.Abandoned, func(dc string) bool { return factors[dc] > 0 })
		}
		switch {
		case !namesAbandoned(plan.Before):
		case !namesAbandoned(plan.Next) || plan.Next.Catalog.Keyspaces[name].AwaitsAutomatic():
			out.Altered = append(out.Altered, name)
		default:
			out.Unavailable = append(out.Unavailable, name)
		}
	}
	return out
}

// lostKeyspaces returns the keyspaces that have an old replica on a lost member.
func lostKeyspaces(st *metalog.State, lost map[vnodes.HostID]bool) (list []api.LostKeyspace) {
	catalog := st.Catalog
	for _, name := range slices.Sorted(maps.Keys(catalog.Keyspaces)) {
		k := api.LostKeyspace{Name: name, Spans: lostSpans(st, name, lost)}
		for _, rr := range st.Ring.Place(catalog.Keyspaces[name].Replication).Ranges() {
			share := rr.Range.Share()
			gone := 0
			for _, m := range rr.Replicas.Old {
				if lost[m.ID] {
					gone++
				}
			}
			switch {
			case gone == 0:
			case gone == len(rr.Replicas.Old), len(st.Absences) > 0 && losesRange(st, catalog.Keyspaces[name], rr, lost):
				k.Gone += share
			default:
				k.Reduced += share
				k.Unmerged = k.Unmerged || vnodes.RangeMerge{Replicas: rr.Replicas}.Needs(lost)
			}
		}
		if k.Gone+k.Reduced > 0 {
			list = append(list, k)
		}
	}
	return list
}

// losesRange reports whether hasNoCopy holds for any table that is placed as its keyspace is.
func losesRange(st *metalog.State, ks *schema.Keyspace, rr vnodes.RangeReplicas, lost map[vnodes.HostID]bool) bool {
	for t := range ks.Tables.All() {
		if hasNoCopy(st, t, rr, lost) && st.PlacementID(t) == 0 {
			return true
		}
	}
	return false
}

// hasNoCopy reports whether each old replica of a table's range is lost, or was absent and has yet to fetch the range.
func hasNoCopy(st *metalog.State, t *schema.Table, rr vnodes.RangeReplicas, lost map[vnodes.HostID]bool) bool {
	return !slices.ContainsFunc(rr.Replicas.Old, func(n *vnodes.Node) bool {
		return !lost[n.ID] && !st.Absences.Of(n.ID).Meets(row.Lacks, t.Storage, rr.Range)
	})
}
