package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/monitor/peers"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// errUnhealthy is what /readyz reports while requests avoid this node.
var errUnhealthy = errors.New("this node's disk hangs or is very slow")

// Unhealthy implements view.Cluster.
func (c *cluster) Unhealthy(id vnodes.HostID) bool { return c.health.Unhealthy(id) }

// healthy reports whether a node is up, and able to serve.
func (c *cluster) healthy(id vnodes.HostID) bool { return c.Alive(id) && !c.Unhealthy(id) }

// watchHealth starts the jobs that probe the disk and judge the members. REQUIRES: gossip runs.
func (n *instance) watchHealth() {
	life := n.jobs.Context()
	gossip, _ := n.gossip.(peers.StallGossip) // a Host's own Membership need not spread stalls
	if g, ok := n.gossip.(peers.ContactGossip); ok {
		n.cluster.health.Contact.Attach(g)
	}
	n.cluster.health.Checked = func() {
		if c := n.cluster; n.ready.Load() {
			sendsAway := func(id vnodes.HostID) bool { return c.Unhealthy(id) || c.health.Contact.CutOff(id) }
			n.statuses.check(c.View().Ring, outlook{
				doubtful: c.health.Contact.Doubtful(), cutOff: c.health.Contact.CutOff(c.self), sendsAway: sendsAway,
			}, c.notifyStatus)
		}
	}
	n.cluster.health.Measure(n.metrics)
	n.jobs.Go(func() { n.engine.ProbeDisk(life, n.FS, n.Config.Data) })
	n.jobs.Go(func() { n.cluster.health.Run(life, gossip) })
}

// awaitSnapshots returns the node once its replica takes part in snapshots. The ports answer meanwhile.
func (n *instance) awaitSnapshots(ctx context.Context) (*instance, error) {
	select {
	case <-n.replica.Acceptor.PinsAllowed():
		return n, nil
	case <-ctx.Done():
		return nil, fmt.Errorf("looking for unfinished transactions: %w", context.Cause(ctx))
	}
}

// snapshotsWork reports whether the node's replica takes part in snapshots.
func (n *instance) snapshotsWork() bool {
	select {
	case <-n.replica.Acceptor.PinsAllowed():
		return true
	default:
		return false
	}
}

// proposeWhileHealthy is ProposeSchema for a client. A proposal waits for this node's disk without a timeout, and the
// client may hold table locks that sessions of all nodes wait for. So the wait ends once this node is unhealthy.
func (c *cluster) proposeWhileHealthy(ctx context.Context, ch *schema.Change) (*metalog.State, schema.Target, error) {
	if c.Unhealthy(c.self) {
		return nil, schema.Target{}, wire.Errorf(wire.CodeOverloaded,
			"Cannot change the schema, because %v; connect to another node", errUnhealthy)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var (
		st     *metalog.State
		target schema.Target
		err    error
	)
	done := make(chan struct{})
	c.waits.Go(func() {
		defer close(done)
		defer budget.Recover(&err, "changing the schema")
		st, target, err = c.ProposeSchema(ctx, ch)
	})
	for !c.Unhealthy(c.self) {
		select {
		case <-done:
			return st, target, err
		case <-time.After(storeapi.DiskSamplePause):
		}
	}
	return nil, schema.Target{}, fmt.Errorf("%w: %w", metalog.ErrUncertain, errUnhealthy)
}
