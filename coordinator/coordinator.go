// Package coordinator is the request path: it finds replicas, sends in parallel, counts answers against the consistency level, merges and
// repairs reads, and leaves hints. Subpackage replica is the other side of its verbs. It speaks to
// gossip, hints and storage through interfaces of its own. Subpackages txn, index and hot extend it, and it calls them
// through SerialReader, Indexes and Relief. Start reading at Coordinator.
package coordinator

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/latency"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/pressure"
	"github.com/nodedb/nodedb/coordinator/trace"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/gossip/rpc/forward"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// Write is a mutation and the table it goes to.
type Write struct {
	Table    *schema.Table
	Mutation row.Mutation
}

// WriteKind is what WriteTimeout errors name.
type WriteKind string

// The kinds of write, as the CQL protocol names them.
const (
	WriteSimple        WriteKind = "SIMPLE"
	WriteBatch         WriteKind = "BATCH"
	WriteUnloggedBatch WriteKind = "UNLOGGED_BATCH"
	WriteBatchLog      WriteKind = "BATCH_LOG" // a logged batch, of which nothing was written yet
	WriteCAS           WriteKind = "CAS"       // a conditional one that may be decided or not
	WriteCounter       WriteKind = "COUNTER"
)

// WriteRequest is one statement's or batch's mutations. Several for one partition of one table are best merged into one. Those of Kind WriteBatch are applied all
// or, whatever fails, within a minute after that (batch.go). Those of Kind WriteCounter are for tables of counters: their cells are row.Increments, and
// deletions, whose timestamps are those of who counts them (counter.go).
type WriteRequest struct {
	Level  consistency.Level
	Kind   WriteKind
	Writes []Write
	Points []Points // instead of Writes, with Kind WriteUnloggedBatch; limits.Message bounds them together
	Trace  [16]byte
	// Extra is added to the timeout, for the transfer of large mutations that no client waits for.
	Extra time.Duration
	// Spent, where it is set, is called once nothing uses the request and its mutations any more: after done, from any goroutine, and maybe never.
	Spent func()
	led   *led // who has its only mutation already

	Others int64 // how many more clients' writes it stands for (package hot)

	// See indexes.go.
	Entries bool   // it writes entries of global indexes
	entered uint64 // the schema epoch under which its own entries were written
}

// ReadRequest reads one partition (Spec.Key set) or a token range (Key nil; it may span many owners: the coordinator goes through them
// in token order, and a page may end where one's range ends).
type ReadRequest struct {
	Level consistency.Level
	Table *schema.Table
	Spec  storeapi.ReadSpec // Count is heeded where one answer is enough for the level; else the page has rows
	Trace [16]byte
	// Room, where it is not nil, is memory for the page. It is the caller's again if the page begins where Room does; else somebody may still write
	// into it.
	Room []byte
	// Extra is added to the timeout, for the transfer of a large page.
	Extra time.Duration
	// Ring, for a part of a materialized view, is the epoch of the ring in which the ranges of Spec.Among have the same
	// replicas.
	Ring uint64
	// Others is how many more clients' reads it stands for (package hot).
	Others int64
	// Snapshot is what the read sees; nil: the present.
	Snapshot *SnapshotRead
	// OnlyStored leaves out the snapshot's Unpublished rows.
	OnlyStored bool
	// LiveOnly says that the caller needs no tombstones or expired rows, so the page may lack them. A page of a large
	// partition may then also end by time.
	LiveOnly bool
	// HasFallback says that the caller has another way to the answer, so the read does not wait for damage to heal.
	HasFallback bool
	// IfSettled makes a SERIAL read fail with ErrUnsettled where it would have to run a Paxos round.
	IfSettled bool
	// Waits lets the caller's goroutine do the read if this node is the only replica. It then waits for a stalled disk
	// beyond the timeout, and otherwise saves waking two threads.
	Waits bool
	// Reduction, unless it is nil, lets other nodes send only what a statement needs (replica.Options.Reduce). The page
	// may then lack cells and rows, so it must not be merged, compared or stored.
	Reduction []byte
	// Elements lets the page of a partition lack other elements of some collections, with the same consequences.
	Elements []row.Elements
	// Equal lets the page of a partition lack the rows with another value, with the same consequences.
	Equal *storeapi.Equal

	run       *scanRun // the part of a scan that it reads, or nil
	settled   bool     // a read at SERIAL since whose beginning all rounds have ended
	inRound   bool     // and no other can begin unnoticed
	spareRows int      // how many of Spec.Nearest.Rows are beyond those needed (nearest.go)
}

// Local is this node's own replica: the same verbs without the network.
type Local interface {
	Write(m *message.WriteMessage, done func(error))
	Read(ctx context.Context, m *message.ReadMessage, done func(*message.ReadReply, error))
	// ReadNow gives the page that a Read under a ring would, appended to buf[:0], where that takes no waiting; false: ask Read.
	ReadNow(class sched.Class, ring uint64, spec *storeapi.ReadSpec, buf []byte) (page []byte, ok bool)
	// ReadHere is Read on the caller's goroutine. It reports false if the read fails or has to queue.
	ReadHere(ctx context.Context, m *message.ReadMessage) (page []byte, ok bool)
	// Count gives what increments came to on this replica, once that is durable.
	Count(m *message.CountMessage, done func(*row.Mutation, error))
}

// Sender is the Coordinator as the packages that extend it see it: single trips to the replicas, for requests that
// were admitted already.
type Sender interface {
	SendRead(ctx context.Context, r *ReadRequest, until time.Time, done func(page []byte, err error))
	ReadViewParts(ctx context.Context, parts []ReadRequest, until time.Time) [][]byte
	SendWrite(ctx context.Context, r *WriteRequest, until time.Time, done func(error))
	Timeouts() Timeouts
}

// Hints keeps mutations for replicas that missed them.
type Hints interface {
	// Add must not block; done says when the hint is durable.
	Add(to vnodes.HostID, mutation []byte, done func(error))
}

// Options of New. Timeouts carry Cassandra's names and defaults.
type Options struct {
	Self         vnodes.HostID
	DC           string
	Cluster      view.Cluster
	Transport    rpc.Transport
	Forwarder    *forward.Forwarder // nil: every replica in another datacenter is sent its own copy
	Local        Local
	Hints        Hints
	BatchLog     BatchLog
	Clock        *clock.HLC
	Traces       *trace.Recorder // nil: traced requests leave none
	Admission    *view.Admission // shared with this node's replica
	Memory       *budget.Pool    // of requests; nil: they have no limit
	WriteTimeout time.Duration   // write_request_timeout, 2 s
	ReadTimeout  time.Duration   // read_request_timeout, 5 s
	RangeTimeout time.Duration   // range_request_timeout, 10 s
	// SpeculateAfter is how long a read waits before it asks one more replica; 0: twice the slowest chosen replica's
	// usual latency, at least 10 ms.
	SpeculateAfter time.Duration
	MaxInFlight    int // requests coordinated at once; default 8,192
	// Random gives a number below n, for the reads that explore and for the choice of who keeps a batch. Default: math/rand's.
	Random func(n int) int
	// NewID gives an id that is never given again, of batches. Required where there are logged batches.
	NewID func() [16]byte
	// Incarnation is this process's, as the replica has it: drawn at each start, never given again. Required where there are counters.
	Incarnation uint64
	// Reopen has the metadata log take a table's horizon back, at one token or at all, and calls done once that is applied here. It must not block. Required where tables are purged.
	Reopen func(table row.StorageID, tokens vnodes.Range, done func(error))
	// Announcer is required where tables are purged.
	Announcer Announcer
	// FailFast reports whether this node reaches too few members to wait for broken links. It may be nil.
	FailFast func() bool

	// Links is set by New.
	Links latency.Links
}

// Reachable reports whether a node is up, and the link to it is not broken.
func (o *Options) Reachable(id vnodes.HostID) bool { return o.Cluster.Alive(id) && !o.Links.Broken(id) }

// Available reports whether a replica counts when a request checks that its consistency level can be met. A broken link
// is normally worth a try. A node that has lost most links answers Unavailable, so that drivers try the next node.
func (o *Options) Available(id vnodes.HostID) bool {
	if o.FailFast != nil && o.FailFast() {
		return o.Reachable(id)
	}
	return o.Cluster.Alive(id)
}

func (o *Options) setDefaults() {
	if o.WriteTimeout == 0 {
		o.WriteTimeout = 2 * time.Second
	}
	if o.ReadTimeout == 0 {
		o.ReadTimeout = 5 * time.Second
	}
	if o.RangeTimeout == 0 {
		o.RangeTimeout = 10 * time.Second
	}
	if o.MaxInFlight == 0 {
		o.MaxInFlight = 8192
	}
	if o.Random == nil {
		o.Random = rand.IntN
	}
}

// Coordinator runs requests. Its methods call done exactly once, from any goroutine; done must not block.
//
// Invariants:
//  1. Nothing is written before the live replicas are known to suffice for the level.
//  2. An answer counts only if its replica owned the token at the ring the request was sent under; a replica that knows a
//     newer ring under which the request went to the wrong owners refuses, and the whole attempt begins anew on the newer ring.
//  3. A replica that did not acknowledge a write gets a hint, also after the client was answered.
//  4. A read that found replicas to differ is answered only once enough of them for its level hold the merge.
//
// Every request is a small state machine driven by callbacks (write.go, read.go): no goroutine waits for a replica.
type Coordinator struct {
	Options
	// The node sets these before the first request.
	Serial  SerialReader
	Indexes Indexes
	Relief  Relief

	timeouts     atomic.Pointer[Timeouts]
	used         atomic.Pointer[usedTables]
	active       activeTables
	backdated    backdated
	reopenings   reopenings
	announced    announcements
	Hot          pressure.Watchers
	crowded      hotPartitions
	gate         pressure.Gate
	writing      deadlines // of writes
	reading      deadlines // of reads of one partition
	scanning     deadlines // of reads of a range
	sparing      deadlines // when a read asks one more replica
	writeOps     sync.Pool // of *writeOp
	latency      latency.Averages
	counted      atomic.Uint64 // numbers of CountMessages
	changes      atomic.Uint32 // numbers of ChangeIDs
	lives        lives
	batchHolders atomic.Pointer[batchHolders] // of the newest view that a batch came under
	stats        Stats
	load         load // of ordered tables
}

// Stats counts what a coordinator did since the start. All fields grow.
type Stats struct {
	Writes, Batches, Reads, Ranges, Hinted, Mismatches, Repaired, Speculated, Retried, Shed atomic.Int64
	// Owned counts the Writes and Reads that came to an owner of all they touch, as those of a token-aware client do.
	Owned atomic.Int64
	// Answered counts writes, and reads of one partition, that were answered; AnsweredUs is how long they took together, µs.
	Answered, AnsweredUs atomic.Int64
}

// New makes a coordinator.
func New(o Options) *Coordinator {
	o.setDefaults()
	c := &Coordinator{Options: o, gate: pressure.Gate{Most: o.MaxInFlight, Wait: o.WriteTimeout / 4}}
	c.Links = latency.Links{Self: o.Self, DC: o.DC, Network: o.Transport, Health: o.Cluster}
	c.latency.Links = &c.Links
	c.used.Store(&usedTables{})
	c.SetTimeouts(Timeouts{o.WriteTimeout, o.ReadTimeout, o.RangeTimeout})
	return c
}

// Stats gives the counters.
func (c *Coordinator) Stats() *Stats { return &c.stats }

// Admit takes a place for a request, or sheds it.
func (c *Coordinator) Admit(ctx context.Context, t *schema.Table, token vnodes.Token) (*pressure.Place, error) {
	place, refused := c.gate.Enter(ctx, t.Keyspace, token)
	if refused != "" {
		c.stats.Shed.Add(1)
		return nil, &Overloaded{What: refused}
	}
	return place, nil
}

// Release ends a request that Admit has admitted.
func (c *Coordinator) Release(place *pressure.Place) {
	c.gate.Free(place)
	c.release()
}

func (c *Coordinator) release() { c.gate.Leave() }

// answered measures a request that ended. It is what background work goes by: how long a scan takes says nothing of the others.
func (c *Coordinator) answered(h *metrics.Latency, begun time.Time) {
	took := time.Since(begun)
	h.Observe(took)
	c.stats.Answered.Add(1)
	c.stats.AnsweredUs.Add(took.Microseconds())
}

// EndOf is ctx's deadline, or begun + timeout if that is sooner.
func EndOf(ctx context.Context, begun time.Time, timeout time.Duration) time.Time {
	at := begun.Add(timeout)
	if d, ok := ctx.Deadline(); ok && d.Before(at) {
		return d
	}
	return at
}

// Timeouts are those in force: at first Options'.
type Timeouts struct{ Write, Read, Range time.Duration }

// Timeouts returns those in force.
func (c *Coordinator) Timeouts() Timeouts { return *c.timeouts.Load() }

// SetTimeouts changes them for requests that begin from now on.
func (c *Coordinator) SetTimeouts(t Timeouts) { c.timeouts.Store(&t) }

// ReadAndWait reads one page with Coordinator.Read, or a function like it, and blocks until the answer.
func ReadAndWait(ctx context.Context, read func(context.Context, *ReadRequest, func([]byte, error)),
	r *ReadRequest) (page []byte, err error) {
	done := make(chan struct{})
	read(ctx, r, func(got []byte, failed error) {
		page, err = got, failed
		close(done)
	})
	<-done
	return page, err
}

// WriteAndWait writes with Coordinator.Write, or a function like it, and blocks until the answer.
func WriteAndWait(ctx context.Context, write func(context.Context, *WriteRequest, func(error)), r *WriteRequest) error {
	done := make(chan error, 1)
	write(ctx, r, func(err error) { done <- err })
	return <-done
}
