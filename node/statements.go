package node

import (
	"github.com/nodedb/nodedb/query/activity"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
)

// Statements is for system_views.statements. It queries all nodes that are up.
func (c *cluster) Statements(role string) (all []activity.Statement, unheard []string) {
	return c.statements(role)
}

func measureStatements(m *metrics.Registry, b *activity.Board) {
	m.CounterFunc("nodedb_statements_slow_total", "Requests that this node coordinated and that took slow_query_log_timeout or longer.",
		func() float64 { return float64(b.SlowRuns.Load()) })
	m.CounterFunc("nodedb_statements_evicted_total", "Statements whose statistics this node dropped to make room for others.",
		func() float64 { return float64(b.Evicted.Load()) })
}
