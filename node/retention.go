package node

import (
	"time"

	"github.com/nodedb/nodedb/node/maintenance/retention"
)

// openRetention wires the expiry of series tables. It follows the purger's steady clock, which believes a large jump
// ahead only after a day, and it waits while the other nodes' clocks disagree with this one.
func openRetention(n *Node) {
	purger := n.purger.Load()
	rollups := &retention.Summariser{Engine: n.Engine, Log: n.log, Now: n.Host.Wall}
	n.retention.Store(retention.New(retention.Options{
		BeforeDrop: rollups.BeforeDrop, Ending: rollups.Ending, HasRows: rollups.HasRows,
		Self: n.cluster.self, Log: n.log, Alive: n.cluster.healthy, Interval: purger.Interval, Logger: n.logger, Metrics: n.metrics,
		Now: func() (time.Time, error) { return time.UnixMicro(purger.SteadyTime()), n.clock.Trusted() },
	}))
}
