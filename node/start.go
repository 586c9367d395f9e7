package node

import (
	"context"
	"time"

	"github.com/nodedb/nodedb/gossip/address"
	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/backup/snapshot"
	"github.com/nodedb/nodedb/node/host/network"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/cql/systables"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
)

// Node is a running node. Its parts are behind an interface, so that a program or test that imports this package
// doesn't compile Pebble's generic types again (CONTRIBUTING.md, "Build time").
type Node struct {
	Options // as the node was started, with the defaults filled in
	Operations
}

// Start opens the node's data, bootstraps or joins its cluster, and opens its ports. It returns once requests are
// answered, or with the reason why not; then nothing is left running. ctx bounds the start, including the wait for other
// seed nodes, and not the node's life. After ErrRestart, it first heals the store.
func Start(ctx context.Context, o Options) (*Node, error) {
	if err := checkExposure(ctx, o); err != nil {
		return nil, err
	}
	n, err := startInstance(ctx, o)
	if err != nil {
		return nil, err
	}
	return &Node{Options: n.Options, Operations: n}, nil
}

// checkExposure refuses an unprotected node that other machines could reach, before anything is read or written.
func checkExposure(ctx context.Context, o Options) error {
	if o.Host.Transport != nil { // the network is simulated
		return nil
	}
	bind, err := network.Bind(ctx, o.Config, o.Host.withDefaults().Lookup)
	if err != nil {
		return err
	}
	return o.Config.CheckExposure(bind)
}

// Operations are the methods of a Node. Only this package implements them, so later releases may add more.
type Operations interface {
	// Endpoints returns the addresses that the node advertises. Where a setting asked for port 0, they have the port that
	// was chosen, and so has Node.Config.
	Endpoints() address.Endpoints
	// Close stops the node without a Drain. It finishes running requests and tells the other nodes, and buffered writes are
	// synced. It is also right for a node that started only in part. A second call waits for the first, and returns its error.
	Close(ctx context.Context) error
	// Drain is Close for a planned stop. It first moves the clients to other nodes:
	//
	//  1. /readyz fails, and HTTP responses close their connections. If a load balancer has probed the node lately, all
	//     ports go on serving for drain_wait.
	//  2. All ports refuse new clients, and end each connection when its work is done, for at most drain_timeout.
	//
	// The node is a full member meanwhile, because its own requests need its replica. The end of ctx cuts both phases
	// short, and so does a fatal error.
	Drain(ctx context.Context) error
	// Engine answers CQL in process. It is nil until the node listens for clients.
	Engine() *query.Engine
	// Status returns the cluster as this node sees it, with the load and hints of every live member.
	Status() api.Status
	// Plan says what would move if all waiting nodes joined now.
	Plan() *api.RingPlan
	// Apply makes all waiting nodes join. It returns once none waits.
	Apply(ctx context.Context) error
	// Cancel calls off all joins and decommissions.
	Cancel(ctx context.Context) error
	// Decommission makes a member leave the cluster. back calls that off.
	Decommission(ctx context.Context, id vnodes.HostID, back bool) error
	// Remove gives up a member that is permanently lost.
	Remove(ctx context.Context, id vnodes.HostID) error
	// Refilling reports whether memory tables of this node wait for their rows.
	Refilling() bool
	// Hot returns the partitions that clients request most during a period.
	Hot(ctx context.Context, long time.Duration, top int) api.Hot
	// Space returns the sizes of all tables on all members.
	Space(ctx context.Context) api.Space
	// Agreements returns when each range of this node was last repaired.
	Agreements() []systables.RangeAgreement
	// Checksum reads this node's own copy of a whole table.
	Checksum(ctx context.Context, keyspace, name string) (api.Checksum, error)
	// RangeChecksums reads this node's own copy of each of its ranges of a table, as of a time in Unix seconds.
	RangeChecksums(ctx context.Context, keyspace, name string, now int64) ([]api.RangeChecksum, error)
	// TakeSnapshot keeps what this node holds of some tables now, for a time or, if ttl is 0, until it is cleared.
	TakeSnapshot(ctx context.Context, name string, ttl time.Duration, names ...string) (*snapshot.Snapshot, error)
	// Metadata returns the newest metadata epoch applied here, and a digest of its state. Equal epochs have equal digests.
	Metadata() (epoch uint64, digest string)
	// MetadataState returns the newest state of the metadata log that this node has applied. Unlike Status it queries no
	// other node, so a test can poll it. The caller must not change the state.
	MetadataState() *metalog.State

	describeMetrics() []metrics.Description
}
