package node

import (
	"github.com/nodedb/nodedb/query/sql/distributed"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
)

// requestLatency returns the latencies of the clients' reads and writes, which SQL queries must not delay.
func requestLatency(registry *metrics.Registry) distributed.Latencies {
	requests := registry.Requests().Snapshot()
	return distributed.Latencies{
		requests.Total(metrics.OpRead), requests.Total(metrics.OpWrite, metrics.OpBatch), requests.Total(metrics.OpLWT),
	}
}

// measureSQLShare registers the metrics that show whether SQL queries are throttled.
func measureSQLShare(registry *metrics.Registry, c *cluster) {
	registry.GaugeFunc("nodedb_sql_cpu_share",
		"Fraction of the cores that SQL queries were last allowed to use. It is below 1 if they delayed reads and writes.",
		func() float64 {
			if r := c.sql.Load(); r != nil {
				return r.CPUShare()
			}
			return 1
		})
	registry.CounterFunc("nodedb_sql_throttled_seconds_total",
		"Total time that the threads of SQL queries slept because they delayed reads and writes.",
		func() float64 {
			if r := c.sql.Load(); r != nil {
				return r.Rested().Seconds()
			}
			return 0
		})
}
