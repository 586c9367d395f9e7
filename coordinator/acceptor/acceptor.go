// Package acceptor is a replica's side of Paxos: it promises, accepts and commits for the lightweight transactions
// (LWTs) and transactions that package txn proposes. It also watches the votes that stay open, and pins snapshots.
//
// Start reading at state.go, which stores promises and accepted proposals, and then at rounds.go, which has the three
// steps of a round. ../txn/DESIGN.md describes the protocol.
package acceptor

import (
	"cmp"
	"context"
	"time"

	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/outbox"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// Store is the part of the node's storage that has the Paxos state.
type Store interface {
	outbox.Store
	GetSystem(key string) ([]byte, error)
	ScanSystemFrom(prefix, after string, f func(key string, value []byte) bool) error
	ApplyWith(ms []row.Mutation, pairs []storeapi.Pair, done func(error))
	StartPutSystem(pairs []storeapi.Pair, done func(error))
	PutSystemUnsynced(pairs []storeapi.Pair) error
}

// Replica is what an acceptor shares with the plain reads and writes of its node. All fields are required.
type Replica struct {
	Self      vnodes.HostID
	Store     Store
	Cluster   view.Cluster
	Clock     *clock.HLC
	Admission *view.Admission

	// Admit calls next once this node has the metadata that a request depends on.
	Admit func(from rpc.Peer, until time.Time, f *message.Fence, next func(error))
	// CheckOwner refuses a request of an older ring, or for a dropped table. CheckWrite also applies the schema fence.
	CheckOwner func(*view.View, *message.Fence, row.StorageID) error
	CheckWrite func(*view.View, *message.Fence, row.StorageID, *view.Admitted) error
	// TrimCommit removes the cells from committed mutations that a purged tombstone may have covered.
	TrimCommit func(*view.View, []row.Mutation) []row.Mutation
	// Read reads rows on the caller's goroutine. LargestRow returns the size of the largest row that it may meet, or 0.
	Read       func(ctx context.Context, m *message.ReadMessage, buf []byte) (page []byte, err error)
	LargestRow func(*storeapi.ReadSpec) int
	// Enqueue hands a job to the replica's readers, or refuses it. reads is nil if the job reads no rows.
	// EnqueueQuietly does so without making background work yield.
	Enqueue        func(reads *storeapi.ReadSpec, job func()) error
	EnqueueQuietly func(job func()) error
	// Served makes background work yield to a step that runs without a reader.
	Served func()
	// MaxAdopting bounds the jobs that Adopt enqueues at a time. Requests need the readers' queue too.
	MaxAdopting int
}

// Options are the acceptor's own settings. NewPin and Incomplete are required.
type Options struct {
	// RoundsKept is how long a partition has to be idle before its Paxos state is purged; default 24 h.
	RoundsKept time.Duration
	// SyncedWrites says that Store syncs every write before it acknowledges it. Otherwise the acceptor syncs the
	// commits of transactions.
	SyncedWrites bool
	// NewPin is storage.Engine.NewPin.
	NewPin func(tables []row.StorageID) storeapi.Pin
	// Incomplete reports whether the replica lacks rows of any table that it should have.
	Incomplete func() bool
	// Reserve is nil if the disk is never full.
	Reserve Reserve
}

// Acceptor answers the Paxos messages of this node's coordinator, and those of other nodes after Register.
type Acceptor struct {
	Replica
	Options
	// Outbox follows this acceptor's rounds. The replica's plain writes add their changes to it too.
	Outbox *outbox.Outbox

	states    stateStore
	turns     turns
	open      openVotes
	proposers turnQueues
	pins      pins
	adopting  chan struct{} // a semaphore of MaxAdopting
}

// New returns the acceptor of a replica.
func New(r Replica, o Options) *Acceptor {
	o.RoundsKept = cmp.Or(o.RoundsKept, 24*time.Hour)
	a := &Acceptor{Replica: r, Options: o, adopting: make(chan struct{}, r.MaxAdopting)}
	a.states = stateStore{store: r.Store, filter: stateFilter{store: r.Store, enqueue: r.Enqueue}}
	a.Outbox = outbox.New(r.Store, r.Cluster, r.Clock, &a.states)
	a.turns.enqueue = r.Enqueue
	a.open.init(r.Self, r.Cluster)
	a.pins = pins{byID: map[message.SnapshotID]*pin{}, promises: map[string]promise{}, allowed: make(chan struct{})}
	return a
}

// Close ends the waits for turns, and releases the pins. REQUIRES: the enqueued jobs have run.
func (a *Acceptor) Close() {
	a.proposers.close()
	a.pins.close()
}

// Register sets the handlers of the acceptor's verbs.
func (a *Acceptor) Register(t rpc.Transport) {
	a.open.network = t
	t.Handle(rpc.VerbPaxosPrepare, a.handleSteps)
	t.Handle(rpc.VerbPaxosAccept, a.handleSteps)
	t.Handle(rpc.VerbPaxosCommit, a.handleSteps)
	t.Handle(rpc.VerbLine, a.proposers.handle)
	t.Handle(rpc.VerbRounds, fenced(a, message.DecodeRounds, a.handleRounds))
	t.Handle(rpc.VerbPastRounds, fenced(a, message.DecodePast, a.handlePastRounds))
	t.Handle(rpc.VerbBundle, a.handleSteps)
	t.Handle(rpc.VerbMarkers, a.handleMarkers)
	t.Handle(rpc.VerbFinishVotes, a.handleFinishVotes)
	t.Handle(rpc.VerbOpenWrites, a.handleOpenWrites)
	t.Handle(rpc.VerbSnapshot, fenced(a, message.DecodeSnapshot, a.handleSnapshot))
}

// fenced returns a handler that decodes a request, and passes it to run once the replica has admitted it.
func fenced[M interface{ Epochs() *message.Fence }](a *Acceptor, decode func([]byte) (M, error),
	run func(*rpc.Inbound, M)) rpc.Handler {
	return func(in *rpc.Inbound) {
		m, err := decode(in.Body)
		if err != nil {
			in.Reply(nil, message.Malformed(err))
			return
		}
		a.Admit(in.From, in.Deadline, m.Epochs(), func(err error) {
			if err != nil {
				in.Reply(nil, err)
				return
			}
			run(in, m)
		})
	}
}
