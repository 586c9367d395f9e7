package node

import (
	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// maxMeasuredTables bounds the series of the per-table metrics, of which a table has nine. The first tables by keyspace
// and name are shown, so that the choice is the same on every node and in every scrape.
const maxMeasuredTables = 500

// tableMetrics computes the per-table metrics from the current schema, so a dropped table's series end with it.
type tableMetrics struct {
	catalog func() *schema.Catalog
	used    func() map[row.StorageID]*coordinator.TableTimes
	size    func(row.StorageID, vnodes.Range) (uint64, error)
	stats   func(row.StorageID) storeapi.TableStatistics
}

func (m tableMetrics) tables() (shown []*schema.Table, omitted int) {
	all, _ := m.catalog().TablesNamed(nil) // only a name can be wrong
	shown = all[:min(len(all), maxMeasuredTables)]
	return shown, len(all) - len(shown)
}

func (m tableMetrics) register(r *metrics.Registry) {
	labels := []string{"keyspace", "table"}
	counter := func(name, help string, count func(*coordinator.TableTimes) int64) {
		r.CounterVecFunc(name, help, labels, func(emit metrics.Emit) {
			tables, _ := m.tables()
			used := m.used()
			for _, t := range tables {
				var n int64
				if times := used[t.Storage]; times != nil {
					n = count(times)
				}
				emit(float64(n), t.Keyspace, t.Name)
			}
		})
	}
	counter("nodedb_table_reads_total", "Single-partition reads of a table that this node coordinated.",
		func(t *coordinator.TableTimes) int64 { return new(t.Reads.Snapshot()).Count() })
	counter("nodedb_table_range_reads_total", "Pages of a table's token ranges that this node coordinated for CQL scans.",
		func(t *coordinator.TableTimes) int64 { return t.Scans.Load() })
	counter("nodedb_table_writes_total", "Partition writes to a table that this node coordinated, including batches and LWTs.",
		func(t *coordinator.TableTimes) int64 { return new(t.Writes.Snapshot()).Count() + t.MoreWrites.Load() })
	r.GaugeVecFunc("nodedb_table_size_bytes",
		"Estimated size of a table's SSTables on this node, or of a memory table's rows. Excludes unflushed writes, indexes and views.",
		labels, func(emit metrics.Emit) {
			tables, _ := m.tables()
			for _, t := range tables {
				// The store may not know a table that is being created or dropped.
				if size, err := m.size(t.Storage, vnodes.Range{Start: vnodes.MinToken, End: vnodes.MaxToken}); err == nil {
					emit(float64(size), t.Keyspace, t.Name)
				}
			}
		})
	m.registerStatistics(r, labels)
	r.GaugeFunc("nodedb_tables_without_metrics", "Tables left out of the per-table metrics because their limit was reached.",
		func() float64 {
			_, omitted := m.tables()
			return float64(omitted)
		})
}

func (m tableMetrics) registerStatistics(r *metrics.Registry, labels []string) {
	each := func(value func(*storeapi.TableStatistics) int64) func(metrics.Emit) {
		return func(emit metrics.Emit) {
			tables, _ := m.tables()
			for _, t := range tables {
				emit(float64(value(new(m.stats(t.Storage)))), t.Keyspace, t.Name)
			}
		}
	}
	r.GaugeVecFunc("nodedb_table_live_bytes", "Estimated uncompressed size of a table's live data on this node.",
		labels, each(func(s *storeapi.TableStatistics) int64 { return s.LiveBytes }))
	r.GaugeVecFunc("nodedb_table_dead_bytes",
		"Estimated uncompressed size of a table's tombstones, and deleted or expired values, on this node.",
		labels, each(func(s *storeapi.TableStatistics) int64 { return s.DeadBytes }))
	r.GaugeVecFunc("nodedb_table_max_partition_bytes", "Uncompressed size of a table's largest partition on this node.",
		labels, each((*storeapi.TableStatistics).MaxPartitionBytes))
	r.CounterVecFunc("nodedb_table_local_reads_total", "Pages of a table that this replica read, without row cache hits.",
		labels, each(func(s *storeapi.TableStatistics) int64 { return s.Tombstones.Reads }))
	r.CounterVecFunc("nodedb_table_tombstones_scanned_total",
		"Tombstones and expired rows examined by a table's local reads.",
		labels, each(func(s *storeapi.TableStatistics) int64 { return s.Tombstones.Total }))
}
