// Package topology changes which ranges a node holds: bootstrap, decommission, removal and replacement, with the
// streaming and cleanup that follow. It also fetches rows that a replica has lost. The decisions are pure functions, in
// decide.go and tasks.go. Start reading at Manager.
package topology

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/antientropy"
	"github.com/nodedb/nodedb/antientropy/stream"
	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/batchlog"
	"github.com/nodedb/nodedb/coordinator/replica"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/hints"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/backup/snapshot"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/peers"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/fault"
	"github.com/nodedb/nodedb/vnodes/metrics"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storage"
)

const (
	// retryMove is how long a node waits before it tries a step again.
	retryMove = 500 * time.Millisecond
	// lookAgain is how often a node looks at the ring that has nothing to do: a voter may be gone for long.
	lookAgain = 30 * time.Second
	// moveStagger is how long each member leaves to those before it what any of them can do.
	moveStagger = 2 * time.Second
	// retryRefused is how long a node waits before it asks again for a place that it was refused, or tries to clean up again.
	retryRefused = 2 * time.Second
	// voterPatience is how long a voter may be down before another member takes its place.
	voterPatience = 10 * time.Minute
)

// ErrLeft says that this node has left its cluster, as it was asked to: others hold all that it had.
var ErrLeft = errors.New("this node has left the cluster; its data directory can be deleted")

// Cluster is what a Manager needs of the node's view of the cluster.
type Cluster interface {
	peers.Cluster
	snapshot.Cluster
	Catalog() *schema.Catalog
	// Await calls done once an epoch is applied on this node.
	Await(ctx context.Context, from rpc.Peer, epoch uint64, done func(error))
	// AskApplied calls done once another node has applied an epoch and ended its requests of older rings.
	AskApplied(ctx context.Context, n *vnodes.Node, epoch uint64, done func(error))
	ProposeSchema(ctx context.Context, ch *schema.Change) (*metalog.State, schema.Target, error)
}

// Options are the parts of the node that exist before its metadata log is opened.
type Options struct {
	Self      vnodes.HostID
	Config    *config.Config // the settings at the start
	Cluster   Cluster
	Store     *storage.Engine
	Clock     *clock.HLC
	Transport rpc.Transport
	Peers     *peers.Client
	Snapshots *snapshot.Keeper
	Logger    *slog.Logger
	Metrics   *metrics.Registry
	NewID     func() [16]byte
	// FileBytes bounds the size of a streamed SSTable; 0 means stream.FileBytes.
	FileBytes int
	// Outdated reports whether the data directory is so old that none of its rows may be read.
	Outdated func() bool
	// Fatal stops the node.
	Fatal func(error)
}

// Parts are the parts of the node that are built after the Manager, because they ask it which rows are missing.
type Parts struct {
	Log         *metalog.Log
	Coordinator *coordinator.Coordinator
	Replica     *replica.Replica
	Repairer    *antientropy.Repairer
	Hints       *hints.Store
	Batches     *batchlog.Log
}

// Manager carries out this node's part in topology changes.
//
// A change takes two entries of the metadata log (vnodes/DESIGN.md). The first makes the new replicas pending: they get
// writes beside the old ones. Then each node streams the ranges that it gains, and says so in its report. A node that
// sees that all have finished proposes the second entry, which ends the change. Any number of members may begin changes
// at any time.
//
// Invariants:
//
//  1. A node streams a range only from sources that have applied the new ring and ended their requests of older rings.
//     So every write is either on a source, or was sent to the pending replica as well.
//  2. A node reports a ring as streamed only after the data is synced to its disk. A leaving node also hands over its
//     hints and logged batches first.
//  3. A streamed range counts under a later ring only if its old and new replicas were the same in every ring between.
//  4. Cleanup deletes a range only while the ring under which this node is no replica of it is still the newest.
//  5. Rows that are known to be missing (cut out by a scrub, or lost with memory) are neither read nor streamed.
//  6. All durable state is in the metadata log and the store, so a node that stops at any point resumes after a restart.
type Manager struct {
	Options
	Parts

	source   *stream.Giver   // sends SSTables to other nodes
	received metrics.Counter // bytes of SSTables
	ringNews chan struct{}   // wakes Run
	mayJoin  atomic.Bool     // an operator told this node to join, although it waits by its settings or was cancelled
	clean    atomic.Uint64   // the newest ring under which cleanup has finished
	progress atomic.Pointer[Progress]
	waitsFor atomic.Pointer[string] // why the last step did not finish; nil if it did
	copied   copied
	pending  pendingTables
	lost     atomic.Pointer[[]storage.Span] // what a scrub has cut out, and Rebuild has yet to fetch

	// The remaining fields belong to the goroutine of Run.
	warned     uint64 // the ring whose losses were logged
	taken      uint64 // the ring whose ranges are all streamed to this node
	first      uint64 // the ring that was seen last, and since when
	since      time.Time
	member     vnodes.NodeState
	down       map[vnodes.HostID]time.Time // metadata voters that are down, and since when
	resumed    bool                        // this process found a change under way, so an earlier one may have streamed much
	held       bool                        // an operator cancelled this node's join
	resettling bool                        // this process has requested the rack and tokens that its settings name
	refused    error                       // why that request was last refused, and when
	refusedAt  time.Time
	handover   handover
	told       string // the last reason for waiting that was logged, and when
	toldAt     time.Time
}

// Progress is how far this node has streamed.
type Progress struct {
	Streamed     uint64 // the ring whose ranges are all streamed, or 0
	Ranges, Done int
}

// Open returns a Manager that knows which rows a scrub has cut out. It can follow rings and say which rows are missing;
// everything else requires Attach.
func Open(o Options) (*Manager, error) {
	tm := &Manager{Options: o, ringNews: make(chan struct{}, 1)}
	tm.progress.Store(&Progress{})
	spans, err := o.Store.Lost()
	tm.lost.Store(&spans)
	return tm, err
}

// Attach completes the Manager and registers its RPC handlers. It must be called before the transport serves.
func (tm *Manager) Attach(p Parts) error {
	tm.Parts = p
	tm.Transport.Handle(rpc.VerbJoin, func(in *rpc.Inbound) {
		tm.JoinNow()
		in.Reply(nil, nil)
	})
	return tm.openFiles()
}

// Close waits for the SSTables that are being sent to other nodes.
func (tm *Manager) Close() {
	if tm.source != nil {
		tm.source.Close()
	}
}

// RingChanged must be called with each applied state that has a new ring, in order. next is false if states were skipped.
func (tm *Manager) RingChanged(st *metalog.State, next bool) {
	tm.follow(st, next)
	tm.wake()
}

// Progress reports how far this node has streamed.
func (tm *Manager) Progress() Progress { return *tm.progress.Load() }

// WaitsFor says why this node's part in a change is not done, or returns "".
func (tm *Manager) WaitsFor() string {
	if why := tm.waitsFor.Load(); why != nil {
		return *why
	}
	return ""
}

func (tm *Manager) wake() {
	select {
	case tm.ringNews <- struct{}{}:
	default:
	}
}

// Run does this node's part for as long as it runs.
func (tm *Manager) Run(ctx context.Context) {
	tm.down = map[vnodes.HostID]time.Time{}
	if st := tm.Log.State(); st.Moving() {
		m, ok := st.Member(tm.Self)
		tm.resumed = ok && m.State != vnodes.StateWaiting
	}
	for ctx.Err() == nil {
		st := tm.Log.State()
		m, ok := st.Member(tm.Self)
		if !ok || m.State == vnodes.StateRemoving {
			tm.gone()
			return
		}
		if was := tm.member; was != m.State && (was.Moving() || was == vnodes.StateWaiting || m.State.Moving()) {
			tm.Logger.Info("joining or leaving", "from", was, "to", m.State)
		}
		if tm.member == vnodes.StateJoining && m.State == vnodes.StateWaiting {
			tm.held = true
			tm.mayJoin.Store(false)
		}
		tm.member = m.State
		if tm.first != st.RingEpoch {
			tm.first, tm.since = st.RingEpoch, time.Now()
		}
		wait, err := tm.advance(ctx, st, m)
		tm.tell(ctx, err)
		select {
		case <-ctx.Done():
		case <-tm.ringNews:
		case <-time.After(wait):
		}
	}
}

// tell logs why a step isn't done yet, unless it was said lately.
func (tm *Manager) tell(ctx context.Context, err error) {
	if err == nil {
		tm.waitsFor.Store(nil)
	} else {
		tm.waitsFor.Store(new(err.Error()))
	}
	if err == nil || ctx.Err() != nil || tm.told == err.Error() && time.Since(tm.toldAt) < sayAgain {
		return
	}
	tm.told, tm.toldAt = err.Error(), time.Now()
	tm.Logger.Info("ranges move: step not done yet", "why", err)
}

// gone ends a node that is no member any more.
func (tm *Manager) gone() {
	if tm.member == vnodes.StateLeaving {
		tm.Fatal(ErrLeft)
		return
	}
	tm.Fatal(errors.New("this node was removed from the cluster; wipe its data directory to join as a new one"))
}

// advance does what the ring asks of this node now, and says when to look again. A node whose own change is refused
// still does its part in the changes of others.
func (tm *Manager) advance(ctx context.Context, st *metalog.State, m *metalog.Member) (wait time.Duration, err error) {
	wait, own := tm.beginOwnChange(ctx, st, m)
	switch {
	case tm.Log.State().RingEpoch != st.RingEpoch:
		return retryMove, own
	case own != nil && fault.Planted("topology/refused-change-blocks-others") && m.State == vnodes.StateNormal:
		return wait, own
	case m.State == vnodes.StateWaiting && st.Moving():
		return wait, own
	case st.Moving():
		if err = tm.take(ctx, st); err == nil {
			err = tm.end(ctx, st)
		}
		return retryMove, errors.Join(own, err)
	}
	if m.State != vnodes.StateWaiting {
		if err := tm.keepVoters(ctx, st); err != nil {
			return wait, errors.Join(own, err)
		}
	}
	tm.resumed = false
	if err := tm.cleanUp(ctx, st); err != nil { // a node that waits may hold ranges of a join that was cancelled
		return min(wait, retryRefused), errors.Join(own, err)
	}
	return wait, own
}

// rank is how many live members come before this one: what any of them can do, the first does.
func (tm *Manager) rank(st *metalog.State) (before int) {
	for i := range st.Members {
		switch m := &st.Members[i]; {
		case m.ID == tm.Self:
			return before
		case m.State != vnodes.StateWaiting && m.State != vnodes.StateRemoving && tm.Cluster.Alive(m.ID):
			before++
		}
	}
	return before
}

// end proposes the entry that ends all moves of a ring, once every node has what it takes. Who takes something looks at once, and the others each a little later.
func (tm *Manager) end(ctx context.Context, st *metalog.State) error {
	taking := targets(st)
	if time.Since(tm.since) < time.Duration(tm.rank(st))*moveStagger && !taking[tm.Self] {
		return nil
	}
	if missing := tm.notTaken(ctx, st, taking); len(missing) > 0 && !fault.Planted("topology/moves-end-too-early") {
		return fmt.Errorf("waiting for %s", api.ListNames(missing))
	}
	if err := tm.keepVoters(ctx, st); err != nil {
		return err
	}
	_, _, err := tm.Log.Propose(ctx, &metalog.Entry{Kind: metalog.EntrySettle, Ring: st.RingEpoch})
	if errors.Is(err, metalog.ErrInvalid) && tm.Log.State().RingEpoch != st.RingEpoch {
		return nil // another was first, or more moves began
	}
	if err == nil {
		tm.Logger.Info("ranges have moved", "ring", st.RingEpoch)
	}
	return err
}

// notTaken asks those that take ranges, or hand something over, whether they are done, and names the others.
func (tm *Manager) notTaken(ctx context.Context, st *metalog.State, taking map[vnodes.HostID]bool) (missing []string) {
	asked := make([]*vnodes.Node, 0, len(st.Members))
	for i := range st.Members {
		if m := &st.Members[i].Node; m.State != vnodes.StateNormal && m.State != vnodes.StateWaiting && m.State != vnodes.StateRemoving || taking[m.ID] {
			asked = append(asked, m)
		}
	}
	done := make(chan *vnodes.Node, len(asked))
	for _, m := range asked {
		tm.Peers.Ask(m, peers.Timeout, func(r peers.Report, err error) {
			if err != nil || r.Taken != st.RingEpoch {
				done <- m
				return
			}
			done <- nil
		})
	}
	for range asked {
		select {
		case m := <-done:
			if m != nil {
				missing = append(missing, m.Address)
			}
		case <-ctx.Done():
			return append(missing, "an answer")
		}
	}
	slices.Sort(missing)
	return missing
}
