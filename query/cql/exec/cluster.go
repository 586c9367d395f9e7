// Package exec runs the plans of package plan: it binds their values, reads and writes through the interface Cluster, and
// builds their results. Packages constraints and sequence do their parts of a write. Start reading at Executor.Run.
package exec

import (
	"context"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/locks"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/query/cql/systables"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// Cluster is what a plan runs on: the coordinator, the catalog and the metadata log, wired in node. A method that a check
// depends on belongs here, and not in an optional interface, which a wrapper of the cluster would hide.
type Cluster interface {
	// Catalog is the newest schema applied here. Lock-free.
	Catalog() *schema.Catalog
	Write(ctx context.Context, r *coordinator.WriteRequest, done func(error))
	Read(ctx context.Context, r *coordinator.ReadRequest, done func(page []byte, err error))
	// ReadPartitions is coordinator.Coordinator's. It returns stored rows, also in a transaction.
	ReadPartitions(ctx context.Context, reads []coordinator.ReadRequest) [][]byte
	// ChangeSchema has a change decided; it returns when it is applied here and live nodes have had a moment to apply
	// it. A zero Target: nothing to do. The warning is for the client, "" without: it names the nodes that have not
	// applied the change yet.
	ChangeSchema(ctx context.Context, ch *schema.Change) (target schema.Target, warning string, err error)
	// Timestamp stamps a write (µs, hybrid logical clock); Seconds is now for TTLs.
	Timestamp() int64
	Seconds() int64
	// Topology describes the cluster for system.local and system.peers.
	Topology() systables.Topology
	// ReplicasDown reports whether all replicas of a partition are believed to be down.
	ReplicasDown(t *schema.Table, token vnodes.Token, key []byte) bool
	// ProtocolVersion returns the version that all members understand.
	ProtocolVersion() byte

	// Conditional runs a lightweight transaction, and Transact a transaction over several partitions.
	Conditional(ctx context.Context, r *txn.ConditionalRequest) error
	Transact(ctx context.Context, r *txn.Request) error
	// AdmitPast lets a round write an old timestamp: see coordinator.Coordinator.AdmitPast.
	AdmitPast(t *schema.Table, token vnodes.Token, oldest int64, wait bool) error
	// TakeSnapshot and AwaitOpenWrites are txn.Coordinator's.
	TakeSnapshot(ctx context.Context, r txn.SnapshotRequest) (*txn.Snapshot, error)
	AwaitOpenWrites(ctx context.Context, tables []row.StorageID) (context.Context, error)
	// Locks returns the locks of SQL sessions.
	Locks() *locks.Service
	// Fence and AwaitOverlap are described at the Executor's methods of these names.
	Fence(ctx context.Context, table row.StorageID) error
	AwaitOverlap(ctx context.Context, table row.StorageID) error

	// Built reports whether CREATE INDEX can stop waiting for this node's entries of an index.
	Built(index row.StorageID) bool
	// Narrowest returns the position of the lead whose index finds the fewest rows. Any choice gives the same rows.
	Narrowest(leads []storeapi.Lead) int
	// SameOwners returns the last token that has the same replicas as the tokens that follow after. Scans are divided
	// there, and the parts are read concurrently.
	SameOwners(t *schema.Table, after vnodes.Token) vnodes.Token
}

// nowReader is a Cluster that may have a page at hand: appended to buf[:0]. False: it has to be asked for by Read. The request is the caller's again.
type nowReader interface {
	ReadNow(r *coordinator.ReadRequest, buf []byte) (page []byte, ok bool)
}
