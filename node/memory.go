package node

import (
	"cmp"

	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/limits"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/storage"
)

// requestPool sizes the memory of requests on a machine that allows so many bytes. By default it has room for SQL's
// operators, whose own limits make them spill, and as much again.
func requestPool(c *config.Config, machine int64) *budget.Pool {
	total := cmp.Or(c.RequestMemory, max(machine/4, limits.AllRequests, 2*c.SQLMemory, 2*c.SQLQueryMemory, c.RequestMemoryLimit))
	one := cmp.Or(c.RequestMemoryLimit, max(total/2, limits.OneRequest, 2*c.SQLQueryMemory, c.SQLMemory))
	return &budget.Pool{
		Request: min(one, total), RequestSetting: "request_memory_limit",
		Total: total, TotalSetting: "request_memory",
	}
}

// preparedCacheBytes is prepared_statements_cache_size. Its default is lowered on a machine too small for it.
func preparedCacheBytes(c *config.Config, machine int64) int64 {
	if c.PreparedCacheSize != query.DefaultMaxPreparedCost {
		return c.PreparedCacheSize
	}
	return min(c.PreparedCacheSize, max(machine/4, query.DefaultMaxPreparedCost/2))
}

// limitMemory completes an engine's options, and registers the metrics of requests' memory and panics.
func limitMemory(o *query.Options, pool *budget.Pool, c *config.Config, r *metrics.Registry) {
	o.Exec.Memory, o.MaxPreparedCost = pool, preparedCacheBytes(c, storage.MemoryBytes())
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
