package node

import "github.com/nodedb/nodedb/node/security"

// secretKeeper wires the part that maintains the cluster's secret and watches the certificate files.
func (n *instance) secretKeeper() *security.SecretKeeper {
	return &security.SecretKeeper{
		Guard: n.security, Log: n.log, Store: n.engine,
		Generation: func() int { return n.cluster.Config().ClusterSecretGeneration },
		AllRequireTLS: func() bool {
			for _, report := range n.peers.All(n.log.State()) {
				if !report.RequiresTLS {
					return false
				}
			}
			return true
		},
	}
}
