// Package antientropy makes replicas agree without an operator: it compares every range of every table with the other owners once in a target time,
// first those of a node that was away, and keeps what came of it. Subpackage merkle is what is compared, stream how. It may import vnodes, vnodes/row,
// gossip/rpc, vnodes/storage, vnodes/base/metrics, vnodes/schema and its subpackages. Start reading at Repairer.
package antientropy

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/antientropy/stream"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// System is the store's system key space.
type System interface {
	PutSystem(pairs ...storeapi.Pair) error
	ScanSystem(prefix string, f func(key string, value []byte) bool) error
}

// Options of New.
type Options struct {
	Self  vnodes.HostID
	View  func() stream.View
	Alive func(vnodes.HostID) bool
	Peer  func(*vnodes.Node) rpc.Peer
	// Await calls done once a metadata epoch is applied here; it does not block.
	Await     func(ctx context.Context, from rpc.Peer, epoch uint64, done func(error))
	Transport rpc.Transport
	Store     stream.Store
	System    System
	// Version is storage.Engine.Version, and Life names this process: another has other versions.
	Version func(row.StorageID, vnodes.Range) (uint64, error)
	Life    uint64
	// Apply writes mutations on this node's own replica as the request path does; done: durably.
	Apply func(needs, ring uint64, mutations [][]byte, done func(error))
	// AuditEntries is storage.Indexes.Audit.
	AuditEntries func(ctx context.Context, index row.StorageID, mend bool, report func(storeapi.Audited)) error
	// Pending reports whether a memory table's rows are not back yet after a restart.
	Pending func(row.StorageID) bool
	// Pacer has the throttle of all comparisons together; nil: there is none.
	Pacer *background.Pacer
	// Parallel is how many ranges the schedule compares at once; default 1. It also multiplies the ranges of a job, and
	// the reads for other nodes.
	Parallel int
	// HasPaxosState is stream.ServerOptions'.
	HasPaxosState func(row.StorageID, vnodes.Range) (bool, error)
	// Scheduler runs the repairs that operators and other nodes ask for. It may be nil.
	Scheduler *sched.Scheduler
	// Hinted reports whether hints were sent to this node a moment ago: its ranges are not compared out of turn until they have come. nil: never.
	Hinted func() bool
	Now    func() time.Time // dates agreements, and TTLs

	Target time.Duration // within which all ranges are compared; default 24 h
	// Settle is how long a write on its way is given before replicas count as different; default 500 ms.
	Settle time.Duration
	// Grace is how long after a node came up, or hints for it were lost, its ranges are compared: hints come first. Default 10 s, at most a twentieth
	// of Target.
	Grace   time.Duration
	Logger  *slog.Logger
	Metrics *metrics.Registry
}

func (o *Options) setDefaults() {
	o.Parallel = max(o.Parallel, 1)
	if o.Target <= 0 {
		o.Target = 24 * time.Hour
	}
	if o.Settle <= 0 {
		o.Settle = 500 * time.Millisecond
	}
	if o.Grace <= 0 {
		o.Grace = min(10*time.Second, o.Target/20)
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Pending == nil {
		o.Pending = func(row.StorageID) bool { return false }
	}
}

// Repairer is one node's anti-entropy.
//
// Each range is driven by its first live owner in ring order, so that one node compares it with the others. It takes its ranges by the age of their last
// comparison, spread over Options.Target (schedule.go); those of a suspected node come first. Where many are due, a survey settles the empty and
// small ones together (survey.go). What came of a session is a Record, kept by
// every owner, so that whoever drives next goes on from there. A person's command runs the same sessions as a job (job.go).
//
// Invariant: a Record's Agreed is the beginning of a session at whose end all that any owner held at that time was durable on every owner.
type Repairer struct {
	Options
	server *stream.Server
	pace   *stream.Pace
	wake   chan struct{} // capacity 1: something is to be done sooner
	stats  stats
	jobs   jobs

	storing sync.Mutex // records are written to the store; held before mu

	mu struct {
		sync.Mutex
		view     stream.View // that the tasks are of
		tasks    map[taskKey]*task
		agenda   agenda             // of them, those to drive
		records  map[taskKey]Record // those read at the start that no task has taken yet
		dirty    map[taskKey]bool   // to be stored
		loaded   bool
		nextAt   time.Time // when the next range is due, as far as the pace goes
		urgent   bool      // the last turn was an urgent range's
		suspects map[vnodes.HostID]time.Time
		unhinted map[vnodes.HostID]time.Time // when a node last said that it gets no hints

		agreeCalls uint64 // numbers the calls of Agree
	}
}

type stats struct {
	sessions, agreed, unread, failed, rows, fetched, pushed, sent, received, scanned atomic.Uint64
}

// New makes a repairer; Run starts it. It reads its records at once.
func New(o Options) (*Repairer, error) {
	o.setDefaults()
	r := &Repairer{Options: o, wake: make(chan struct{}, 1)}
	r.pace = stream.NewPace(&cmp.Or(o.Pacer, &background.Pacer{}).Repair)
	r.mu.tasks, r.mu.agenda, r.mu.dirty, r.mu.suspects = map[taskKey]*task{}, newAgenda(), map[taskKey]bool{}, map[vnodes.HostID]time.Time{}
	r.mu.unhinted = map[vnodes.HostID]time.Time{}
	r.jobs.byID = map[[16]byte]*job{}
	if err := r.load(); err != nil {
		return nil, err
	}
	r.server = stream.NewServer(stream.ServerOptions{Store: o.Store, Stamp: r.stamp, View: o.View, Await: o.Await, Apply: o.Apply, Pending: o.Pending,
		Record: r.told, Suspect: r.Suspect, Hinted: o.Hinted, Pace: r.pace, Records: r.toldAll, HasPaxosState: o.HasPaxosState, Peer: o.Peer,
		Scheduler: o.Scheduler, Parallel: o.Parallel})
	r.measure()
	return r, nil
}

// Register sets the verbs' handlers.
func (r *Repairer) Register(t rpc.Transport) {
	r.server.Register(t)
	t.Handle(rpc.VerbRepairRun, r.handleRun)
}

// Close ends jobs and waits for what is under way. Run must have ended, and the transport have stopped delivering.
func (r *Repairer) Close() {
	r.jobs.close()
	r.server.Close()
}

func (r *Repairer) measure() {
	for _, m := range []struct {
		name, help string
		value      *atomic.Uint64
	}{
		{"nodedb_anti_entropy_sessions_total", "Repair sessions that this node started. A session compares one token range of a table between its replicas.", &r.stats.sessions},
		{"nodedb_anti_entropy_agreed_total", "Repair sessions after which all replicas had the same data.", &r.stats.agreed},
		{"nodedb_anti_entropy_unchanged_total", "Repair sessions that read no data because no replica had changed.", &r.stats.unread},
		{"nodedb_anti_entropy_failed_total", "Repair sessions in which a replica could not be compared.", &r.stats.failed},
		{"nodedb_anti_entropy_rows_total", "Rows and partition headers that repair found to differ between replicas.", &r.stats.rows},
		{"nodedb_anti_entropy_fetched_total", "Rows and partition headers that repair copied to this node.", &r.stats.fetched},
		{"nodedb_anti_entropy_pushed_total", "Rows and partition headers that repair copied from this node to other replicas.", &r.stats.pushed},
		{"nodedb_anti_entropy_sent_bytes_total", "Bytes sent in repair sessions that this node started.", &r.stats.sent},
		{"nodedb_anti_entropy_received_bytes_total", "Bytes received in repair sessions that this node started.", &r.stats.received},
		{"nodedb_anti_entropy_scanned_bytes_total", "Bytes read locally in repair sessions that this node started.", &r.stats.scanned},
	} {
		r.Metrics.CounterFunc(m.name, m.help, func() float64 { return float64(m.value.Load()) })
	}
	r.Metrics.GaugeFunc("nodedb_repair_age_seconds", "Time since the last successful repair of this node's least recently repaired token range.",
		func() float64 { return r.Age().Seconds() })
	r.Metrics.GaugeFunc("nodedb_repair_target_seconds", "Period within which all data should be repaired (anti_entropy_target).", r.Target.Seconds)
}

// count counts a session: compared says that all owners were, agreed that they hold the same now. A verification may be the one and not the other.
func (r *Repairer) count(o *stream.Outcome, compared, agreed bool) {
	r.stats.sessions.Add(1)
	if agreed {
		r.stats.agreed.Add(1)
	}
	if o.Unread {
		r.stats.unread.Add(1)
	}
	if !compared {
		r.stats.failed.Add(1)
	}
	r.stats.rows.Add(o.Rows)
	r.stats.fetched.Add(o.Fetched)
	r.stats.pushed.Add(o.Pushed)
	r.stats.sent.Add(o.Sent)
	r.stats.received.Add(o.Received)
	r.stats.scanned.Add(o.Scanned)
}
