// Package purge ends tombstones and expired cells by agreement: it raises each table's horizon in the metadata log as far as all replicas are known to hold the same, and
// sweeps what lies below. It may import vnodes and gossip with their subpackages. Start reading at Purger.
package purge

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// Log is the metadata log.
type Log interface {
	State() *metalog.State
	Propose(context.Context, *metalog.Entry) (*metalog.State, schema.Target, error)
}

// Node is what purging needs of the rest of its node.
type Node interface {
	Alive(vnodes.HostID) bool
	Peer(*vnodes.Node) rpc.Peer
	// Drain returns once an epoch is applied here, and all that was admitted under older horizons has ended.
	Drain(ctx context.Context, from rpc.Peer, epoch uint64) error
	// Backdated is coordinator.Backdated.
	Backdated(recent int64) map[row.StorageID]map[vnodes.Range]int64
	// Delivered says what this node still holds, beside its own rows, that may become a write that the seal of a horizon awaits; nil: nothing.
	// Only the hints for the nodes that to accepts count.
	Delivered(ctx context.Context, t *schema.Table, seal metalog.Raise, to func(vnodes.HostID) bool) error
	// Hinted is Delivered for hints alone.
	Hinted(t *schema.Table, to func(vnodes.HostID) bool) error
	// Replayed is Delivered for logged batches alone.
	Replayed(row.StorageID, row.Horizon) error
	// Batched lists the tables that have mutations in its batch log.
	Batched() ([]row.StorageID, error)
	// HintWindow is its max_hint_window.
	HintWindow() time.Duration
	// MarkHints returns a function that reports whether all hints that are pending now have been delivered or dropped.
	MarkHints() (delivered func() bool)
	// CleanedUp reports whether it holds no rows but those that it owns under a ring.
	CleanedUp(ring uint64) bool
	// Tidy is CleanedUp for some tokens of one table. It can also be true while other ranges move.
	Tidy(ctx context.Context, st *metalog.State, t *schema.Table, tokens row.Spans[bool]) (bool, error)
	// Agree is antientropy's.
	Agree(ctx context.Context, table row.StorageID, spans []vnodes.Range, absent ...vnodes.HostID) ([]vnodes.Range, error)
	// Full reports whether the disk refuses writes. It doesn't block.
	Full() bool
	// OnDisk is what a table's files take, what its writes in memtables take, and what is free on the disk.
	OnDisk(row.StorageID) (taken, unflushed, free uint64)
	// Sweep is storage's, throttled.
	Sweep(ctx context.Context, table row.StorageID, p row.Purge, limit int64) (storeapi.Census, error)
}

// Options of New.
type Options struct {
	Self      vnodes.HostID
	Life      uint64 // names this process
	Node      Node
	Log       Log
	System    storeapi.System
	Transport rpc.Transport
	Now       func() int64 // µs
	// ClockConfirmed reports whether a majority of the members agrees with Now. If it is nil, no expired value is freed early.
	ClockConfirmed func() bool
	// MuchExpired is that of storage.Statistics. If it is nil, expired values wait for the next interval.
	MuchExpired func(table row.StorageID, upTo int64) bool
	// Interval is how often tables are looked at, and the least grace of any.
	Interval time.Duration
	// Off keeps all horizons of the cluster where they are.
	Off     bool
	Logger  *slog.Logger
	Metrics *metrics.Registry
}

// Purger is one node's part. A round takes a table's horizon (row.Horizon) to a timestamp T by three entries of the metadata log; the first live member proposes them (round.go), each
// once every member that answers has done its part (work.go). It leaves out the spans of tokens that have to wait (survey.go).
//
//	close   somebody has something to purge at T, which is a grace below now and below what clients wrote lately.
//	seal    no request, hint, batch or open Paxos round has such a write any more: what was acknowledged is on some replica. Replicas ignore what still comes.
//	agree   the owners of each range were made equal since, none of them restarted, and all have synced. Reads hide what is purged, and each node sweeps.
//
// A client's write at or below T reopens its token by a fourth kind of entry, at any stage; no round begins for a grace after that.
//
// A node that restarts does its part again, and so do the owners of its ranges. DESIGN.md has the reasons.
type Purger struct {
	Options
	asked chan *rpc.Inbound
	wake  chan struct{} // capacity 1
	freed func(float64)
	// reopened counts the reopenings of tables that this process has seen.
	reopened func()

	announced chan *rpc.Inbound
	deferred  deferredTables

	// storing has capacity 1, and is held before mu while the ledger is written. A mutex that waits for a hung disk would
	// stop the clock of a simulation.
	storing chan struct{}

	mu struct {
		sync.Mutex
		tables map[row.StorageID]*table
		ledger ledger
		dirty  bool  // the ledger is to be stored
		looked int64 // at backdated writes
		clock  steadyClock

		olderHints  hintMark // after the cleanup under a ring
		closedHints hintMark // after all members had drained an epoch
		delivered   uint64   // the epoch of the last closedHints that are gone
	}
}

// maxAsked bounds the questions that wait for an answer.
const maxAsked = 16

// New reads the node's ledger and sets the verb's handler; Run starts the work.
func New(o Options) (*Purger, error) {
	p := &Purger{Options: o, asked: make(chan *rpc.Inbound, maxAsked), wake: make(chan struct{}, 1)}
	p.announced, p.storing = make(chan *rpc.Inbound, maxAnnouncements), make(chan struct{}, 1)
	l, last, err := loadLedger(o.System)
	if err := errors.Join(err, p.deferred.load(o.System)); err != nil {
		return nil, err
	}
	p.mu.ledger, p.mu.tables, p.mu.clock = l, map[row.StorageID]*table{}, newSteadyClock(last, o.Now())
	p.mu.looked = p.now()
	p.measure()
	o.Transport.Handle(rpc.VerbAnnounce, func(in *rpc.Inbound) { enqueue(p.announced, in) })
	o.Transport.Handle(rpc.VerbPurge, func(in *rpc.Inbound) { enqueue(p.asked, in) })
	return p, nil
}

func enqueue(queue chan<- *rpc.Inbound, in *rpc.Inbound) {
	select {
	case queue <- in:
	default:
		in.Reply(nil, &rpc.RemoteError{Code: rpc.CodeOverloaded, Message: "too many tombstone purge requests are waiting"})
	}
}

// Run purges until ctx ends.
func (p *Purger) Run(ctx context.Context) {
	var all sync.WaitGroup
	all.Go(func() { p.serve(ctx) })
	all.Go(func() { p.drive(ctx) })
	all.Go(func() { p.watchExpiry(ctx) })
	p.work(ctx)
	all.Wait()
	p.watch(p.Log.State())
	_ = p.store() // of a node that stops: what it knew of the last minute's timestamps is a courtesy
}

// Of says what a table's rows lose under a state.
func Of(st *metalog.State, t *schema.Table) row.Purge {
	p := row.Purge{Horizon: st.Horizons.Of(t.Storage).Agreed, Loose: t.LooseKeys(), KeepsNulls: t.Missing().IDs()}
	if horizons, split := st.Horizons.Split[t.Storage]; split {
		p.Split = row.MapSpans(horizons, func(h row.Horizon) int64 { return h.Agreed })
		for _, agreed := range row.EachSpan(p.Split) {
			p.Horizon = min(p.Horizon, agreed)
		}
	}
	if t.Series != nil { // it stores its write times relative to one horizon, which is the lowest
		p.Split = nil
	}
	if !t.KeepsDropped(p.Horizon) {
		p.Dropped, p.Hidden = t.Purgeable()
	}
	return p
}

// tablesOf lists all tables by their names.
func tablesOf(st *metalog.State) []*schema.Table { return st.Catalog.Stored() }

// grace is how much of a table's past stays open, µs.
func (p *Purger) grace(t *schema.Table) int64 {
	return max(p.Interval, time.Duration(t.Options.GCGraceSeconds)*time.Second).Microseconds()
}

// restPerRow is how long a table is left alone for each live row of a node, µs. A round costs a row about 2 µs, so that purging takes under a hundredth of a processor.
const restPerRow = 300

// rest is the least time between two rounds of a table, µs. What is dead doesn't count: the more of it, the less it should wait.
func rest(c *storeapi.Census) int64 { return (c.Rows - c.Waiting) * restPerRow }

func (p *Purger) measure() {
	p.freed = p.Metrics.Counter("nodedb_purge_freed_bytes_total", "Uncompressed bytes of tombstones and expired data purged on this node.").Add
	p.reopened = p.Metrics.Counter("nodedb_purge_reopenings_total", "Times that purging of a table was reset to accept a write with an old timestamp.").Inc
	sum := func(of func(*storeapi.Census) int64) func() float64 {
		return func() (total float64) {
			p.mu.Lock()
			defer p.mu.Unlock()
			for _, t := range p.mu.tables {
				total += float64(of(&t.census))
			}
			return total
		}
	}
	p.Metrics.GaugeFunc("nodedb_purge_waiting_rows", "Rows on this node with tombstones or expired data, as of the last count.", sum(func(c *storeapi.Census) int64 { return c.Waiting }))
	p.Metrics.GaugeFunc("nodedb_purge_waiting_bytes", "Uncompressed bytes of tombstones and expired data on this node, as of the last count.", sum(func(c *storeapi.Census) int64 { return c.DeadBytes }))
}
