package node

import "github.com/nodedb/nodedb/node/maintenance/failover"

// openFailover builds the part that begins failovers, and keeps data from crossing between diverged histories.
// REQUIRES: the metadata log is open, and the transport does not serve yet.
func openFailover(n *Node) *failover.Watcher {
	n.witness.Require(n.log.Vouch)
	n.metrics.GaugeFunc("nodedb_members_diverged", "Nodes whose metadata has diverged from this node's. Above 0 means split brain.",
		func() float64 { return float64(len(n.log.Diverged())) })
	return &failover.Watcher{
		Manager: &failover.Manager{
			Self: n.cluster.self, Log: n.log, Logger: n.logger, Cluster: n.cluster, RecordLoss: n.topology.RecordAcceptedLoss,
		},
		Transport: n.transport, Peers: n.peers,
		Enabled: func() bool { return n.cluster.Config().AutoFailover },
	}
}
