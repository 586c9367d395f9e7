package node

import (
	"cmp"

	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/hardware"
	"github.com/nodedb/nodedb/vnodes/base/limits"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
)

// configuredShares returns a machine's shares, with those replaced that the settings give.
func configuredShares(m hardware.Machine, c *config.Config) hardware.Shares {
	s := m.Shares()
	s.BlockCache = cmp.Or(c.CacheSize, s.BlockCache)
	s.RowCache = cmp.Or(c.RowCacheSize, s.RowCache)
	s.ColumnarCache = cmp.Or(c.SQLBlockCacheSize, s.ColumnarCache) >> 20 << 20
	s.SQL = cmp.Or(c.SQLMemory, max(s.SQL, c.SQLQueryMemory))
	// By default, requests have room for SQL's operators, whose own limits make them spill, and as much again.
	s.Requests = cmp.Or(c.RequestMemory, max(s.Requests, 2*c.SQLMemory, 2*c.SQLQueryMemory, c.RequestMemoryLimit))
	if c.PreparedCacheSize != query.DefaultMaxPreparedCost {
		s.PreparedCache = c.PreparedCacheSize
	}
	return s
}

// measureShares registers the metrics that show how a node has sized itself.
func measureShares(r *metrics.Registry, m hardware.Machine, s hardware.Shares) {
	gauges := func(name, help string, parts map[string]int64) {
		r.GaugeVecFunc(name, help, []string{"part"}, func(emit metrics.Emit) {
			for part, value := range parts {
				emit(float64(value), part)
			}
		})
	}
	gauges("nodedb_sizing_bytes", "Memory of the machine, and the sizes that follow from it and from the settings.",
		map[string]int64{
			"machine": m.Memory, "block_cache": s.BlockCache, "row_cache": s.RowCache, "columnar_cache": s.ColumnarCache,
			"prepared_cache": s.PreparedCache, "memtable": s.MemTable, "requests": s.Requests, "sql": s.SQL,
			"write_brake_per_second": s.BrakeRate,
		})
	gauges("nodedb_sizing_concurrency", "Cores of the machine, and the limits on concurrent work that follow from them.",
		map[string]int64{
			"cores": int64(m.Cores), "statements": int64(s.Statements), "reads": int64(s.Readers),
			"compactions": int64(s.MostCompactions), "peer_connections": int64(s.PeerConnections), "repairs": int64(s.Repairs),
		})
}

// requestPool returns the pool of requests that may hold so many bytes together.
func requestPool(c *config.Config, total int64) *budget.Pool {
	one := cmp.Or(c.RequestMemoryLimit, max(total/2, limits.OneRequest, 2*c.SQLQueryMemory, c.SQLMemory))
	return &budget.Pool{
		Request: min(one, total), RequestSetting: "request_memory_limit",
		Total: total, TotalSetting: "request_memory",
	}
}

// limitMemory completes an engine's options, and registers the metrics of requests' memory and panics.
func limitMemory(o *query.Options, pool *budget.Pool, preparedBytes int64, r *metrics.Registry) {
	o.Exec.Memory, o.MaxPreparedCost = pool, preparedBytes
	if o.SQL != nil {
		o.SQL.Pool.Memory = pool
	}
	r.GaugeFunc("nodedb_request_memory_bytes", "Memory that running requests have reserved from request_memory.",
		func() float64 { return float64(pool.Used()) })
	r.CounterFunc("nodedb_request_memory_refusals_total", "Times that a request was refused memory.",
		func() float64 { return float64(pool.Refused()) })
	r.GaugeFunc("nodedb_slow_clients_bytes", "Memory that S3 transfers and slow clients hold; at most 3/4 of request_memory.",
		func() float64 { return float64(pool.SlowBytes()) })
	r.CounterFunc("nodedb_slow_clients_disconnected_total", "Slow clients that were disconnected because they would exceed that.",
		func() float64 { return float64(pool.HungUp()) })
	r.CounterFunc("nodedb_request_panics_total", "Requests that failed with a panic, which is a bug. The log has the stack trace.",
		func() float64 { return float64(budget.Panics()) })
}
