package node

import (
	"time"

	"github.com/nodedb/nodedb/node/maintenance/spans"
)

// leastSpanSize is what a smaller span_size counts as. Sizes on disk are not known more exactly.
const leastSpanSize = 64 << 10

// openSpans wires the balancer of ordered tables.
func openSpans(n *Node) {
	n.balancer = spans.New(spans.Options{
		Self: n.cluster.self, Cluster: n.cluster, Log: n.log, Transport: n.transport, Logger: n.logger, Metrics: n.metrics,
		Size: n.engine.Size, Ends: n.engine.Ends,
		TakeLoad: n.coordinator.TakeLoad, CleanedUp: n.topology.CleanedUp, Go: n.jobs.Go,
		Settings: func() (uint64, time.Duration) {
			c := n.cluster.Config()
			return uint64(max(c.SpanSize, leastSpanSize)), time.Duration(c.SpanBalanceInterval)
		},
		Spare: func() uint64 {
			if spare, known := n.engine.Spare(); known {
				return max(spare, 1)
			}
			return 0
		},
	})
}
