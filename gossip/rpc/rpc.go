// Package rpc carries node-to-node verbs: length-prefixed frames with request ids over long-lived multiplexed TCP
// connections. Subpackage simnet is the same Transport over a faulty network in memory. It may import vnodes,
// vnodes/base/metrics, vnodes/base/fault, vnodes/base/limits, vnodes/base/buffers, vnodes/base/sched. Start reading at Transport.
package rpc

import (
	"errors"
	"time"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sched"
)

// Verb says what a request asks for. Only append to this list: it is on the wire.
type Verb uint8

const (
	// VerbPing answers with the body of the request.
	VerbPing Verb = iota + 1
	// VerbHello tells who one is (also to nodes without a cluster yet): see gossip/metalog's founding.
	VerbHello
	// VerbFound carries founding votes.
	VerbFound
	// VerbMetaPrepare, VerbMetaAccept, VerbMetaLearn, VerbMetaPull are the metadata log's.
	VerbMetaPrepare
	VerbMetaAccept
	VerbMetaLearn
	VerbMetaPull
	// VerbMetaPropose asks a member to propose for the sender (a joining node).
	VerbMetaPropose
	// VerbWrite applies mutations on a replica.
	VerbWrite
	// VerbRead reads a page or its digest on a replica.
	VerbRead
	// VerbStream pulls a sorted file of a token range, for a range move.
	VerbStream
	// VerbStatus asks for load and hints of a node.
	VerbStatus
	// VerbApplied asks which metadata epoch a node has applied, its older requests ended.
	VerbApplied
	// VerbPaxosPrepare and what follows are for lightweight transactions.
	VerbPaxosPrepare
	VerbPaxosAccept
	VerbPaxosCommit
	// VerbTree and VerbRepair are anti-entropy's.
	VerbTree
	VerbRepair
	// VerbTrace tells of a traced request that the sender coordinated.
	VerbTrace
	// VerbRepairRun begins, follows and ends a repair that a person asked for, and asks for anti-entropy's records.
	VerbRepairRun
	// VerbBatchLog keeps a logged batch until VerbBatchDone says that it was written.
	VerbBatchLog
	VerbBatchDone
	// VerbLine asks for a turn at a partition that many conditional statements write to, and ends it.
	VerbLine
	// VerbRounds gives what a replica knows of a range's Paxos rounds, to who takes the range over.
	VerbRounds
	// VerbCount adds increments to a replica's shards of counters, and gives the cells that come out.
	VerbCount
	// VerbPastRounds asks what became of Paxos rounds that have rested for long, and has them forgotten.
	VerbPastRounds
	// VerbJoin tells a member that waits to take its share of the ring.
	VerbJoin
	// VerbPurge asks a member what it has to purge, and for its part in raising horizons.
	VerbPurge
	// VerbHot has a member count requests by partition for a while.
	VerbHot
	// VerbSQL runs a page of a query's scan, or asks the node that keeps a result for its next page.
	VerbSQL
	// VerbWitness tells a member how new the sender's data directory is.
	VerbWitness
	// VerbIngest gives a replica a sorted file of restored rows.
	VerbIngest
	// VerbPoints applies batches of a series table's points on a replica.
	VerbPoints
	// VerbMarkers tells a replica to delete the commit markers of finished transactions.
	VerbMarkers
	// VerbFinishVotes has a replica finish the transactions on tables that are about to be dropped or truncated.
	VerbFinishVotes
	// VerbBarrier has a node finish the writes to a table that began before a schema change.
	VerbBarrier
	// VerbBundle has a replica run one Paxos step on several partitions of a transaction.
	VerbBundle
	// VerbChanges carries the steps of publishing a change log.
	VerbChanges
	// VerbSpans asks a node for the bytes and requests of ordered tables, by token.
	VerbSpans
	// VerbLease and VerbRevoke are reserved. A node of 0.9.0 sends them for its read leases, and gets CodeNoHandler.
	VerbLease
	VerbRevoke
	// VerbOpenWrites asks a replica which writes to transactional tables it has accepted and not committed.
	VerbOpenWrites
	// VerbShareRound asks a node to decide an LWT in its own Paxos rounds. That node calls back with VerbEvaluate.
	VerbShareRound
	// VerbEvaluate asks the coordinator of an LWT what to write, given the partition's rows.
	VerbEvaluate
	// VerbForward carries a request whose payload crosses the link to a datacenter once (package forward).
	VerbForward
	// VerbPayload completes such a request from the node that received the payload.
	VerbPayload
	// VerbLocks takes, renews and releases the locks of SQL sessions.
	VerbLocks
	// VerbSnapshot pins, cuts, renews and releases a snapshot of transactional tables.
	VerbSnapshot
	// VerbReadRemains is VerbRead for the rows that a replica still has of a damaged range.
	VerbReadRemains
	// VerbAnnounce tells a member that purging of some tables needs all members.
	VerbAnnounce
	// VerbDoubts asks a damaged replica about the rows whose deletion may have been in a damaged block.
	VerbDoubts
	// VerbPrepared stores and fetches the texts of prepared writes.
	VerbPrepared
	// VerbLayerFiles has a replica turn the layers of a large transaction into SSTables, and ingest them.
	VerbLayerFiles
	// VerbActivity asks a node for its running queries and statement statistics, cancels a query, or resets the statistics.
	VerbActivity
)

// Errors of a call. Remote failures come back as *RemoteError.
var (
	ErrTimeout     = errors.New("rpc: timed out")
	ErrUnreachable = errors.New("rpc: peer unreachable")
	ErrOverloaded  = errors.New("rpc: too many requests in flight to peer")
	ErrTooLarge    = errors.New("rpc: message larger than the limit")
	ErrWrongPeer   = errors.New("rpc: another host id, or another cluster, answers at this address")
	ErrClosed      = errors.New("rpc: closed")
)

// ErrNotSent is in the error of a call that provably never left this node, beside what else it is. Nobody has run it.
var ErrNotSent = errors.New("rpc: never sent")

// unsent is an error of a call that never left.
type unsent struct{ error }

func (e unsent) Is(target error) bool { return target == ErrNotSent }
func (e unsent) Unwrap() error        { return e.error }

// Code says why a remote handler failed. Only append to this list: it is on the wire.
type Code uint8

const (
	// CodeInternal is any other failure.
	CodeInternal Code = iota + 1
	// CodeOverloaded: shed before it ran.
	CodeOverloaded
	// CodeNotOwner: the replica doesn't own the token at its newer epoch.
	CodeNotOwner
	// CodeStale: the replica lacks the epoch named and could not get it in time.
	CodeStale
	// CodeDropped: the storage id is no more.
	CodeDropped
	// CodeDiskFull: writes are refused.
	CodeDiskFull
	// CodeInvalid: the request is malformed.
	CodeInvalid
	// CodeNotReady: no cluster yet, or shutting down.
	CodeNotReady
	// CodeNoHandler: the verb is unknown here.
	CodeNoHandler
	// CodeExpired: the deadline had passed; the request was not run.
	CodeExpired
	// CodeClock: a timestamp is out of bounds.
	CodeClock
	// CodeFull: a row is as large as it may become.
	CodeFull
	// CodeUnfinished: a conditional statement on the partition may be decided and isn't committed here.
	CodeUnfinished
	// CodeOtherLife: the request is for an earlier process of the node, or names none; Epoch is the incarnation of this one. It was not run.
	CodeOtherLife
	// CodeNoPayload: the payload of a forwarded request did not arrive; the request was not run.
	CodeNoPayload
	// CodeDamaged: the rows are damaged on this replica, which is healing them; the request changed nothing.
	CodeDamaged
)

// RemoteError is a handler's failure as the caller sees it.
type RemoteError struct {
	Code    Code
	Message string
	Epoch   uint64 // the replica's epoch, with CodeNotOwner and CodeStale
}

func (e *RemoteError) Error() string { return e.Message }

// Peer is where a request goes. With a zero ID whoever answers at the address will do (founding).
type Peer struct {
	ID   vnodes.HostID
	Addr string // host:port
}

// Inbound is one request at the receiver. Reply must be called exactly once, from any goroutine; Body is valid until then.
type Inbound struct {
	From     Peer // ID is zero for a peer without an identity yet
	Verb     Verb
	Body     []byte
	Deadline time.Time
	Trace    [16]byte  // zero: not traced
	Tag      sched.Tag // whose work it is; zero: not said
	Reply    func(body []byte, err error)
}

// Handler runs a request. It is called on the connection's reader: it must not block; long work goes to a worker of its
// own. A *RemoteError passed to Reply travels as it is; any other error becomes CodeInternal.
type Handler func(in *Inbound)

// Class says who waits for a call. Between datacenters each class has its own connection, so that a backlog of one
// doesn't delay the others.
type Class uint8

const (
	// Awaited is a call that a request depends on.
	Awaited Class = iota
	// Unawaited is a write that its consistency level doesn't require. It fails with ErrOverloaded while the link is behind.
	Unawaited
	// Bulk is a transfer whose sender limits what it has in flight.
	Bulk
)

// Call is one outgoing request.
type Call struct {
	To      Peer
	Verb    Verb
	Body    []byte // the transport copies it before Send returns
	Timeout time.Duration
	Trace   [16]byte
	Class   Class
	Tag     sched.Tag // whose work it is, for the receiver's scheduler
	// Token is the partition of a plain read or write. Calls with different tokens may use different connections.
	Token vnodes.Token
	// Done is called exactly once, from any goroutine, with the answer or the error. It must not block. body is valid
	// only during the call.
	Done func(body []byte, err error)
}

// Transport moves requests between nodes.
type Transport interface {
	// Send starts a call; it never blocks on the network.
	Send(c *Call)
	// Handle sets the handler of a verb; all verbs before Serve.
	Handle(v Verb, h Handler)
	// RoundTrip is the smoothed network delay to a peer and back; 0 if the peer was never reached.
	RoundTrip(id vnodes.HostID) time.Duration
	// Broken reports whether calls to a peer fail now, whatever gossip says. It becomes false by itself when the peer
	// can be reached again.
	Broken(id vnodes.HostID) bool
}

// Identity is what a connection's hello says of a node; it may change once, when a cluster is founded or joined.
type Identity struct {
	HostID      vnodes.HostID
	ClusterName string
	ClusterID   [16]byte // zero: none yet; then only VerbHello, VerbFound, VerbMetaPropose, VerbMetaPull and VerbPing pass
}
