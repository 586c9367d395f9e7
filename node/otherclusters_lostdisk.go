package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nodedb/nodedb/node/host/network"
	"github.com/nodedb/nodedb/vnodes"
)

// A first node that has lost its disk starts exactly as a new node does. Only its former peers can tell the two apart, so
// this file keeps the node from serving until they have had time to call.

const (
	// formerPeersWait exceeds the four seconds within which a node calls a member that is down (metalog.Addresses).
	formerPeersWait = 5 * time.Second
	// joinCheckPause is how often the waiting node looks whether another node has joined it.
	joinCheckPause = 50 * time.Millisecond
)

var errExpected = errors.New("expects a member at its address")

// mayHaveLostDisk reports whether the node is an empty cluster of its own, at an address that another may know it by.
func (g *splitGuard) mayHaveLostDisk() bool {
	st := g.n.log.State()
	return alwaysAlone(st) && !hasUserData(st) && g.hasFixedPort() && !g.n.Config.ReuseAddress
}

// mayHaveFormerPeers is false for a store in memory, which has no disk to lose, and for the only node on loopback.
func (g *splitGuard) mayHaveFormerPeers() bool {
	if _, onDisk := g.n.engine.Spare(); !onDisk || g.n.offline {
		return false
	}
	own := vnodes.ParseAddress(g.n.Endpoints().Peer).Addr()
	return !own.IsLoopback() || network.HasLoopbackNeighbor(own)
}

// awaitFormerPeers judges the clusters that call a node which may have lost its disk. It returns what judge does.
func (g *splitGuard) awaitFormerPeers(ctx context.Context) error {
	if !g.mayHaveLostDisk() || !g.mayHaveFormerPeers() {
		return nil
	}
	g.n.logger.Info("this node is a new cluster; it serves unless another cluster claims its address", "within", formerPeersWait)
	for end := time.Now().Add(formerPeersWait); g.mayHaveLostDisk() && (time.Now().Before(end) || len(g.callers) > 0); {
		select {
		case caller := <-g.callers:
			l := lead{caller, unlisted}
			if stop := g.judge(ctx, l, true); stop != nil {
				return g.recordRefusal(l, stop)
			}
			if time.Since(end) > formerPeersWait { // a cluster that keeps calling must not keep the node from serving
				return nil
			}
		case <-time.After(joinCheckPause):
		case <-ctx.Done():
			return fmt.Errorf("waiting for calls of former peers: %w", context.Cause(ctx))
		}
	}
	return nil
}

// recordRefusal is recordStop during a start, where a node that gives way needs no record.
func (g *splitGuard) recordRefusal(l lead, why error) error {
	if errors.Is(why, errExpected) {
		return g.recordStop(l, why)
	}
	return why
}

// lostDiskError refuses a start while the cluster that expected a member at this node's address does not answer.
func (g *splitGuard) lostDiskError() error {
	return refusal{fmt.Errorf("%w: this node is empty, and the cluster of %s, which does not answer now, %w. If this node "+
		"has lost its disk, start it again when that cluster is up. If it reuses the address on purpose, set "+
		"reuse_address to true", ErrOtherCluster, g.origin.StoppedBy, errExpected)}
}
