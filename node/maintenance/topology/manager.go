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
	"strings"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/antientropy"
	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/batchlog"
	"github.com/nodedb/nodedb/coordinator/changes"
	"github.com/nodedb/nodedb/coordinator/replica"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/hints"
	"github.com/nodedb/nodedb/node/backup/snapshot"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/monitor/peers"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storage"
)

const (
	// retryInterval is how long a node waits before it retries a step.
	retryInterval = 500 * time.Millisecond
	// idleInterval is how often an idle node checks the ring, because a metadata voter may have been down for too long.
	idleInterval = 30 * time.Second
	// proposalStagger is how long a member waits, for each member ranked before it, to propose what any member may.
	proposalStagger = 2 * time.Second
	// refusedRetryInterval is how long a node waits before it retries a refused change of rack or tokens, or a cleanup.
	refusedRetryInterval = 2 * time.Second
	// voterDownTimeout is how long a metadata voter may be down before another member replaces it.
	voterDownTimeout = 10 * time.Minute
)

// ErrLeft reports that this node has been decommissioned, and that other nodes hold all of its data.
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
	Pacer     *background.Pacer
	Scheduler *sched.Scheduler
	NewID     func() [16]byte
	// FileBytes bounds the size of a streamed SSTable; 0 means stream.FileBytes.
	FileBytes int
	// CreateTemporary creates a file in the data directory.
	CreateTemporary func() (TemporaryFile, error)
	// Outdated reports whether the data directory is so old that none of its rows may be read.
	Outdated func() bool
	// Rebuilt is called when all damaged rows have been fetched again.
	Rebuilt func()
	// Clients are sent away before this node leaves; nil: they stay until it stops.
	Clients Clients
	// Fatal stops the node.
	Fatal func(error)
}

// Parts are the parts of the node that are built after the Manager, because they query it for missing rows.
type Parts struct {
	Log         *metalog.Log
	Coordinator *coordinator.Coordinator
	Replica     *replica.Replica
	Repairer    *antientropy.Repairer
	Hints       *hints.Store
	Batches     *batchlog.Log
	// PublishAnnouncements is that of purge.Purger.
	PublishAnnouncements func(context.Context) error
	Changes              *changes.Service
	OldStores            OldStores
}

// OldStores are the damaged stores that this node has set aside in order to replace itself.
type OldStores interface {
	// Pending returns why the member that they belong to must not be removed yet.
	Pending() error
	// MakeRoom deletes a store, or returns why that is not safe now.
	MakeRoom(ctx context.Context, replaced vnodes.HostID) error
}

// Manager carries out this node's part in topology changes.
//
// A change that moves ranges takes two entries of the metadata log (vnodes/DESIGN.md). The first makes the new replicas
// pending: they receive writes along with the old replicas. Then each target streams its ranges, and says so in its
// report. A node that sees that all have finished proposes the second entry, which ends the change. Any number of
// members may begin changes at any time. The withdrawal and the return of a datacenter end in the same way (merge.go).
//
// Invariants:
//
//  1. During a change, a node streams only from sources that have applied the new ring and ended their requests of older
//     rings. So every write that a source acknowledges is either streamed, or was sent to the pending replica as well.
//     vnodes.RangeMove states which writes the chosen sources cover.
//  2. A node reports a ring as streamed only after the data is synced to its disk. A leaving node also hands over its
//     hints and logged batches first, and sends its clients away (departure.go).
//  3. A streamed range counts under a later ring only if its old and new replicas were the same in every ring between.
//     Otherwise it is streamed again or, if a checkpoint of the older ring remains, compared with the source.
//  4. Cleanup deletes a range only while no change is under way in the newest ring that this node has applied, and this
//     node is no replica of the range in that ring. A node that was absent, or whose datacenter is not active, hands
//     the rows over first. The exception is a range that returns to this node: what is left of it is deleted before the
//     ring that returns it is applied (leftovers.go).
//  5. Rows that are known to be missing (damaged, lost with memory, or moved in this node's absence) are neither read
//     nor streamed. The store refuses damaged ranges; the read path, caches and repair query the Rebuilder.
//  6. A change that has begun resumes after a restart at any point, from the metadata log and the store. Two requests of
//     an operator are kept in memory only: the permission to join, and the cancellation of this node's own change. After
//     a restart the settings decide again.
type Manager struct {
	Options
	Parts
	Rebuilder Rebuilder
	Leftovers Leftovers

	sstables       sstableStreamer
	departure      departure
	wakeup         chan struct{} // wakes Run
	watchWakeup    chan struct{} // wakes WatchDatacenters
	absenceWakeup  chan struct{} // wakes WatchAbsences
	mayJoin        atomic.Bool   // an operator told this node to join, despite its settings or a cancellation
	followedRing   atomic.Uint64 // nothing is streamed under an older ring any more
	cleanedRing    atomic.Uint64 // the newest ring under which cleanup has finished
	progress       atomic.Pointer[Progress]
	moveWait       waitReason  // of Run
	absenceWait    waitReason  // of WatchAbsences
	rejoins        atomic.Bool // this node's join was cancelled because the node was down
	streamedRanges streamedRanges
	statusWatch    atomic.Pointer[statusWatch] // of what Run is doing

	// The remaining fields belong to the goroutine of Run.
	warnedRing    uint64 // the ring whose losses were logged
	streamedRing  uint64 // the ring whose ranges are all streamed to this node
	seenRing      uint64 // the newest ring that Run has seen, and when it first saw it
	seenAt        time.Time
	lastState     vnodes.NodeState
	down          map[vnodes.HostID]time.Time // metadata voters that are down, and since when
	resumed       bool                        // a change was under way at startup, so data may be here already
	joinCancelled bool                        // an operator cancelled this node's join
	relocating    bool                        // this process has requested the rack and tokens that its settings name
	refused       error                       // why that request was last refused, and when
	refusedAt     time.Time
	handover      handover
	answers       ringAnswers // under seenRing
}

// Progress is how far this node has streamed.
type Progress struct {
	Streamed     uint64 // the ring whose ranges are all streamed, or 0
	Led          uint64 // the ring whose ranges are streamed but for those that wait for a leader (sources.go), or 0
	Ranges, Done int
}

// New returns a Manager that can follow rings and say which rows are missing. Everything else requires Attach.
func New(o Options) *Manager {
	tm := &Manager{Options: o, wakeup: make(chan struct{}, 1), watchWakeup: make(chan struct{}, 1)}
	tm.absenceWakeup = make(chan struct{}, 1)
	tm.Leftovers = Leftovers{tm: tm, attached: make(chan struct{})}
	tm.Rebuilder = Rebuilder{Options: &tm.Options, Parts: &tm.Parts, ranges: tm}
	tm.sstables = sstableStreamer{Options: &tm.Options, unreadable: tm.Rebuilder.Unreadable}
	tm.departure.tm = tm
	tm.progress.Store(&Progress{})
	return tm
}

// Attach completes the Manager and registers its RPC handlers. It must be called before the transport serves.
func (tm *Manager) Attach(p Parts) error {
	tm.Parts = p
	close(tm.Leftovers.attached)
	tm.Transport.Handle(rpc.VerbJoin, func(in *rpc.Inbound) {
		tm.JoinNow()
		in.Reply(nil, nil)
	})
	tm.Transport.Handle(rpc.VerbDoubts, tm.Rebuilder.handleDoubts)
	tm.Metrics.GaugeFunc("nodedb_nodes_absent",
		"Nodes that topology changes went on without, and that have not caught up yet.",
		func() float64 { return float64(len(tm.Cluster.View().Absences)) })
	return tm.sstables.open()
}

// Close waits for the SSTables and rows that are being sent to other nodes.
func (tm *Manager) Close() {
	tm.Rebuilder.answering.Wait()
	if tm.sstables.source != nil {
		tm.sstables.source.Close()
	}
}

// RingChanged must be called with each applied state that has a new ring, in order. next is false if states were skipped.
func (tm *Manager) RingChanged(st *metalog.State, next bool) {
	if m, ok := st.Member(tm.Self); ok && (m.State != vnodes.StateWaiting || st.Absences.Has(tm.Self)) {
		tm.rejoins.Store(st.Absences.Has(tm.Self))
	}
	tm.follow(st, next)
	tm.statusWatch.Load().check(st)
	tm.departure.interrupt()
	tm.wake()
}

// Progress reports how far this node has streamed.
func (tm *Manager) Progress() Progress { return *tm.progress.Load() }

// WaitsFor says why this node's part in a change is not done, or returns "".
func (tm *Manager) WaitsFor() string {
	var reasons []string
	for _, w := range []*waitReason{&tm.moveWait, &tm.absenceWait} {
		if why := w.text.Load(); why != nil {
			reasons = append(reasons, *why)
		}
	}
	return strings.Join(slices.Compact(reasons), "; ")
}

func (tm *Manager) wake() {
	for _, job := range []chan struct{}{tm.wakeup, tm.watchWakeup, tm.absenceWakeup} {
		background.Signal(job)
	}
}

// Run carries out this node's part in topology changes until ctx ends or the node is no longer a member.
func (tm *Manager) Run(ctx context.Context) {
	tm.down = map[vnodes.HostID]time.Time{}
	if st := tm.Log.State(); st.Moving() {
		m, ok := st.Member(tm.Self)
		tm.resumed = ok && m.State != vnodes.StateWaiting
	}
	background.Loop(ctx, background.Job{Name: topologyJob, AtStart: true, Wake: tm.wakeup, Step: tm.followRing})
}

// followRing notes this node's state in the ring, and does what that requires.
func (tm *Manager) followRing(ctx context.Context, run *background.Run) error {
	st := tm.Log.State()
	m, ok := st.Member(tm.Self)
	if !ok || m.State == vnodes.StateRemoving {
		tm.stopAsNonMember()
		run.Finish()
		return nil
	}
	if was := tm.lastState; was != m.State && (was.Moving() || was == vnodes.StateWaiting || m.State.Moving()) {
		tm.Logger.Info("this node's ring state changed", "from", was, "to", m.State)
	}
	// A join that was cancelled because this node was down, or its datacenter was lost, begins again by itself.
	dc := st.Datacenters.Get(m.DC)
	byOperator := (dc.Status == vnodes.Active || dc.Held) && !st.Absences.Has(tm.Self) && !tm.rejoins.Load()
	if tm.lastState == vnodes.StateJoining && m.State == vnodes.StateWaiting && byOperator {
		tm.joinCancelled = true
		tm.mayJoin.Store(false)
	}
	tm.lastState = m.State
	if tm.seenRing != st.RingEpoch {
		tm.seenRing, tm.seenAt, tm.answers = st.RingEpoch, time.Now(), newRingAnswers()
		tm.departure.reverse()
	}
	setMoveUrgency(tm.Scheduler, st)
	wait, err := tm.advance(ctx, st, m)
	if lacksRoom(tm.Store, m, err) {
		err = errors.Join(err, tm.makeRoom(ctx, m))
	}
	tm.moveWait.record(ctx, tm.Logger, err)
	run.After(wait)
	if isUsualWait(err, st, func(id vnodes.HostID) bool { return id == tm.Self || tm.Cluster.Alive(id) }) {
		run.Skip()
		return nil
	}
	return err
}

// errWaiting begins the reasons for which every change of the ring has to wait.
var errWaiting = errors.New("waiting")

// isUsualWait reports whether a step only waits for nodes that are up. That is no failure of the job.
func isUsualWait(err error, st *metalog.State, up func(vnodes.HostID) bool) bool {
	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		return !slices.ContainsFunc(joined.Unwrap(), func(part error) bool { return !isUsualWait(part, st, up) })
	}
	down := func(m metalog.Member) bool {
		excused := m.State == vnodes.StateRemoving || m.State == vnodes.StateNormal && st.Absences.Has(m.ID)
		return !excused && !up(m.ID) && st.Datacenters.Get(m.DC).Status.Awaited()
	}
	return errors.Is(err, errNotApplied) || errors.Is(err, errWaiting) && !slices.ContainsFunc(st.Members, down)
}

// stopAsNonMember stops a node that was decommissioned or removed.
func (tm *Manager) stopAsNonMember() {
	if tm.lastState == vnodes.StateLeaving {
		tm.Fatal(ErrLeft)
		return
	}
	tm.Fatal(errors.New("this node was removed from the cluster; delete its data directory to join as a new node"))
}

// advance does what the ring requires of this node now, and returns how long to wait before the next attempt. A node
// whose own change is refused still does its part in the changes of other nodes.
func (tm *Manager) advance(ctx context.Context, st *metalog.State, m *metalog.Member) (wait time.Duration, err error) {
	tm.followedRing.Store(st.RingEpoch)
	wait, own := tm.beginOwnChange(ctx, st, m)
	tm.adoptInternalKeyspaces(ctx)
	switch {
	case tm.Log.State().RingEpoch != st.RingEpoch:
		return retryInterval, own
	case m.State == vnodes.StateWaiting && st.Moving():
		return wait, own
	case st.Datacenters.Merging():
		return retryInterval, errors.Join(own, tm.takePart(ctx, st), tm.maintainVoters(ctx, tm.Log.State()))
	case st.Moving() && st.Datacenters.AnyPaused():
		return idleInterval, errors.Join(own, errPaused, tm.maintainVoters(ctx, st))
	case st.Moving():
		return retryInterval, errors.Join(own, tm.takePart(ctx, st))
	}
	if m.State != vnodes.StateWaiting {
		if err := tm.maintainVoters(ctx, st); err != nil {
			return wait, errors.Join(own, err)
		}
	}
	tm.resumed = false
	// A waiting node cleans up too, because it may hold ranges of a cancelled join.
	if err := tm.whileStatusesLast(ctx, st, func(ctx context.Context) error { return tm.cleanUp(ctx, st) }); err != nil {
		return min(wait, refusedRetryInterval), errors.Join(own, err)
	}
	return wait, own
}

var errPaused = fmt.Errorf("%w for a datacenter that is being added and is unreachable; to do without it, "+
	"alter the keyspaces back or run nodedb ring cancel", errWaiting)

// takePart streams or merges this node's ranges, and ends the change once all nodes have.
func (tm *Manager) takePart(ctx context.Context, st *metalog.State) error {
	if manyChange(st) && time.Since(tm.seenAt) < gatherFor {
		return nil
	}
	if err := tm.whileStatusesLast(ctx, st, func(ctx context.Context) error { return tm.streamRanges(ctx, st) }); err != nil {
		return err
	}
	return tm.finishChange(ctx, st)
}

// rank returns how many healthy members precede this node. The first member proposes what any member may propose.
func (tm *Manager) rank(st *metalog.State) (before int) {
	for i := range st.Members {
		switch m := &st.Members[i]; {
		case m.ID == tm.Self:
			return before
		case m.State != vnodes.StateWaiting && m.State != vnodes.StateRemoving && tm.healthy(m.ID):
			before++
		}
	}
	return before
}
