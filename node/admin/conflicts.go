package admin

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/nodedb/nodedb/coordinator/pressure"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// watched is what one node saw of its clients' requests for a while.
type watched struct {
	pressure.Heat `msgpack:",inline"`
	Transactions  transactionCounts
	Ends          []pressure.Hot
}

type transactionCounts struct {
	Committed, Failed, Retries int64
	Conflicts                  []partitionConflicts
}

type partitionConflicts struct {
	Partition pressure.Partition
	Count     int64
}

// watch counts this node's requests and transactions for a duration.
func (a *API) watch(ctx context.Context, long time.Duration) (w watched, err error) {
	s, earlier := a.Transactions.Stats(), map[pressure.Partition]int64{}
	committed, failed, retries := s.Committed.Load(), s.Failed.Load()+s.Unknown.Load(), s.Retries.Load()
	for _, c := range a.Transactions.Conflicts() {
		earlier[c.Partition] = c.Count
	}
	w.Heat, err = a.Coordinator.Hot.Watch(ctx, long, math.MaxInt)
	w.Top = hottest(a.Cluster.Catalog(), w.Top)
	w.Ends = a.Coordinator.WrittenEnds(maxHot)
	w.Transactions = transactionCounts{
		Committed: s.Committed.Load() - committed, Failed: s.Failed.Load() + s.Unknown.Load() - failed, Retries: s.Retries.Load() - retries,
	}
	for _, c := range a.Transactions.Conflicts() {
		if more := c.Count - earlier[c.Partition]; more > 0 {
			w.Transactions.Conflicts = append(w.Transactions.Conflicts, partitionConflicts{c.Partition, more})
		}
	}
	return w, err
}

// sumTransactions adds up what the nodes saw, and keeps the partitions with the most conflicts.
func sumTransactions(catalog *schema.Catalog, seen []watched, top int) api.Transactions {
	sum, counts := api.Transactions{Conflicts: []api.PartitionConflicts{}}, map[pressure.Partition]int64{}
	for i := range seen {
		t := &seen[i].Transactions
		sum.Committed, sum.Failed, sum.Retries = sum.Committed+t.Committed, sum.Failed+t.Failed, sum.Retries+t.Retries
		for _, c := range t.Conflicts {
			counts[c.Partition] += c.Count
		}
	}
	for _, p := range slices.SortedFunc(maps.Keys(counts), func(a, b pressure.Partition) int {
		return cmp.Or(cmp.Compare(counts[b], counts[a]), cmp.Compare(a.Table, b.Table), cmp.Compare(a.Key, b.Key))
	}) {
		if t, ok := catalog.TableByStorage(p.Table); ok && len(sum.Conflicts) < top {
			sum.Conflicts = append(sum.Conflicts, api.PartitionConflicts{
				Table: t.Keyspace + "." + t.Name, Partition: partitionText(t, []byte(p.Key)), Conflicts: counts[p],
			})
		}
	}
	return sum
}
