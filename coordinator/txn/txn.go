// Package txn runs lightweight transactions (LWTs) and transactions as Paxos rounds on their partitions. Start reading
// at proposer for one partition, and at transactor for several. Package acceptor is the other side.
package txn

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/latency"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/pressure"
	"github.com/nodedb/nodedb/coordinator/turnqueue"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/paxos"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Core is what rounds require of the coordinator of plain requests, *coordinator.Coordinator.
type Core interface {
	coordinator.Sender
	Admit(context.Context, *schema.Table, vnodes.Token) (*pressure.Place, error)
	Release(*pressure.Place)

	ReadFence(*view.View, *schema.Table) message.Fence
	AwaitOpen(context.Context, *schema.Table) error
	Identify(v *view.View, m *row.Mutation, time int64) error

	NoteLoad(t *schema.Table, token vnodes.Token, key []byte)
	TimesOf(row.StorageID) *coordinator.TableTimes
	Stats() *coordinator.Stats
}

// Replica is this node's own acceptor, which is called without the network.
type Replica interface {
	// Run runs a step of a Paxos round on some partitions, and puts the answers into steps. Unless here is nil, it may
	// do so on the caller's goroutine. It doesn't wait for a sync.
	Run(here context.Context, verb rpc.Verb, steps []message.Step, done func(error))
	// Decide is Run for the accepts and commits of a sole replica. It may write only if DecidesWrites is true.
	Decide(here context.Context, steps []message.Step, done func(error))
	DecidesWrites() bool
	// PastRounds says what became of rounds on this replica, and forgets those that ended, if it is told to.
	PastRounds(m *message.PastMessage, done func([]message.RoundState, error))
	// DropMarkers deletes commit markers of transactions. It doesn't block.
	DropMarkers(markers []message.Marker, done func(error))
	// FinishVotes refuses new transactions on tables for a while, and reports whether older ones have open votes.
	FinishVotes(tables []row.StorageID) (open bool)
	// OpenVotesOf returns the ids of the writes to transactional tables that are accepted here and not committed.
	OpenVotesOf(tables []row.StorageID) []paxos.Ballot
	// Snapshot runs a step of a snapshot. It doesn't block.
	Snapshot(m *message.SnapshotMessage, until time.Time, done func(highest int64, err error))
	// Turns returns the queues of the partitions at which this replica assigns the turns.
	Turns() *turnqueue.Queues
}

// EntryWriter writes the entries of global indexes before a round proposes their rows.
type EntryWriter interface {
	// EnterRound writes the entries that r.Writes require. The caller calls end once its accepts are answered, also
	// after an error.
	EnterRound(ctx context.Context, v *view.View, serial consistency.Level, r coordinator.WriteRequest) (
		end func(), err error)
	// NoteReplaced tells of a mutation, and of a page of its partition from before it. It retains neither.
	NoteReplaced(t *schema.Table, m *row.Mutation, page []byte)
}

// Coordinator runs one node's LWTs and transactions, and recovers those of other nodes. Its methods block.
type Coordinator struct {
	*coordinator.Options
	Local Replica
	// DiskStalled reports whether this node's disk hangs. It may be nil.
	DiskStalled func() bool
	// CommitRoom returns an error if this node's disk has no room even for committed transactions. It may be nil.
	CommitRoom func() error

	core    Core
	entries EntryWriter
	heat    *pressure.Watchers

	groups     groups        // LWTs that wait, by partition
	txnGroups  txnGroups     // transactions that wait
	busy       busy          // partitions at which coordinators have conflicted lately
	turns      atomic.Uint64 // numbers of turns, guests and their runs
	pushed     pushedBallots
	steps      latency.Averages // of the steps of rounds
	guests     guests           // LWTs that other nodes decide
	hosting    hosting          // LWTs of other nodes
	drops      drops
	recoveries turnqueue.Queues // of large transactions
	conflicts  conflicts
	sharing    sharing // of snapshots
	stats      Stats
}

// New returns a Coordinator that shares the options, the gate and the timeouts of core. The caller sets it as
// core.Serial.
func New(core *coordinator.Coordinator, local Replica, entries EntryWriter) *Coordinator {
	c := &Coordinator{Options: &core.Options, Local: local, core: core, entries: entries, heat: &core.Hot}
	c.steps.Links = &c.Links
	return c
}

// Stats returns the counters.
func (c *Coordinator) Stats() *Stats { return &c.stats }
