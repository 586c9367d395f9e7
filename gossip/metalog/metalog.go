// Package metalog is the cluster's metadata log: membership and schema as one state machine, advanced by numbered
// entries each decided by one Paxos instance among the voters (DESIGN.md, section 4). It may import vnodes, gossip/rpc,
// vnodes/base/metrics, vnodes/base/fault, vnodes/base/limits, gossip/paxos, vnodes/schema, gossip. Start reading at Log; the state machine is
// apply.go.
package metalog

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/nodedb/nodedb/gossip/address"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/limits"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Errors.
var (
	ErrNoQuorum    = errors.New("metadata log: a majority of the metadata voters is not reachable")
	ErrInvalid     = errors.New("metadata log: the change is not valid any more")
	ErrNoCluster   = errors.New("metadata log: this node belongs to no cluster yet")
	ErrOtherName   = errors.New("metadata log: cluster_name mismatch")
	ErrAddressUsed = errors.New("metadata log: the address belongs to another host id; " +
		"start with --replace and this address to replace that node, or remove it first")
	// ErrReplace says why a node can't take another's place.
	ErrReplace = errors.New("metadata log: can't replace")
	ErrUnknown = errors.New("metadata log: unknown entry or version; this nodedb is too old")
	// ErrRemoved says that the node was removed from the cluster for good.
	ErrRemoved = errors.New("metadata log: this host id was removed from the cluster; wipe the data directory to join as a new node")
	// ErrUncertain says that the time was up before the change was decided. It may be decided yet.
	ErrUncertain = errors.New("metadata log: timed out; the change may or may not take effect")
	// ErrCorrupt says that stored or received bytes are no entry, snapshot or vote.
	ErrCorrupt = errors.New("metadata log: corrupt bytes")
	// ErrClosed says that the log was closed, or stopped after an error that it can't go on from.
	ErrClosed = errors.New("metadata log: stopped")
	// ErrOverloaded says that too many changes wait already.
	ErrOverloaded = errors.New("metadata log: too many requests are waiting")
)

// Bounds.
const (
	// MaxVoters is the most voters there are.
	MaxVoters = 7
	// maxTokens bounds a member's weight: its number of tokens.
	maxTokens = vnodes.MaxTokens
	// maxEntryBytes bounds an entry, so that a page of entries fits a message.
	maxEntryBytes = limits.Entry
	// keepEntries is for how many entries proposal ids are remembered. All nodes must agree on it.
	keepEntries = 1000
	// maxTasks bounds the requests that wait for the log's goroutine; more are answered with CodeOverloaded.
	maxTasks = 1024
	// maxProxied bounds the proposals made for nodes that join.
	maxProxied = 16
	// maxSet bounds a founding set.
	maxSet = 1000
)

var (
	// storedEntries is how many entries are kept for nodes that are behind. A node further behind gets a snapshot.
	storedEntries = sizes.Vary[uint64]("metalog.storedEntries", keepEntries, 4)
	// snapshotEvery is after how many entries the state is written out whole: so many are replayed at a start, at most.
	snapshotEvery = sizes.Vary[uint64]("metalog.snapshotEvery", 200, 3)
	// maxPullBytes bounds the entries of one answer (one entry is always sent).
	maxPullBytes = sizes.Vary("metalog.maxPullBytes", 1<<20, 256)
)

// Times.
const (
	// callTimeout is how long a voter's answer is waited for.
	callTimeout = 2 * time.Second
	// quorumPatience is how long a proposer goes on without hearing a majority.
	quorumPatience = 6 * time.Second
	// minBackoff and maxBackoff bound the pause after a lost round; it doubles, and half of it is random.
	minBackoff = 20 * time.Millisecond
	maxBackoff = time.Second
	// minFinishPause and maxFinishPause bound the pause before a round for what somebody else began; as above.
	minFinishPause = 2 * time.Second
	maxFinishPause = 8 * time.Second
	// pullRetry is the pause after a failed pull.
	pullRetry = 200 * time.Millisecond
)

// Options of Open.
type Options struct {
	Self      vnodes.HostID
	Node      vnodes.Node // our IP address, DC, rack, weight
	Name      string      // cluster_name
	Store     Store
	Transport rpc.Transport
	// Book has this node's endpoints. The log fills in those of the other members.
	Book *address.Book
	// Seeds resolves the join list, for the bootstrap and whenever members are missing. May be nil.
	Seeds func(context.Context) Seeds
	// Invitations returns the addresses at which this node expects another cluster to give way. It must not block. May be nil.
	Invitations func() []string
	// OnAddress is called, from any goroutine, when another node's endpoints have changed. It must not block. May be nil.
	OnAddress func(vnodes.HostID)
	Now       func() time.Time
	NewID     func() [16]byte // random ids, injected
	// Replace is the address or host id of a member that is gone, whose place this node takes when it joins; Replaces is told its id, before it does. "" is nobody's.
	Replace  string
	Replaces func(vnodes.HostID) error
	// MaxSchema is where the schema may not grow any more, in bytes. Default limits.Schema.
	MaxSchema int
	// Version is the protocol version that this node reports. Default EntryVersion; tests lower it.
	Version byte
	// Release names this node's release for operators. Nothing depends on it.
	Release string
	// HoldUpgrade holds the upgrade to Version, unless it has finished (hold.go).
	HoldUpgrade bool
	// Offline says that a tool has opened the log without the node's settings. The log then neither records the node's
	// address nor finishes an upgrade.
	Offline bool
	// Damage says what is wrong with this node's store, by a verification of at most some age. It must not block.
	Damage func(maxAge time.Duration) string
	// Jitter gives a random number below n for the pauses of contending proposers; nil: made from NewID.
	Jitter func(n int64) int64
	Logger *slog.Logger
	// BeforeApply is called from OnApply's goroutine before a decided state is stored, so no crash can skip it. It is not
	// called for a node's first state. After an error, the state is neither stored nor applied. ctx ends with Close.
	// May be nil.
	BeforeApply func(ctx context.Context, now, next *State) error
	// OnApply is called in order, from one goroutine, after each applied entry is durable. target is non-zero after a
	// schema change. After a snapshot was installed it is called once. It must not wait for Propose or WaitFor.
	OnApply func(s *State, target schema.Target)
	// Fatal is called once when the log can't go on: an entry this nodedb doesn't know (ErrUnknown), corrupt bytes.
	// The process must stop. It is called from the log's goroutine, so it must not wait for Close. May be nil.
	Fatal func(error)
}

// Store is where the log keeps acceptors, entries, snapshots and identity (storage.Engine has it).
type Store interface {
	GetSystem(key string) ([]byte, error)
	PutSystemMeta(pairs map[string][]byte) error // synced, atomic; nil deletes
	ScanSystem(prefix string, f func(key string, value []byte) bool) error
}
