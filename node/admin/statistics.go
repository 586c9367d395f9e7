package admin

import (
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/query/cql/systables"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// statisticsOf returns the part of a table's statistics that the store keeps in memory, as a role may see it.
func (a *API) statisticsOf(t *schema.Table, role string) api.TableStat {
	s := a.Store.Statistics.Of(t.Storage, a.Clock.Time())
	reads := &s.Tombstones
	stat := api.TableStat{
		Keyspace: t.Keyspace, Table: t.Name,
		LiveBytes: s.LiveBytes, DeadBytes: s.DeadBytes, MaxBytes: s.MaxPartitionBytes(),
		Tombstones: api.TombstonesPerRead{
			Reads: reads.RecentReads, Mean: reads.Mean, P50: reads.P50, P99: reads.P99, Max: reads.Max,
		},
	}
	if !s.Counted.IsZero() {
		stat.Counted = &s.Counted
	}
	if mayReadKeys(a.Cluster.Catalog(), role, t) {
		stat.Top = &api.TopPartitions{Bytes: withKeys(t, s.Largest), Tombstones: withKeys(t, s.MostTombstones)}
	}
	return stat
}

func withKeys(t *schema.Table, ranked []storeapi.RankedPartition) []api.TopPartition {
	top := make([]api.TopPartition, len(ranked))
	for i, p := range ranked {
		top[i] = api.TopPartition{Key: systables.KeyText(t, p), Value: p.Value}
	}
	return top
}
