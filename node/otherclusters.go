package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
)

// This file finds nodes that have bootstrapped a second cluster by accident.

// watchForSplit reports it if the name in the join list stands for more than one cluster.
func watchForSplit(ctx context.Context, n *Node) {
	other := n.network.AwaitSplit(ctx, n.Endpoints().Peer, func(at string) bool {
		isThere := func(m *vnodes.Node) bool { return n.cluster.book.Of(m).Peer == at }
		return !slices.ContainsFunc(n.cluster.View().Ring.Nodes(), isThere) && errors.Is(ping(n.transport, at), rpc.ErrWrongPeer)
	})
	if other != "" {
		n.logger.Error("the name in join also resolves to a node of another cluster, and the two clusters share no data. "+
			"Keep one: back up the other, and start its nodes with empty data directories. To prevent this, set "+
			"bootstrap_expect to the number of nodes that start together", "address", other)
	}
}

// lostDiskReporter returns the handler for calls from another cluster. A first node has no join list, so after the loss
// of its disk it bootstraps a new cluster, and only its former peers' calls show that. The node keeps serving, because
// a new cluster may also take a dead node's address on purpose.
func lostDiskReporter(n *Node) func(caller string) {
	var reported atomic.Int64 // the minute of the last report
	return func(caller string) {
		minute := time.Now().Unix() / 60
		if !n.ready.Load() || len(n.log.State().Members) > 1 || reported.Swap(minute) == minute {
			return
		}
		n.logger.Error("this node is a cluster of its own, but another cluster looks for a member at its address. If this "+
			"node has lost its disk, its clients don't see that cluster's data: back up what they wrote here, stop the "+
			"node, empty its data directory, and start it with these flags",
			"flags", fmt.Sprintf("--join %s --replace %s", caller, nameIn(n.log.State(), n.cluster.self)))
	}
}

// refuseFalseReplacement stops a node that is to replace a member of one cluster, but has already bootstrapped another.
// Members ignore replace, so it would seem to have succeeded. REQUIRES: the transport has the node's cluster id.
func refuseFalseReplacement(ctx context.Context, n *Node) error {
	if n.Config.Replace == "" || len(n.log.State().Members) > 1 {
		return nil
	}
	for _, at := range n.seeds(ctx).Addresses {
		if at != n.Endpoints().Peer && errors.Is(ping(n.transport, at), rpc.ErrWrongPeer) {
			return fmt.Errorf("%w: %s holds a cluster of its own, so this node cannot replace a member of the cluster at %s. "+
				"Move that directory aside, and start the node again", ErrOtherCluster, n.Config.Data, at)
		}
	}
	return nil
}
