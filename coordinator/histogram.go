package coordinator

import (
	"maps"
	"sync/atomic"

	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/row"
)

// TableTimes holds the latencies of a table's writes and single-partition reads that this node has coordinated since it
// started, or since the table's last TRUNCATE.
type TableTimes struct {
	Reads, Writes metrics.Latency
	Scans         atomic.Int64 // pages of token ranges, which are not timed
	MoreWrites    atomic.Int64 // also not timed: LWTs, and the partitions of a batch after its first
}

// TimesOfUsed returns the times of the tables that have been used. The caller must not change the map.
func (c *Coordinator) TimesOfUsed() map[row.StorageID]*TableTimes { return *c.times.Load() }

// TimesOf gives a table's. The map is copied when a table is first used, and then loses those that are gone, so that requests take no lock.
func (c *Coordinator) TimesOf(table row.StorageID) *TableTimes {
	for {
		old := c.times.Load()
		if t := (*old)[table]; t != nil {
			return t
		}
		next, catalog := maps.Clone(*old), c.Cluster.View().Catalog
		maps.DeleteFunc(next, func(id row.StorageID, _ *TableTimes) bool {
			_, exists := catalog.TableByStorage(id)
			return !exists
		})
		if next[table] = new(TableTimes); c.times.CompareAndSwap(old, &next) {
			return next[table]
		}
	}
}
