package node

import (
	"context"
	"time"

	"github.com/nodedb/nodedb/vnodes/schema"
)

// forgetRounds looks now and then for partitions whose conditional writes have rested for paxos_purge_grace_period, and has their owners forget what they keep of them.
func (n *Node) forgetRounds(ctx context.Context) {
	every := min(time.Hour, time.Duration(n.Config.PaxosPurgeGracePeriod)/4)
	every += every * time.Duration(n.cluster.self[len(n.cluster.self)-1]) / 256 // not all nodes at once
	tick := time.NewTicker(every)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		for _, ks := range n.cluster.View().Catalog.Keyspaces {
			for _, t := range ks.Tables {
				if err := n.forgetRoundsOf(ctx, t); err != nil && ctx.Err() == nil {
					n.logger.Warn("what is kept of conditional writes can't be read", "keyspace", t.Keyspace, "table", t.Name, "why", err)
				}
			}
		}
	}
}

func (n *Node) forgetRoundsOf(ctx context.Context, t *schema.Table) error {
	for after, more := "", true; more && ctx.Err() == nil; more = after != "" {
		past, next, err := n.replica.RestingRounds(t.Storage, after)
		if err != nil {
			return err
		}
		n.coordinator.ForgetRounds(ctx, t, past)
		after = next
	}
	return ctx.Err()
}
