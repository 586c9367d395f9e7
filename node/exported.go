package node

import (
	"context"
	"time"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/admin"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/backup/snapshot"
	"github.com/nodedb/nodedb/node/maintenance/topology"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/cql/systables"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
)

// This file holds the methods of Operations that forward to the parts of a node.

// Errors that Start, Options.Fatal and the methods of Node report.
var (
	ErrDrained = admin.ErrDrained
	ErrLeft    = topology.ErrLeft
)

func (n *instance) Engine() *query.Engine { return n.doors.engine }

func (n *instance) Status() api.Status { return n.admin.Status() }

func (n *instance) Plan() *api.RingPlan { return n.topology.Plan() }

func (n *instance) Apply(ctx context.Context) error { return n.topology.Apply(ctx) }

func (n *instance) Cancel(ctx context.Context) error { return n.topology.Cancel(ctx) }

func (n *instance) Decommission(ctx context.Context, id vnodes.HostID, back bool) error {
	return n.topology.Decommission(ctx, id, back)
}

// Remove accepts the loss of the rows that only the member has.
func (n *instance) Remove(ctx context.Context, id vnodes.HostID) error {
	_, err := n.topology.Remove(ctx, id, true)
	return err
}

func (n *instance) Refilling() bool { return n.topology.Rebuilder.Refilling() }

func (n *instance) Hot(ctx context.Context, long time.Duration, top int) api.Hot {
	return n.admin.Hot(ctx, long, top, false)
}

func (n *instance) Space(ctx context.Context) api.Space { return n.admin.Space(ctx) }

func (n *instance) Agreements() []systables.RangeAgreement { return n.cluster.AntiEntropy() }

func (n *instance) Checksum(ctx context.Context, keyspace, name string) (api.Checksum, error) {
	return n.admin.Checksum(ctx, keyspace, name)
}

func (n *instance) RangeChecksums(ctx context.Context, keyspace, name string, now int64) ([]api.RangeChecksum, error) {
	return n.admin.RangeChecksums(ctx, keyspace, name, now)
}

func (n *instance) TakeSnapshot(ctx context.Context, name string, ttl time.Duration, names ...string) (*snapshot.Snapshot, error) {
	return n.snapshots.Take(ctx, name, ttl, names...)
}

func (n *instance) Metadata() (epoch uint64, digest string) { return n.admin.Metadata() }

func (n *instance) MetadataState() *metalog.State { return n.log.State() }

// DescribeMetrics lists the metrics of a node, including labelled ones that have no series yet.
func DescribeMetrics(n *Node) []metrics.Description { return n.describeMetrics() }

func (n *instance) describeMetrics() []metrics.Description { return n.metrics.Descriptions() }
